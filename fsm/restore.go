package fsm

import (
	"cmp"
	"io"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// Present describes a cluster at the moment when it goes back to an earlier state. Every field may be zero.
type Present struct {
	// State is the state that is being replaced.
	State *View
	// Time is the wall-clock time.
	Time time.Time
	// ClockMs is the log time to continue with, if the earlier state is from the same cluster. Any other keeps its own.
	ClockMs int64
	// CommandSet is the set that all members have, if State doesn't show it.
	CommandSet uint32
}

// PrepareRestore is PrepareRestoreAt for a cluster of which nothing is known. Executor numbers may then be used again
// if the same archive is restored twice.
func PrepareRestore(r io.Reader) (*View, error) { return PrepareRestoreAt(r, Present{}) }

// PrepareRestoreAt reads a snapshot from an archive and returns the state to
// continue with. Mesos may have moved on since the archive was made. So after the
// restore, a driver continues with the latest attempt that Mesos reports alive,
// tasks of unknown drivers are killed, and no number of a driver or executor is reused.
//
// Errors wrap ErrSnapshot.
func PrepareRestoreAt(r io.Reader, now Present) (*View, error) {
	s := New()
	if err := s.Restore(r); err != nil {
		return nil, err
	}
	s.goBack(now, now.State)
	s.scalars.fromArchive = true
	return s.View(), nil
}

// Recover changes the state of a node that has survived a quorum loss, as PrepareRestoreAt changes an archive's. now may be
// zero. Nothing else may use the state meanwhile.
func (s *State) Recover(now time.Time) {
	s.goBack(Present{Time: now}, s.View())
	t := &txn{State: s, timeMs: s.scalars.timeMs, clockMs: s.scalars.clockMs, set: s.scalars.set}
	t.recordEvent(&ClusterEvent{What: JournalSnapshotRestored, Message: "the state of one node, after the loss of the majority"})
}

// goBack prepares a state that may be old for continuing from it. A restore, a move to a new cluster and a recovery all
// take this step. It runs before the state is replicated, so a change needs no gate unless it sets a new field.
// own is the state that the cluster has now, or nil.
func (s *State) goBack(now Present, own *View) {
	now.State = cmp.Or(now.State, New().View())
	now.CommandSet = max(now.CommandSet, now.State.scalars.set, s.scalars.set)
	s.scalars.clockMs = max(s.scalars.clockMs, now.ClockMs)
	s.scalars.claims = nil // the agents have changed since
	s.scalars.framework.Restored = s.scalars.framework.ID != ""
	s.skipExecutorNumbers(now)
	s.skipChangeNumbers(now)
	s.markSchedulesRestored(now)
	s.markDriversUnconfirmed()
	s.forgetNodeStorage()
	if now.CommandSet >= commandset.OwnersSince {
		s.markOwnershipPending(cmp.Or(own, now.State))
	}
}

// forgetNodeStorage drops what an archive says about the nodes' keys and backups, which may have changed since.
// The nodes announce both again.
func (s *State) forgetNodeStorage() {
	s.View().Nodes(func(n *Node) bool {
		next := proto.CloneOf(n)
		next.Storage = nil
		s.records.nodes.Set(next.Id, next)
		return true
	})
}

// markDriversUnconfirmed marks the drivers that have not ended as Unconfirmed. Even a task that the archive knows may have been
// launched again under the same id, after the restore of an older archive.
func (s *State) markDriversUnconfirmed() {
	t := &txn{State: s}
	s.View().After(0, func(d *Driver) bool {
		if d.State.Terminal() {
			return true
		}
		next := *d
		next.Unconfirmed, next.Run.Uncertain = true, d.scheduled()
		if d.State.Active() {
			a := *d.Current()
			a.Restored = true
			next.Attempts = d.withAttempt(len(d.Attempts)-1, &a)
		}
		t.updateSilently(d, &next)
		return true
	})
}

// continueFrom copies into a state from an archive what must survive from the state that it replaces. These
// values are known only when the restore is applied, and are then the same on all nodes. The counters never
// go back, because Mesos may still run tasks of earlier drivers and applications, whose ids must not be
// reused. The journal is kept because it describes the cluster.
func (s *scalars) continueFrom(before *scalars) {
	s.fromArchive = false
	s.nextSeq, s.nextAppSeq = max(s.nextSeq, before.nextSeq), max(s.nextAppSeq, before.nextAppSeq)
	s.journal = before.journal
	if before.framework.Retired { // the other dispatcher still runs
		s.framework.stayRetired(before.framework)
	}
	s.framework.Former = ""
	if before.framework.ID != s.framework.ID && before.framework.Owner.YieldedTo == "" {
		s.framework.Former = before.framework.ID
	}
}

func applyConfirmLaunches(t *txn, c *fsmpb.ConfirmLaunches) *fsmpb.Result {
	for _, l := range c.Launches {
		d, found := t.records.driver(DriverOfTask(l.TaskId))
		if !found || !d.Unconfirmed || !d.State.Active() || d.Current().TaskID != l.TaskId {
			continue
		}
		next, a := *d, *d.Current()
		a.AgentHost = cmp.Or(clip(l.AgentHost), a.AgentHost)
		if l.FrameworkId != "" && len(l.FrameworkId)+len(l.SecretHash) <= maxText {
			a.FrameworkID, a.SecretHash = l.FrameworkId, l.SecretHash
		}
		next.Attempts, next.Unconfirmed = d.withAttempt(len(d.Attempts)-1, &a), false
		t.updateSilently(d, &next)
	}
	return ok()
}

// An application may have used any number of executors since an old state. If the state that is being replaced has
// the application, it tells how many. Otherwise, the gap is a guess. It grows with the age of the old state, so that
// each restore of the same archive begins beyond the numbers that the one before it has used.
const (
	numbersSkipped     = 1 << 20
	executorsPerSecond = 64
	tasksPerSecond     = 1 << 16
	// Spark needs the numbers of executors to fit into 32 bits. So after fastFor seconds, the gap grows by only one each
	// second, and it never takes them beyond maxExecutorSkippedTo.
	fastFor              = 90 * 24 * 60 * 60
	maxExecutorSkippedTo = math.MaxInt32 / 4 * 3
)

// skipExecutorNumbers makes sure that no application uses a number of an executor or a task again.
func (s *State) skipExecutorNumbers(now Present) {
	s.View().Apps(func(a *App) bool {
		next, age := *a, s.ageAt(now)
		if current, found := now.State.App(a.ID); found && current.NextNumber > 0 {
			next.NextNumber, age = max(a.NextNumber, current.NextNumber), 0
			next.FineGrained = a.FineGrained || current.FineGrained && len(a.Totals) == 0 && a.NextNumber == 0
		}
		switch {
		case next.FineGrained:
			next.NextNumber += numbersSkipped + age*tasksPerSecond
		case next.NextNumber > 0, len(a.Totals) > 0, now.CommandSet >= commandset.SkippedNumbersSince:
			guess := next.NextNumber + min(age, fastFor)*executorsPerSecond + age
			next.NextNumber = max(next.NextNumber, min(guess, maxExecutorSkippedTo)) + numbersSkipped
		}
		s.records.apps.Set(next.ID, &next)
		return true
	})
}

// skipChangeNumbers makes sure that a client that has followed the forgotten changes is told to start over, however late
// it returns.
func (s *State) skipChangeNumbers(now Present) {
	s.scalars.nextChange = max(s.scalars.nextChange, now.State.scalars.nextChange) + numbersSkipped + s.ageAt(now)*tasksPerSecond
}

// ageAt returns the age of the state in seconds, or 0 if it is unknown.
func (s *State) ageAt(now Present) uint64 {
	if s.scalars.timeMs == 0 {
		return 0
	}
	return uint64(max(now.Time.Sub(time.UnixMilli(s.scalars.timeMs)), 0) / time.Second)
}
