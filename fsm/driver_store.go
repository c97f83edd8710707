package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/specwire"
)

// addDriver stores a new driver and emits its event.
func (t *txn) addDriver(d *Driver, event, taskID string) {
	t.indexDriver(d)
	t.emit(Change{Kind: ChangeDriver, ID: d.ID, Event: event, To: string(d.State), TaskID: taskID, Reason: d.Reason, Driver: d})
}

// updateDriver replaces old with next, a modified copy, and emits c. The caller sets only Event, TaskID and
// Reason. To change the driver's state, use fireDriver.
func (t *txn) updateDriver(old, next *Driver, c Change) {
	t.updateSilently(old, next)
	c.Kind, c.ID, c.From, c.To, c.Driver = ChangeDriver, next.ID, string(old.State), string(next.State), next
	t.emit(c)
}

// updateSilently is updateDriver without an event, so the leader does not wake up for the change. Tests fail
// unless silentFields in feed_events_test.go lists the fields that differ.
func (t *txn) updateSilently(old, next *Driver) {
	t.unindexDriver(old, next.State)
	t.indexDriver(next)
}

// indexDriver puts d into every index in which it belongs.
func (t *txn) indexDriver(d *Driver) {
	if _, replaced := t.records.bySeq.Set(d.Seq, d); !replaced {
		t.retainFiles(d.User, d.Files)
		if d.NamedRun != nil {
			t.records.indexNamedRun(d)
		}
	}
	t.indexOrigin(d.Origin, d.Seq)
	if numberIn(d.ID) != d.Seq {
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
			t.records.charge(d.Accounts(), d.Usage(), 1)
		}
	case d.scheduled():
		t.records.endedRuns.Set(d.FinishSeq, d)
	case d.hasRetention():
		t.records.kept.Set(d.FinishSeq, d)
	default:
		t.records.finished.Set(d.FinishSeq, d)
	}
	if d.Deadline() != 0 {
		t.records.deadlines.Set(d)
	}
}

// unindexDriver removes d from the index for its state, unless its next version will overwrite it there.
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
	case d.State.Active() && !next.Active():
		t.records.active.Delete(d.ID)
		t.records.charge(d.Accounts(), d.Usage(), -1)
	}
}

// forgetAtOnce is the maximum number of records that one entry deletes: Apply
// must not block for as long as deleting 100,000 would take.
const forgetAtOnce = 1000

// makeRoomInHistory deletes older records if the history has no room for a driver that is ending. Schedules trim their own runs.
func (t *txn) makeRoomInHistory(d *Driver) {
	switch {
	case d.hasRetention():
		if t.records.kept.Len() >= maxKept {
			_, oldest, _ := t.records.kept.PopMin()
			t.forget(oldest)
		}
	case !d.scheduled() && !t.trimOriginal(d):
		t.trim()
	}
}

// trim makes room for one more finished driver. Like upstream, it deletes a tenth
// of the limit at once, oldest first: with a limit of 20, 25 finished drivers
// leave 19. For large limits, it is less than a tenth.
func (t *txn) trim() {
	if limit := int(t.scalars.policy.RetainedDrivers); t.records.finished.Len() >= limit {
		t.forgetFinished(min(max(limit/10, 1), forgetAtOnce))
	}
}

// forgetExcess deletes finished drivers beyond a lowered limit, a few with every entry.
func (t *txn) forgetExcess() {
	if excess := t.records.finished.Len() - max(int(t.scalars.policy.RetainedDrivers), 1); excess > 0 {
		t.forgetFinished(min(excess, forgetAtOnce))
	}
}

// forgetFinished deletes the n drivers that finished first, or all if there are fewer.
func (t *txn) forgetFinished(n int) {
	for ; n > 0 && t.records.finished.Len() > 0; n-- {
		_, old, _ := t.records.finished.PopMin()
		t.forget(old)
	}
}

// forget deletes a driver that has already been removed from the index for its state.
func (t *txn) forget(d *Driver) {
	if d.Deadline() != 0 {
		t.records.deadlines.Delete(d)
	}
	if _, found := t.records.bySeq.Delete(d.Seq); found {
		t.releaseFiles(d.User, d.Files)
	}
	t.records.foreign.Delete(d.ID)
	t.keepOrigin(d.Origin, NumberSubmitDriver, d.ID)
	if t.set >= commandset.DriverOutcomesSince || d.NamedRun != nil {
		t.keepOutcome(d)
	}
}

// Outcome returns what is left of a driver for a week after its record was deleted: its id, user, state and times, and
// as much of its last attempt as explains its end. Its Spec only shows whether spark.master began with spark://.
func (v *View) Outcome(id string) (*Driver, bool) { return v.records.outcome(id) }

func (t *trees) outcome(id string) (*Driver, bool) {
	for _, table := range [...]memoTable{driverOutcomes, namedRunOutcomes} {
		if m, found := t.memos[table].byKey.Get(id); found {
			return decodeOutcome(m), true
		}
	}
	return nil, false
}

// keepOutcome keeps the outcome of a driver whose record is being deleted. It cuts no text short, because half a secret
// might not be recognized and redacted.
func (t *txn) keepOutcome(d *Driver) {
	p := &fsmpb.Driver{
		Seq: d.Seq, State: string(d.State), User: d.User, Reason: d.Reason, NextAttempt: d.NextAttempt,
		SubmittedMs: d.SubmittedMs, FinishedMs: d.FinishedMs, NamedRun: d.NamedRun, Spec: specwire.ForOutcome(d.Spec),
	}
	if a := d.Current(); a != nil && a.Last != nil {
		p.Attempts = []*fsmpb.Attempt{outcomeOfAttempt(a)}
	}
	table := driverOutcomes
	if d.NamedRun != nil {
		table = namedRunOutcomes
	}
	t.keepMemo(table, d.ID, p)
}

func outcomeOfAttempt(a *Attempt) *fsmpb.Attempt {
	p := &fsmpb.Attempt{Number: a.Number, Last: &Status{State: a.Last.State}}
	if TaskState(a.Last.State) == TaskFinished {
		return p
	}
	p.AgentId, p.AgentHost = a.AgentID, a.AgentHost
	p.StartedMs = a.StartedMs
	p.Last.Message = a.Last.Message
	p.Last.Reason, p.Last.HasReason = a.Last.Reason, a.Last.HasReason
	if a.Failure != nil {
		p.Failure = &Failure{Reason: a.Failure.Reason}
	}
	return p
}

func decodeOutcome(m *memo) *Driver {
	p := new(fsmpb.Driver)
	m.decode(p)
	p.Id, p.ChangedMs = m.key, p.FinishedMs
	for _, a := range p.Attempts {
		a.TaskId = TaskID(p.Id, a.Number)
		if a.Last != nil {
			a.Last.TaskId = a.TaskId
		}
	}
	return driverFromPB(p)
}

// interner keeps one copy of strings that many records share. This saves 0.3 KB per retained driver.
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

// ofDriver interns the strings of a new record.
func (in interner) ofDriver(d *Driver) {
	d.Name, d.MainClass, d.Queue, d.User = in.intern(d.Name), in.intern(d.MainClass), in.intern(d.Queue), in.intern(d.User)
	if r := &d.Run; r.Schedule != "" {
		r.Schedule, r.Cron, r.Timezone = in.intern(r.Schedule), in.intern(r.Cron), in.intern(r.Timezone)
	}
	for _, a := range d.Attempts {
		in.ofAttempt(d, a)
	}
}

func (in interner) ofAttempt(d *Driver, a *Attempt) {
	if a.TaskID == d.ID {
		a.TaskID = d.ID
	}
	a.AgentID, a.AgentHost = in.intern(a.AgentID), in.intern(a.AgentHost)
	a.ExecutorAgentID = in.intern(a.ExecutorAgentID)
	if a.Last != nil {
		in.ofStatus(a, a.Last)
	}
}

func (in interner) ofStatus(a *Attempt, st *Status) {
	st.TaskId, st.AgentId = a.TaskID, in.intern(st.AgentId)
	if st.ExecutorId == a.TaskID {
		st.ExecutorId = a.TaskID
	}
}
