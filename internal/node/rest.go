package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// restDispatcher is the REST server's Dispatcher and its Admin. It adds the operations on the cluster and the backups to
// the dispatcher's service.
type restDispatcher struct {
	reportingService
	store *raftstore.Store
}

// Administer executes one of nodeadmin.Operations. It adds advice to the errors that an operator can correct.
func (r restDispatcher) Administer(ctx context.Context, name string, c api.ClusterChange) (any, error) {
	op := nodeadmin.Operations[name]
	result, err := op.Run(ctx, r.store, requestOf(op, c))
	if v, ok := result.(raftstore.Verification); ok {
		result = verificationOf(v)
	}
	switch {
	case op == nodeadmin.Join && errors.Is(err, raftstore.ErrWrongCluster):
		err = fmt.Errorf("%w; %s", err, joinHelp)
	case op == nodeadmin.Join && errors.Is(err, raftstore.ErrTooOld):
		err = fmt.Errorf("%w; if the new node has %s, remove it", err, sparkconf.HoldCommandSet.Name)
	}
	return result, err
}

// SaveSnapshot writes a backup.
func (r restDispatcher) SaveSnapshot(ctx context.Context, w io.Writer, withFiles bool) error {
	return r.node.WriteBackup(ctx, w, withFiles)
}

// RestoreSnapshot replaces the cluster's state with a backup, after a majority of the nodes has stored the backup's
// uploaded files. It calls accepted with the size of each of those files before reading it.
func (r restDispatcher) RestoreSnapshot(ctx context.Context, in io.Reader, allowUnpaused bool, accepted func(size int64)) error {
	restore := r.store.Sidecar().RestoreSnapshot
	if allowUnpaused {
		restore = r.store.Sidecar().RestoreAllowingUnpaused
	}
	err := restore(ctx, in, r.node.uploads.RestoreTrailer(ctx, accepted))
	if errors.As(err, new(*raftstore.KeyError)) {
		return fmt.Errorf("%w; nothing has changed. 'ha-dispatcher cluster snapshot restore --encryption-key-file FILE' decrypts it for the cluster", err)
	}
	if err == nil {
		// Wait until the restored cluster knows whether it owns its framework, so that a script's next command sees that.
		framework.AwaitOwnerCheck(ctx, r.node.state)
	}
	return r.node.explainHeldRestore(err)
}

// Cluster describes the cluster. It first has the members check their leader eligibility, because scripts act on the
// response.
func (r restDispatcher) Cluster(ctx context.Context) (api.Cluster, error) {
	r.store.CheckMembers(ctx)
	c, err := r.reportingService.Cluster(ctx)
	c.Checked = true
	c.CanPause = r.store.MinVersion() >= commandset.ClusterPauseSince
	// Problem repeats CannotLead, for scripts that read only that.
	for i, m := range ViewOf(&c).Members {
		c.Nodes[i].Problem = m.Trouble()
	}
	return c, err
}

// Token returns the valid token with this secret, or nil. If the token will expire soon enough for its use to matter,
// Token queues it for recordTokenUse.
func (r restDispatcher) Token(secret string) *fsm.Token {
	token := r.Service.Token(secret)
	if token != nil && token.ExpiresMs != 0 && !token.InUse && expiryOf(token, r.node.logTime(), time.Now()).countsUse() {
		r.node.tokenUse.add(token.Hash)
	}
	return token
}
