package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// announceInterval is how often a node checks whether its announced description is still current.
const announceInterval = 2 * time.Second

var pluginHash = sync.OnceValue(func() []byte {
	sum := sha256.Sum256(sparkplugin.Jar)
	return sum[:]
})

// describe returns this node's description, limited to the fields that the cluster's command set supports.
func (n *Node) describe() *fsm.Node {
	self := &fsm.Node{
		Id: n.cfg.ID, RaftAddr: cmp.Or(n.cfg.RaftAdvertise, n.cfg.RaftAddr), RestUrl: n.RESTURL(), WebuiUrl: n.WebURL(),
		Version: n.cfg.Version, CommandVersion: n.cfg.reportedCommandSet(),
	}
	set := n.commandSet()
	if set >= commandset.CertificatesSince {
		self.Certificates = n.tlsFiles.Certificates()
	}
	// Apply also drops the following fields. Leaving them out here makes the node announce them after the upgrade.
	if set >= commandset.UnusableFilesSince {
		self.Warnings = append(n.unusableFiles(), n.cfg.holdWarnings()...)
		self.Warnings = append(self.Warnings, n.userWarnings(set)...)
	}
	if set >= fsm.BootstrapSince {
		self.PluginSha256 = pluginHash()
	}
	if set >= commandset.NodeStorageSince {
		self.Storage = n.storageOf(n.cfg.ID)
	}
	return self
}

// unusableFiles describes the files that this node has failed to reload.
func (n *Node) unusableFiles() (all []string) {
	seen := map[string]bool{}
	add := func(file, kept string, err error) {
		if err != nil && !seen[file] {
			seen[file] = true
			all = append(all, strings.ToValidUTF8(fmt.Sprintf("it cannot reload %s, and keeps %s: %v", file, kept, err), "?"))
		}
	}
	for file, err := range n.tlsFiles.ReloadErrors {
		add(file, "the old certificate", err)
	}
	add(n.cfg.REST.Auth.TokenFile, "accepting the old tokens", n.rest.TokenFileError())
	return all
}

// announce publishes this node's description to the cluster. It does so again whenever the description changes,
// and after a restore, because the restored state may lack it, for example if it came from another cluster.
func (n *Node) announce(ctx context.Context) error {
	started := sync.OnceFunc(func() {
		n.service.Record(&fsm.ClusterEvent{What: fsm.JournalNodeStarted, Node: n.cfg.ID, Message: "version " + n.cfg.Version})
	})
	for ctx.Err() == nil {
		restarted, self := n.state.Feed().Restarted(), n.describe()
		err := n.service.Announce(ctx, self)
		if err == nil {
			started()
			n.awaitChange(ctx, restarted, self)
			continue
		}
		if ctx.Err() == nil {
			n.cfg.Logger.Debug("this node's addresses are not published yet", "error", err)
		}
		retry.Sleep(ctx, time.Second)
	}
	return nil
}

// awaitChange waits until the announced description is out of date, restarted is closed or ctx is done. The
// description changes when a certificate is renewed or a backup is saved, and when the command set rises as the
// cluster forms or is upgraded.
func (n *Node) awaitChange(ctx context.Context, restarted <-chan struct{}, announced *fsm.Node) {
	ticker := time.NewTicker(announceInterval)
	defer ticker.Stop()
	for proto.Equal(announced, n.describe()) {
		select {
		case <-restarted:
			return
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}
