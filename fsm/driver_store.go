package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file stores drivers. It keeps their indexes consistent, and limits the number of finished drivers.
// To save memory, stored drivers share their equal strings (interner).
//
// Every driver is in trees.bySeq, and in exactly one of the indexes by state: waiting, retrying, active, endedRuns,
// kept, failed or finished. Some indexes are ordered by fields of the record, so an entry can only be found through the version
// that was inserted. That is why every update takes the stored version as well as the next one.

// addDriver stores a new driver and emits its event.
func (t *txn) addDriver(d *Driver, event, taskID string) {
	t.indexDriver(d)
	t.emit(Change{Kind: ChangeDriver, ID: d.ID, Event: event, To: string(d.State), TaskID: taskID, Reason: d.Reason, Driver: d})
}

// updateDriver replaces old, the stored record, with next, a modified copy that must not be modified afterward. It
// emits c, in which the caller sets only Event, TaskID and Reason. To change the driver's state, use fireDriver.
func (t *txn) updateDriver(old, next *Driver, c Change) {
	t.updateSilently(old, next)
	c.Kind, c.ID = ChangeDriver, next.ID
	c.From, c.To = string(old.State), string(next.State)
	c.Driver = next
	t.emit(c)
}

// updateSilently is updateDriver without a Change. The leader wakes up only for changes, so use it only for fields that
// the leader need not act on. Tests fail unless silentFields in feed_events_test.go lists the fields that differ.
func (t *txn) updateSilently(old, next *Driver) {
	t.countAttempt(old, next)
	t.unindexDriver(old, next.State)
	t.indexDriver(next)
}

// indexDriver puts d into every index in which it belongs, overwriting any earlier version. A new driver takes
// references to its files, and one that becomes active is charged to its accounts.
func (t *txn) indexDriver(d *Driver) {
	if _, replaced := t.records.bySeq.Set(d.Seq, d); !replaced {
		t.retainFiles(d.User, d.Files)
		if d.NamedRun != nil {
			t.records.indexNamedRun(d)
		}
	}
	t.indexOrigin(d.Origin, d.Seq)
	if trailingNumber(d.ID) != d.Seq {
		t.records.foreign.Set(d.ID, d)
	}
	if d.inJob() {
		t.records.jobs.Set(d.jobEntry())
	}
	switch {
	case d.State == DriverQueued:
		t.records.enqueue(d)
	case d.State == DriverRetrying:
		t.records.retrying.Set(d)
	case d.State.Active():
		if _, replaced := t.records.active.Set(d.ID, d); !replaced {
			t.records.charge(d.Accounts(), d.Usage(), addCharge)
		}
	case d.KeptAsFailure:
		t.records.failed.set(d)
		t.records.failedBytes += failureSize(d)
	case d.scheduled():
		t.records.endedRuns.Set(d.FinishSeq, d)
	case d.hasRetention():
		t.records.kept.set(d)
	default:
		t.records.finished.set(d)
	}
	if d.Deadline() != 0 {
		t.records.deadlines.Set(d)
	}
}

// unindexDriver removes d from the indexes in which its next version, whose state is next, would not simply overwrite
// it. A driver that stops being active is no longer charged to its accounts.
func (t *txn) unindexDriver(d *Driver, next DriverState) {
	if d.Deadline() != 0 {
		t.records.deadlines.Delete(d)
	}
	if d.inJob() && next.Terminal() {
		t.records.jobs.Delete(d.jobEntry())
	}
	switch {
	case d.State == DriverQueued:
		t.records.dequeue(d)
	case d.State == DriverRetrying:
		t.records.retrying.Delete(d)
	case d.KeptAsFailure:
		t.records.failedBytes -= failureSize(d)
	case d.State.Active() && !next.Active():
		t.records.active.Delete(d.ID)
		t.records.charge(d.Accounts(), d.Usage(), removeCharge)
	}
}

// maxRecordsPerEntry bounds each kind of deferred work that one entry does, such as deleting records. Apply holds the
// lock, and must not block readers for as long as deleting 100,000 records would take. The bound is a count rather than
// a duration, so that all nodes stop at the same record.
const maxRecordsPerEntry = 1000

// makeRoomInHistory deletes older records if the history has no room for d, a driver that is ending. The runs of a
// schedule are left to forgetRuns.
func (t *txn) makeRoomInHistory(d *Driver) {
	switch {
	case d.hasRetention():
		if t.records.kept.len() >= maxKept {
			t.forgetOldest(t.records.kept, 1, d)
		}
	case !d.scheduled() && !t.trimOriginal(d):
		t.trimHistory(d)
	}
}

// trimHistory makes room for d, a driver that is ending. Like Spark's dispatcher, it deletes a tenth of the limit at
// once: with a limit of 20, 25 finished drivers leave 19. It never deletes more than maxRecordsPerEntry.
func (t *txn) trimHistory(d *Driver) {
	if limit := int(t.scalars.policy.RetainedDrivers); t.records.finished.len() >= limit {
		tenth := max(limit/10, 1)
		t.forgetOldest(t.records.finished, min(tenth, maxRecordsPerEntry), d)
	}
}

// forgetExcessDrivers deletes up to maxRecordsPerEntry finished drivers beyond Policy.RetainedDrivers. There is such an
// excess after the limit has been lowered.
func (t *txn) forgetExcessDrivers() {
	if excess := t.records.finished.len() - max(int(t.scalars.policy.RetainedDrivers), 1); excess > 0 {
		t.forgetOldest(t.records.finished, min(excess, maxRecordsPerEntry), nil)
	}
}

// forgetDriver deletes a terminal driver, unless it is a recent failure. The caller must already have removed it from the
// index for its state.
func (t *txn) forgetDriver(d *Driver) {
	if !t.keepFailure(d) {
		t.deleteDriver(d)
	}
}

// deleteDriver is like forgetDriver, but also deletes a failure. The driver's request and its outcome outlive it.
func (t *txn) deleteDriver(d *Driver) {
	if d.KeptAsFailure {
		t.records.failed.remove(d)
		t.records.failedBytes -= failureSize(d)
	}
	if d.Deadline() != 0 {
		t.records.deadlines.Delete(d)
	}
	if _, found := t.records.bySeq.Delete(d.Seq); found {
		t.releaseFiles(d.User, d.Files)
	}
	t.records.foreign.Delete(d.ID)
	t.keepOrigin(d.Origin, fsmpb.NumberSubmitDriver, d.ID)
	if t.set >= commandset.DriverOutcomesSince || d.NamedRun != nil {
		t.keepOutcome(d)
	}
}

// interner keeps one copy of strings that many records share. This saves 0.3 KB per retained driver. Interning replaces
// a string with an equal one, so the table is not part of the replicated state, and may differ between nodes.
type interner map[string]string

// maxInterned is the maximum number of interned strings. When it is reached, the table is cleared, which
// only costs some memory.
const maxInterned = 10_000

// intern returns the interned copy of text.
func (in interner) intern(text string) string {
	if known, found := in[text]; found {
		return known
	}
	if len(in) >= maxInterned {
		clear(in)
	}
	in[text] = text
	return text
}

// internDriver interns the strings of d and its attempts. Like the methods below, it writes to its argument, which must
// not be stored yet.
func (in interner) internDriver(d *Driver) {
	d.Name, d.MainClass = in.intern(d.Name), in.intern(d.MainClass)
	d.Queue, d.User = in.intern(d.Queue), in.intern(d.User)
	if r := &d.Run; r.Schedule != "" {
		r.Schedule, r.Cron, r.Timezone = in.intern(r.Schedule), in.intern(r.Cron), in.intern(r.Timezone)
	}
	for _, a := range d.Attempts {
		in.internAttempt(d, a)
	}
}

// internAttempt interns the strings of a, an attempt of d.
func (in interner) internAttempt(d *Driver, a *Attempt) {
	if a.TaskID == d.ID {
		a.TaskID = d.ID // equal already, but this makes them share their bytes
	}
	a.AgentID, a.AgentHost = in.intern(a.AgentID), in.intern(a.AgentHost)
	a.ExecutorAgentID = in.intern(a.ExecutorAgentID)
	if a.Last != nil {
		in.internStatus(a, a.Last)
	}
}

// internStatus interns the strings of st, a status of a.
func (in interner) internStatus(a *Attempt, st *Status) {
	st.TaskId, st.AgentId = a.TaskID, in.intern(st.AgentId)
	if st.ExecutorId == a.TaskID {
		st.ExecutorId = a.TaskID // share the bytes
	}
}
