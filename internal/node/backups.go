package node

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// openBackups creates the saver of automatic backups, and registers its metrics.
func (n *Node) openBackups(rc raftstore.Config) error {
	limits, err := upload.LimitsOf(n.cfg.Spark)
	if err != nil {
		return err
	}
	n.encrypts = rc.EncryptionKeyFile != ""
	n.backups = nodeadmin.NewSaver(nodeadmin.SaverConfig{
		BackupOptions: n.cfg.Backup, NodeID: n.cfg.ID, DataDir: rc.DataDir, MinFree: limits.MinFree, Logger: n.cfg.Logger, Program: Program(),
		KeyFile: rc.EncryptionKeyFile,
	}, backupSource{n.backupReplica(), n})
	return n.backups.Register(n.cfg.Registry)
}

// backupReplica returns the nodeadmin.Replica of this node. It learns which members encrypt their data from their
// announced descriptions.
func (n *Node) backupReplica() nodeadmin.Replica {
	return nodeadmin.Replica{
		Store: n.store, Program: Program(), Repair: "follow 'Repair a node whose state differs' in docs/runbooks.md",
		Encrypts: func(id string) (yes, known bool) {
			storage := n.storageOf(id)
			return storage.GetEncrypted(), storage != nil
		},
	}
}

// backupSource is the nodeadmin.BackupSource of a dispatcher node. It overrides the methods of nodeadmin.Replica that depend on the
// dispatcher's state.
type backupSource struct {
	nodeadmin.Replica
	n *Node
}

// Empty implements nodeadmin.BackupSource.
func (s backupSource) Empty() bool { return !hasUserRecords(s.n.state.View()) }

// Ready implements nodeadmin.BackupSource. It also refuses while the cluster has yielded its framework to another one. A cluster
// that was retired by the rollback of a migration still saves backups.
func (s backupSource) Ready(ctx context.Context) error {
	if err := s.Replica.Ready(ctx); err != nil {
		return err
	}
	if v := s.n.state.View(); v.Framework().Retired && !query.IsDefaultRetirement(v.WhyRetired()) {
		return nodeadmin.ErrBackupCopy
	}
	return nil
}

// Write implements nodeadmin.BackupSource.
func (s backupSource) Write(ctx context.Context, w io.Writer) error {
	return s.n.WriteBackup(ctx, w, s.n.cfg.Backup.WithFiles)
}

// storageOf returns a member's encryption and backup status, or nil if the member has not announced it. For this node,
// it returns the current status rather than the announced one.
func (n *Node) storageOf(id string) *fsmpb.NodeStorage {
	if id != n.cfg.ID {
		announced, _ := n.state.Node(id)
		return announced.GetStorage()
	}
	status := n.backups.Status()
	status.Problem = n.backupReplica().Problem(n.backups)
	return &fsmpb.NodeStorage{
		Encrypted: n.encrypts, BackupIntervalMs: n.cfg.Backup.Interval.Milliseconds(), BackupMs: max(0, status.Latest.UnixMilli()),
		BackupFile: strings.ToValidUTF8(status.File, "?"), BackupProblem: strings.ToValidUTF8(status.Problem, "?"),
	}
}

// storageWarning warns about a member's failed backups and its missing encryption key, or returns "". storage may be nil.
func (n *Node) storageWarning(id string, storage *fsmpb.NodeStorage, members []raftstore.Member) string {
	if storage == nil {
		return ""
	}
	problem := storage.BackupProblem
	// Omit the warning that the cluster is empty once that is no longer true. A member needs a moment to notice a
	// restore, and to announce it.
	if nodeadmin.AwaitsRestore(problem) && hasUserRecords(n.state.View()) {
		problem = ""
	}
	if warning := n.backupReplica().KeyWarning(id, members); warning != "" {
		return nodeadmin.JoinWarnings(problem, warning+": follow 'Encrypt the data' in docs/runbooks.md")
	}
	return problem
}

// latestBackup describes the latest backup of a member that saves backups.
func latestBackup(id string, storage *fsmpb.NodeStorage) api.Backup {
	b := api.Backup{Node: id, File: storage.BackupFile, IntervalSeconds: storage.BackupIntervalMs / 1000}
	if storage.BackupMs > 0 {
		b.Latest = time.UnixMilli(storage.BackupMs).UTC()
	}
	return b
}

// WriteBackup writes a backup of the cluster, with all uploaded files or with those that are needed. It works on any node.
func (n *Node) WriteBackup(ctx context.Context, w io.Writer, withFiles bool) error {
	return n.store.Sidecar().SaveDescribed(ctx, w, n.uploads.BackupDescriber(ctx, withFiles, hasWork))
}
