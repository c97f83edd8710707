package fsm

import (
	"cmp"
	"io"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// A restore from an archive, a move to a new cluster and a recovery all continue from a state that may be out of date.
// Mesos and the clients have not gone back with it: tasks may be running that the state has never heard of, and numbers
// may have been used that it considers free. Three functions deal with that. goBack runs once, before the old state is
// replicated. continueFrom runs on every node, when the state from an archive replaces the current one. If the archive is
// an earlier state of the same cluster, keepFrom also carries over what must not be undone; see restore_keep.go. The leader
// later resolves what goBack has marked as uncertain, once Mesos has reported its tasks: see applyConfirmLaunches and
// settleRestore.

// Present describes a cluster at the moment when it goes back to an earlier state. Every field may be zero.
type Present struct {
	// State is the state that is being replaced.
	State *View
	// SameCluster means that the earlier state is from this cluster.
	SameCluster bool
	// Time is the wall-clock time.
	Time time.Time
	// ClockMs is the log time to continue with, if the earlier state is from the same cluster. If it is 0, that state
	// keeps its own log time.
	ClockMs int64
	// CommandSet is the set that all members have, if State doesn't show it.
	CommandSet uint32
}

// PrepareRestoreAt reads a snapshot from an archive and returns the state to
// continue with. Mesos may have moved on since the archive was made. So after the
// restore, a driver continues with the latest attempt that Mesos reports alive,
// tasks of unknown drivers are killed once the cluster resumes, and no number of a driver or executor is reused.
// If the archive is an earlier state of now.State, protections and outcomes are kept; see keepFrom.
//
// Errors wrap ErrSnapshot.
func PrepareRestoreAt(r io.Reader, now Present) (*View, error) {
	s := New()
	if err := s.Restore(r); err != nil {
		return nil, err
	}
	s.goBack(now, now.State)
	s.scalars.fromArchive = true
	// A cluster that has been recovered or moved has another id, but the same framework.
	switch id := s.scalars.framework.ID; {
	case now.State == nil || (!now.SameCluster && (id == "" || id != now.State.Framework().ID)):
		s.markHistoryIncomplete(now.Time)
	case now.State.scalars.set >= commandset.RestoreKeepsSince:
		s.scalars.keepsPresent = true
	default: // an older member would not do it at the restore
		s.keepFrom(now.State)
	}
	return s.View(), nil
}

// Recover changes the state of a node that has survived a quorum loss, as PrepareRestoreAt changes an archive's. now
// may be zero. No other goroutine may use the state meanwhile.
func (s *State) Recover(now time.Time) {
	s.goBack(Present{Time: now}, s.View())
	s.markHistoryIncomplete(now)
	t := &txn{State: s, timeMs: s.scalars.timeMs, clockMs: s.scalars.clockMs, set: s.scalars.set}
	t.recordEvent(&ClusterEvent{What: fsmpb.JournalSnapshotRestored, Message: "the state of one node, after the loss of the majority"})
}

// markHistoryIncomplete records that jobs from before now may have left no outcome, because they came after this state. now may be zero.
func (s *State) markHistoryIncomplete(now time.Time) {
	if f := &s.scalars.forgotten; s.scalars.set >= commandset.HistorySince && !now.IsZero() {
		f.DriverMs, f.AppMs = max(f.DriverMs, now.UnixMilli()), max(f.AppMs, now.UnixMilli())
	}
}

// goBack prepares a state that may be old for continuing from it. It marks the records that may have changed since as
// uncertain, and advances counters past the values that may have been used. current is the state that the cluster has now,
// or nil. The caller must have exclusive access to s.
//
// Every way of going back in time must call goBack, and every kind of record that mirrors something outside the state
// must be handled here. Otherwise, the cluster could launch a task twice or reuse an id. It also pauses the cluster.
//
// goBack is not part of Apply. The nodes get its result as a snapshot, so it may use the wall clock, and a change to it needs
// no gate. The exception is setting a new field, which an older member would drop from that snapshot; now.CommandSet gates
// those. Records are still immutable here, because the steps iterate over Views of s while they write to s.
func (s *State) goBack(now Present, current *View) {
	now.State = cmp.Or(now.State, New().View())
	now.CommandSet = max(now.CommandSet, now.State.scalars.set, s.scalars.set)
	s.scalars.clockMs = max(s.scalars.clockMs, now.ClockMs)
	s.scalars.claims = nil // they reserve room on agents, which have changed since
	s.scalars.framework.Restored = s.scalars.framework.ID != ""
	s.interruptCounting(now)
	s.skipExecutorNumbers(now)
	s.skipChangeNumbers(now)
	s.pauseAfterGoingBack(now)
	s.markSchedulesRestored(now)
	s.markDriversUnconfirmed()
	s.forgetNodeStorage()
	if now.CommandSet >= commandset.OwnersSince {
		s.markOwnershipPending(cmp.Or(current, now.State))
	}
}

// forgetNodeStorage drops what an archive says about the nodes' keys and backups, which may have changed since.
// The nodes announce both again.
func (s *State) forgetNodeStorage() {
	for n := range s.View().Nodes {
		next := proto.CloneOf(n)
		next.Storage = nil
		s.records.nodes.Set(next.Id, next)
	}
}

// markDriversUnconfirmed marks the drivers that have not ended as Unconfirmed, and those that are runs of schedules as
// Uncertain. Even a task that the archive knows may have been launched again under the same id, after the restore of an
// older archive.
func (s *State) markDriversUnconfirmed() {
	t := &txn{State: s}
	for _, d := range s.View().records.bySeq.Scan {
		if !d.State.Terminal() {
			t.updateSilently(d, d.asRestored())
		}
	}
}

// asRestored returns a copy of an unfinished driver with the marks of markDriversUnconfirmed.
func (d *Driver) asRestored() *Driver {
	next := *d
	next.Unconfirmed, next.Run.Uncertain = true, d.scheduled()
	if d.State.Active() {
		a := *d.Current()
		a.Restored, a.UnknownClockMs = true, 0
		next.Attempts = d.withAttempt(len(d.Attempts)-1, &a)
	}
	return &next
}

// continueFrom copies into s, the state from an archive, what must survive from the state before it. This cannot be
// done in goBack, because entries may be applied between the preparation of a restore and the restore itself. At the
// restore, before is the same on all nodes, so the result is deterministic.
//
// The counters never go back, because Mesos may still run tasks of earlier drivers and applications, whose ids must not
// be reused. The journal is kept because it describes the cluster.
func (s *scalars) continueFrom(before *scalars) {
	s.fromArchive, s.keepsPresent = false, false
	s.nextSeq, s.nextAppSeq = max(s.nextSeq, before.nextSeq), max(s.nextAppSeq, before.nextAppSeq)
	s.journal = before.journal
	if before.framework.Retired { // another dispatcher or cluster still has the framework
		s.framework.inheritRetirement(before.framework)
	}
	// If the archive has another framework, the current one must be removed from Mesos, unless another cluster owns it.
	s.framework.Former = ""
	if before.framework.ID != s.framework.ID && before.framework.Owner.YieldedTo == "" {
		s.framework.Former = before.framework.ID
	}
}

// applyConfirmLaunches records how the tasks of Unconfirmed drivers were really launched, according to Mesos. It skips
// a task that is not the current attempt of such a driver, which makes the command idempotent.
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
		next.Attempts = d.withAttempt(len(d.Attempts)-1, &a)
		next.Unconfirmed = false
		t.updateSilently(d, &next)
	}
	return ok()
}

// An application may have used any number of executors since an old state. If the state that is being replaced has
// the application, it tells how many. Otherwise, the gap is a guess. It grows with the age of the old state, so that
// each restore of the same archive begins beyond the numbers that the one before it has used.
const (
	minNumberGap       = 1 << 20 // skipped however young the state is
	executorsPerSecond = 64      // the assumed rate at which an application uses executor numbers
	tasksPerSecond     = 1 << 16 // the assumed rate for the numbers of fine-grained tasks and of changes
	// Spark needs executor numbers to fit into 32 bits. So after fastGrowthSeconds, the gap grows by only one each
	// second, and the guess never takes the next number beyond maxGuessedNumber.
	fastGrowthSeconds = 90 * 24 * 60 * 60
	maxGuessedNumber  = math.MaxInt32 / 4 * 3
)

// skipExecutorNumbers advances App.NextNumber, so that no application reuses the number of an executor or a task.
func (s *State) skipExecutorNumbers(now Present) {
	for a := range s.View().Apps {
		next, age := *a, s.ageAt(now)
		if current, found := now.State.App(a.ID); found && current.NextNumber > 0 {
			next.NextNumber = max(a.NextNumber, current.NextNumber)
			age = 0
			next.FineGrained = a.FineGrained || (current.FineGrained && len(a.Totals) == 0 && a.NextNumber == 0)
		}
		switch {
		case next.FineGrained:
			next.NextNumber += minNumberGap + age*tasksPerSecond
		// Before SkippedNumbersSince, a NextNumber above 0 keeps an application from becoming fine-grained (see
		// hasHadExecutors), so one that has not chosen its mode yet is left alone.
		case next.NextNumber > 0, len(a.Totals) > 0, now.CommandSet >= commandset.SkippedNumbersSince:
			guess := next.NextNumber + min(age, fastGrowthSeconds)*executorsPerSecond + age
			next.NextNumber = max(next.NextNumber, min(guess, maxGuessedNumber)) + minNumberGap
		}
		s.records.apps.Set(next.ID, &next)
	}
}

// skipChangeNumbers advances the number of the next change past all that may have been published. A client that has followed
// the forgotten changes then asks the Feed for a number that it lacks, and is told to start over, however late it returns.
func (s *State) skipChangeNumbers(now Present) {
	s.scalars.nextChange = max(s.scalars.nextChange, now.State.scalars.nextChange) + minNumberGap + s.ageAt(now)*tasksPerSecond
}

// ageAt returns the age of the state in seconds, or 0 if it is unknown.
func (s *State) ageAt(now Present) uint64 {
	if s.scalars.timeMs == 0 {
		return 0
	}
	return uint64(max(now.Time.Sub(time.UnixMilli(s.scalars.timeMs)), 0) / time.Second)
}

// markSchedulesRestored is the step of goBack for schedules. Their pending runs may have happened since the old state,
// so those times become uncertain instead of being started, and an operator decides about them. Schedule.Restored makes
// applyAdvanceSchedule do the same with a run that is due in the leader's first step.
func (s *State) markSchedulesRestored(now Present) {
	t, v := &txn{State: s}, s.View()
	var lastChangeMs int64 // the archive is no older than this
	for _, d := range v.records.bySeq.Scan {
		lastChangeMs = max(lastChangeMs, d.ChangedMs)
	}
	for _, old := range v.allSchedules() {
		next, pending := *old, old.PendingMs()
		next.Restored, next.Blocked = true, false
		if now.CommandSet >= commandset.RestoredFromSince {
			next.RestoredFromMs = max(lastChangeMs, s.scalars.timeMs)
		}
		if old.Backfill != nil {
			next.cancelWaitingBackfill()
		}
		next.setUncertain(latestTimes(old.uncertain(), pending...))
		next.Waiting = nil
		t.updateOutcomes(&next, func(r *schedule.Record) {
			for _, ms := range pending {
				r.MarkUncertain(ms, schedule.Rule{})
				old.Backfill.recordRule(r, ms)
			}
			r.SplitPause(max(lastChangeMs, old.ChangedMs), schedule.Uncertain) // it may have been resumed since
		})
		t.setSchedule(&next)
	}
}

// settleRestore kills the uncertain runs of a schedule that still await a launch, once Mesos has reported all its tasks
// at atMs. A run whose task is alive has been adopted by then. A pause in progress is certain again from atMs on.
func (t *txn) settleRestore(s *Schedule, atMs int64) *fsmpb.Result {
	if !validTime(atMs) {
		return refuse(CodeMalformed, "the time is out of range")
	}
	next := *s
	t.updateOutcomes(&next, func(r *schedule.Record) { r.SplitPause(atMs, schedule.Paused) })
	t.setSchedule(&next)
	for _, id := range s.Runs {
		if d, found := t.records.driver(id); found && d.Run.Uncertain && d.Held() {
			applyKillDriver(t, &fsmpb.KillDriver{DriverId: id, Reason: schedule.UncertainReason})
		}
	}
	return ok()
}
