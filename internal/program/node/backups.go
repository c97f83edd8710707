package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/backup"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// backupLeaderWait is how long one attempt at a backup waits for a leader.
const backupLeaderWait = 5 * time.Second

func (n *Node) openBackups(rc raftstore.Config) error {
	limits, err := upload.LimitsOf(n.cfg.Spark)
	if err != nil {
		return err
	}
	n.encrypts = rc.EncryptionKeyFile != ""
	n.backups = backup.New(backup.Config{
		Options: n.cfg.Backup, NodeID: n.cfg.ID, DataDir: rc.DataDir, MinFree: limits.MinFree, Logger: n.cfg.Logger,
	}, backupSource{n})
	return n.backups.Register(n.cfg.Registry)
}

// backupSource implements backup.Source. It saves this node's own replica, with this node's key.
type backupSource struct{ n *Node }

func (s backupSource) Cluster() string { return s.n.store.Status().Cluster }

// Ready refuses a state that is known to differ, and allows plain text only if every member is known to have no key.
func (s backupSource) Ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, backupLeaderWait)
	defer cancel()
	if !s.n.store.Sidecar().CannotWrite() { // or it cannot catch up, and saves the leader's state
		// This limits the wait. SaveSnapshot catches up as well, and Ready is asked again afterward.
		if _, err := s.n.store.Linearize(ctx); err != nil {
			return fmt.Errorf("catch up with the leader: %w", err)
		}
	}
	members := s.n.store.Status().Members
	if slices.ContainsFunc(members, func(m raftstore.Member) bool { return m.ID == s.n.cfg.ID && m.Differs }) {
		return errors.New("its state may be wrong, and would replace good backups; follow 'Repair a node whose state differs' in docs/runbooks.md")
	}
	if s.n.encrypts {
		return nil
	}
	var unknown []string
	for _, m := range members {
		switch storage := s.n.storageOf(m.ID); {
		case storage == nil:
			unknown = append(unknown, m.ID)
		case storage.Encrypted:
			return fmt.Errorf("the backup would be in plain text, although %s encrypts its data; set --encryption-key-file", m.ID)
		}
	}
	if len(unknown) > 0 {
		return fmt.Errorf("the backup would be in plain text, and it is not known yet whether the data is encrypted on %s; "+
			"start and upgrade all members, or set --encryption-key-file", strings.Join(unknown, ", "))
	}
	return nil
}

func (s backupSource) Empty() bool {
	v := s.n.state.View()
	used := v.Len() > 0 || s.n.state.HasQuotas()
	v.Apps(func(*fsm.App) bool { used = true; return false })
	v.Schedules(func(*fsm.Schedule) bool { used = true; return false })
	v.Tokens(func(*fsm.Token) bool { used = true; return false })
	return !used
}

func (s backupSource) Write(ctx context.Context, w io.Writer) error {
	return s.n.WriteBackup(ctx, w, s.n.cfg.Backup.WithFiles)
}

// Verify uses the keys in memory, because their file may have changed since the node started.
func (s backupSource) Verify(path string) error {
	r, _, err := s.n.store.Sidecar().Decrypt(path)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = raftstore.ReadArchiveWithTrailer(r, io.Discard, MachineName, "", upload.Inspecting(func(string) {}))
	return err
}

// storageOf returns how a member protects its data, or nil if it has not announced that.
func (n *Node) storageOf(id string) *fsmpb.NodeStorage {
	if id != n.cfg.ID {
		announced, _ := n.state.Node(id)
		return announced.GetStorage()
	}
	status := n.backups.Status()
	if status.Problem == "" && n.cfg.Backup.Dir != "" && n.store.Sidecar().SnapshotFailure() != nil {
		status.Problem = "it saves backups, but cannot write a snapshot to its data directory; check the free space there"
	}
	return &fsmpb.NodeStorage{
		Encrypted: n.encrypts, BackupIntervalMs: n.cfg.Backup.Interval.Milliseconds(), BackupMs: max(0, status.Latest.UnixMilli()),
		BackupFile: strings.ToValidUTF8(status.File, "?"), BackupProblem: strings.ToValidUTF8(status.Problem, "?"),
	}
}

// reportStorage adds the members' backups to c, and warns about failed backups and missing keys.
func (n *Node) reportStorage(c *api.Cluster) {
	encrypted := slices.ContainsFunc(c.Nodes, func(m api.ClusterNode) bool { return n.storageOf(m.ID).GetEncrypted() })
	for i := range c.Nodes {
		m := &c.Nodes[i]
		storage := n.storageOf(m.ID)
		if storage == nil {
			continue
		}
		warnings := []string{m.Warning, storage.BackupProblem}
		if encrypted && !storage.Encrypted {
			warnings = append(warnings, "it has no encryption key, unlike other members, so its data and the backups that you save from it are in plain text: "+
				"follow 'Encrypt the data' in docs/runbooks.md")
		}
		m.Warning = strings.Join(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), "; also, ")
		if storage.BackupIntervalMs > 0 {
			b := api.Backup{Node: m.ID, File: storage.BackupFile, IntervalSeconds: storage.BackupIntervalMs / 1000}
			if storage.BackupMs > 0 {
				b.Latest = time.UnixMilli(storage.BackupMs).UTC()
			}
			c.Backups = append(c.Backups, b)
		}
	}
}
