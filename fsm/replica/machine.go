package replica

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/statemachine"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Machine adapts the replicated state to raftstore. State is required.
type Machine struct {
	State *fsm.State
	// Clock provides the log time. Without it, the log time of a command is the time at which
	// it was proposed, so waits depend on how well the clocks of the nodes agree.
	Clock *Clock
}

var (
	_ raftstore.Machine         = Machine{}
	_ raftstore.CommandChecker  = Machine{}
	_ raftstore.Deterministic   = Machine{}
	_ raftstore.GrowthChecker   = Machine{}
	_ raftstore.RestorePreparer = Machine{}
	_ raftstore.Recoverer       = Machine{}
	_ raftstore.Stamper         = Machine{}
	_ raftstore.Versioner       = Machine{}
	_ statemachine.Describer    = Machine{}
)

// Apply applies a log entry, and advances the clock to the entry's log time. fsm copies the data that it keeps.
func (m Machine) Apply(e raftstore.Entry) []byte {
	out := m.State.Apply(e.Index, e.Data)
	m.Clock.observe(m.State)
	return out
}

// Stamp adds the log time and the command set to a command. The leader calls it just before it appends the command, and
// version is the lowest command set among the members.
func (m Machine) Stamp(data []byte, version uint32) []byte {
	if m.Clock != nil {
		return fsm.StampClock(data, m.Clock.Now().UnixMilli(), version)
	}
	var c fsmpb.Command
	if proto.Unmarshal(data, &c) != nil || c.TimeMs == 0 {
		return data // fsm.State.Apply will refuse it as malformed
	}
	return fsm.StampClock(data, c.TimeMs, version)
}

// CommandVersion returns fsm.CommandVersion, so raftstore.Config.Version need not be set.
func (m Machine) CommandVersion() uint32 { return fsm.CommandVersion }

// Traits is for raftstore. It keeps nodes with too old a command set out of the cluster, and tells work from housekeeping.
func (m Machine) Traits() statemachine.Traits {
	return statemachine.Traits{OldestVersion: commandset.Oldest, IsHousekeeping: m.isHousekeeping, IsReinstatement: isReinstatement}
}

// CheckCommand returns an error for commands of later releases.
func (m Machine) CheckCommand(data []byte) error { return fsm.CheckCommand(data) }

// MayGrow reports whether a command adds a driver, an application, a schedule or a file. Only such commands are refused while
// memory is full.
func (m Machine) MayGrow(data []byte) bool { return m.State.MayGrow(data) }

// Snapshot captures the state in O(1).
func (m Machine) Snapshot() (raftstore.Snapshot, error) { return m.State.View(), nil }

// DeterministicSnapshot is like Snapshot, but leaves out a pause that not all members have; see fsm.View.Comparable.
func (m Machine) DeterministicSnapshot() (raftstore.Snapshot, error) {
	return m.State.View().Comparable(), nil
}

// Restore replaces the state with a snapshot, and sets the clock to the snapshot's log time.
func (m Machine) Restore(r io.Reader) error {
	if err := m.State.Restore(r); err != nil {
		return err
	}
	m.Clock.reset(m.State)
	return nil
}

// Recover treats the state of a node that has survived a quorum loss like that of an archive.
func (m Machine) Recover(now time.Time) error {
	m.State.Recover(now)
	return nil
}

// PrepareRestore reads the state in an archive, and returns the state to continue with; see fsm.PrepareRestoreAt. It
// accepts archives of this cluster or of its framework. A cluster that has had no drivers or applications yet accepts
// any archive. For other archives, the error wraps raftstore.ErrWrongCluster.
func (m Machine) PrepareRestore(a raftstore.ArchiveMeta, cluster string, state io.Reader) (raftstore.Snapshot, error) {
	current := m.State.View()
	present := fsm.Present{State: current, SameCluster: a.Cluster == cluster, Time: m.Clock.wall()}
	// Log time must not go back within one cluster. An archive from another cluster keeps its own, unrelated log time.
	if m.Clock != nil && present.SameCluster && m.State.ClockMs() != 0 {
		present.ClockMs = m.Clock.Now().UnixMilli()
	}
	restored, err := fsm.PrepareRestoreAt(state, present)
	if err != nil {
		return nil, err
	}
	hasWork := current.Len() > 0 || len(slices.Collect(current.Apps)) > 0
	if hasWork && a.Cluster != cluster && restored.Framework().ID != current.Framework().ID {
		return nil, fmt.Errorf("%w: the archive is from cluster %s, but this one has drivers or applications of its own; "+
			"restore it into a new cluster. Before you empty this one's data directories, kill its drivers and stop its applications, "+
			"or they will keep running in an abandoned framework", raftstore.ErrWrongCluster, cmp.Or(a.Cluster, "without an id"))
	}
	// Restoring an archive with another framework tears down the current one. A pause does not delay that, so
	// refuse it while there are active drivers.
	if fw := current.Framework(); !fw.Retired && fw.ID != restored.Framework().ID && current.Counts().Active > 0 {
		return nil, fmt.Errorf("%w: the archive has another Mesos framework, so restoring it would kill all running drivers; "+
			"check that it is the right file, and kill them first if it is", raftstore.ErrWrongCluster)
	}
	return restored, nil
}
