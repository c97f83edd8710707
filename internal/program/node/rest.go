package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// restDispatcher adapts the service and the log to the REST server.
type restDispatcher struct {
	reportingService
	store *raftstore.Store
	node  *Node
}

// The server finds these by type assertion, and turns a feature off if one is missing.
var (
	_ rest.Admin     = restDispatcher{}
	_ rest.Importer  = restDispatcher{}
	_ rest.Quotas    = restDispatcher{}
	_ rest.Schedules = restDispatcher{}
	_ rest.Tokens    = restDispatcher{}
	_ rest.Verifier  = restDispatcher{}
)

func (r restDispatcher) Join(ctx context.Context, id, raftAddr string, voter bool) error {
	err := nodeadmin.Join(ctx, r.store, nodeadmin.Joiner{Peer: raftstore.Peer{ID: id, Addr: raftAddr}, NonVoter: !voter})
	if errors.Is(err, raftstore.ErrWrongCluster) {
		return fmt.Errorf("%w; %s", err, joinHelp)
	}
	if errors.Is(err, raftstore.ErrTooOld) {
		return fmt.Errorf("%w; if the new node has %s, remove it", err, sparkconf.HoldCommandSet.Name)
	}
	return err
}

// Remove removes a node from the cluster. Its description stays in the state in
// case it returns; lists show only members.
func (r restDispatcher) Remove(ctx context.Context, id string) error { return r.store.Remove(ctx, id) }

// Transfer returns once the next leader is known.
func (r restDispatcher) Transfer(ctx context.Context, to string) error {
	return nodeadmin.Transfer(ctx, r.store, to)
}

func (r restDispatcher) Verify(ctx context.Context) (api.Verification, error) {
	v, err := r.store.Verify(ctx)
	out := api.Verification{Index: v.Index}
	for _, m := range v.Members {
		out.Nodes = append(out.Nodes, api.NodeChecksum(m))
	}
	return out, err
}

func (r restDispatcher) SaveSnapshot(ctx context.Context, w io.Writer) error {
	return r.node.WriteBackup(ctx, w, false)
}

func (r restDispatcher) SaveWithFiles(ctx context.Context, w io.Writer) error {
	return r.node.WriteBackup(ctx, w, true)
}

func (r restDispatcher) RestoreSnapshot(ctx context.Context, in io.Reader) error {
	return r.RestoreWithFiles(ctx, in, func(int64) {})
}

func (r restDispatcher) RestoreWithFiles(ctx context.Context, in io.Reader, accepted func(size int64)) error {
	err := r.store.Sidecar().RestoreSnapshot(ctx, in, r.node.uploads.RestoreTrailer(ctx, accepted))
	if errors.As(err, new(*raftstore.KeyError)) {
		return fmt.Errorf("%w; nothing has changed. 'ha-dispatcher cluster snapshot restore --encryption-key-file FILE' decrypts it for the cluster", err)
	}
	if err == nil { // so that the next command of a script finds the outcome
		framework.AwaitOwnerCheck(ctx, r.node.state)
	}
	return r.node.explainHeldRestore(err)
}

// Cluster has the members check themselves first, because scripts act on its answer.
func (r restDispatcher) Cluster(ctx context.Context) (api.Cluster, error) {
	r.store.CheckMembers(ctx)
	c, err := r.reportingService.Cluster(ctx)
	c.Checked = true
	for i, m := range ViewOf(&c).Members { // the command lines of earlier releases don't know CannotLead
		c.Nodes[i].Problem = m.Trouble()
	}
	return c, err
}

func (r restDispatcher) Uploads() *upload.Store { return r.node.uploads }

// Token returns the valid token with this secret or nil, and notes its use.
func (r restDispatcher) Token(secret string) *fsm.Token {
	k := r.Service.Token(secret)
	if k != nil && k.ExpiresMs != 0 && !k.InUse && expiryOf(k, r.node.logTime(), time.Now()).countsUse() {
		r.node.tokenUse.add(k.Hash)
	}
	return k
}
