package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// Each node announces a description of itself in the replicated state: its addresses, its release, its certificates and
// its warnings. Any node can therefore report on all members, including those that are down.

// announceInterval is how often a node checks whether its announced description is still current.
const announceInterval = 2 * time.Second

// pluginHash returns the SHA-256 hash of the Spark plug-in that this node serves.
var pluginHash = sync.OnceValue(func() []byte {
	sum := sha256.Sum256(sparkplugin.Jar)
	return sum[:]
})

// description returns this node's description.
func (n *Node) description() *fsm.Node {
	return &fsm.Node{
		Id: n.cfg.ID, RaftAddr: cmp.Or(n.cfg.RaftAdvertise, n.cfg.RaftAddr), RestUrl: n.RESTURL(), WebuiUrl: n.WebURL(),
		Version: n.cfg.Version, CommandVersion: n.cfg.reportedCommandSet(),
		Certificates: n.tlsFiles.certificates(), PluginSha256: pluginHash(), Storage: n.storageOf(n.cfg.ID),
		Warnings: slices.Concat(n.unusableFiles(), n.cfg.holdWarnings(), n.userWarnings()),
	}
}

// unusableFiles returns a warning for each certificate or token file that has changed, but that this node cannot
// reload.
func (n *Node) unusableFiles() (all []string) {
	seen := map[string]bool{}
	add := func(file, fallback string, err error) {
		if err != nil && !seen[file] {
			seen[file] = true
			all = append(all, strings.ToValidUTF8(fmt.Sprintf("it cannot reload %s, and keeps %s: %v", file, fallback, err), "?"))
		}
	}
	for file, err := range n.tlsFiles.reloadErrors {
		add(file, "the old certificate", err)
	}
	for _, path := range []string{n.cfg.REST.Auth.TokenFile, n.cfg.REST.Auth.MetricsTokenFile} {
		add(path, "accepting the old tokens", n.rest.TokenFileError(path))
	}
	return all
}

// announce publishes this node's description to the cluster until ctx ends. It publishes again whenever the description
// changes, and whenever a snapshot replaces the state. A restored state may lack the description, for example if it
// came from another cluster.
func (n *Node) announce(ctx context.Context) {
	recordStart := sync.OnceFunc(func() {
		n.service.Record(&fsm.ClusterEvent{What: fsmpb.JournalNodeStarted, Node: n.cfg.ID, Message: "version " + n.cfg.Version})
	})
	for ctx.Err() == nil {
		// Get the channel before announcing, so that a restore in between is not missed.
		restarted, self := n.state.Feed().Restarted(), n.description()
		err := n.service.Announce(ctx, self)
		if err == nil {
			recordStart()
			n.awaitDescriptionChange(ctx, restarted, self)
			continue
		}
		if ctx.Err() == nil {
			n.cfg.Logger.Debug("this node's addresses are not published yet", "error", err)
		}
		retry.Sleep(ctx, time.Second)
	}
}

// awaitDescriptionChange waits until announced is out of date, restarted is closed or ctx is done. The description
// changes when a certificate is renewed, a backup is saved, or a warning begins or ends.
func (n *Node) awaitDescriptionChange(ctx context.Context, restarted <-chan struct{}, announced *fsm.Node) {
	for proto.Equal(announced, n.description()) {
		select {
		case <-restarted:
			return
		case <-ctx.Done():
			return
		case <-time.After(retry.UntilTick(announceInterval)):
		}
	}
}
