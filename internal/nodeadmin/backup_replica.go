package nodeadmin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// leaderTimeout is how long one attempt at a backup waits to catch up with a leader.
const leaderTimeout = 5 * time.Second

// ErrBackupCopy means that the cluster saves no backups, because it is a copy that has yielded to another cluster.
var ErrBackupCopy = errors.New("the cluster stays away from Mesos, and its backups could be taken for those of the one that does the work")

// Replica is the BackupSource for a node's store. It saves that node's own state, encrypted with that node's key if it has
// one.
type Replica struct {
	Store   *raftstore.Store
	Program Program
	// Encrypts reports whether a member has an encryption key, and whether that is known. Nothing is saved in plain
	// text until it is known for all members.
	Encrypts func(id string) (yes, known bool)
	// Repair is the advice for an operator if this node's state differs from the others'.
	Repair string
}

// Cluster implements BackupSource.
func (r Replica) Cluster() string { return r.Store.Status().Cluster }

// Empty implements BackupSource.
func (r Replica) Empty() bool { return r.Store.Sidecar().StateIsEmpty() }

// Write implements BackupSource.
func (r Replica) Write(ctx context.Context, w io.Writer) error { return r.Store.SaveSnapshot(ctx, w) }

// Ready implements BackupSource. It refuses if the node's state is known to differ from the others', or if the cluster has
// yielded to a copy. It allows a backup in plain text only if no member has an encryption key.
func (r Replica) Ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	// A node that cannot write its log cannot catch up either, and SaveSnapshot then saves the leader's state.
	if !r.Store.Sidecar().CannotWrite() {
		// SaveSnapshot catches up as well, but doing it here limits the wait to leaderTimeout.
		if _, err := r.Store.Linearize(ctx); err != nil {
			return fmt.Errorf("catch up with the leader: %w", err)
		}
	}
	st := r.Store.Status()
	if slices.ContainsFunc(st.Members, func(m raftstore.Member) bool { return m.ID == st.NodeID && m.Differs }) {
		return errors.New("its state may be wrong, and would replace good backups; " + r.Repair)
	}
	if r.Store.Yielded() != nil {
		return ErrBackupCopy
	}
	if r.Store.Sidecar().Encrypts(st.NodeID) {
		return nil
	}
	var unknown []string
	for _, m := range st.Members {
		switch encrypts, known := r.Encrypts(m.ID); {
		case !known:
			unknown = append(unknown, m.ID)
		case encrypts:
			return fmt.Errorf("the backup would be in plain text, although %s encrypts its data; set --encryption-key-file", m.ID)
		}
	}
	if len(unknown) > 0 {
		return fmt.Errorf("the backup would be in plain text, and it is not known yet whether the data is encrypted on %s; "+
			"start and upgrade all members and end any hold, or set --encryption-key-file", strings.Join(unknown, ", "))
	}
	return nil
}

// Verify implements BackupSource. It uses the store's keys in memory, because their file may have changed since the node
// started.
func (r Replica) Verify(path string) error {
	in, _, err := r.Store.Sidecar().Decrypt(path)
	if err != nil {
		return err
	}
	defer in.Close()
	return r.Program.Verify(in, "")
}

// Problem returns what is wrong with the backups that s saves of this node, or "". It does not block.
func (r Replica) Problem(s *Saver) string {
	problem := s.Status().Problem
	if problem == "" && s.cfg.Dir != "" && r.Store.Sidecar().SnapshotFailure() != nil {
		return "it saves backups, but cannot write a snapshot to its data directory; check the free space there"
	}
	return problem
}

// KeyWarning returns a warning if the member id has no encryption key although another member has one. Otherwise it
// returns "".
func (r Replica) KeyWarning(id string, members []raftstore.Member) string {
	hasKey := func(m raftstore.Member) bool {
		yes, _ := r.Encrypts(m.ID)
		return yes
	}
	if yes, known := r.Encrypts(id); yes || !known || !slices.ContainsFunc(members, hasKey) {
		return ""
	}
	return "it has no encryption key, unlike other members, so its data and the backups that you save from it are in plain text"
}
