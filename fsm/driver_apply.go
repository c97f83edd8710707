package fsm

import (
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

func applySubmitDriver(t *txn, c *fsmpb.SubmitDriver) *fsmpb.Result {
	if c.NamedRun != nil && t.set >= commandset.NamedRunsSince {
		if r := t.joinRun(c); r != nil {
			return r
		}
	}
	if r := t.requireDriverFiles(c); r != nil {
		return r
	}
	if c.Replace && t.set >= commandset.ReplaceSince {
		return t.replace(c)
	}
	if c.Repeats != "" && t.set >= commandset.ResubmissionsSince {
		return t.resubmit(c)
	}
	return t.submit(c, Run{})
}

// submit queues a driver. run is zero unless a schedule submitted it.
func (t *txn) submit(c *fsmpb.SubmitDriver, run Run) *fsmpb.Result {
	d, refusal := t.accept(c, run)
	if refusal != nil {
		return refusal
	}
	return t.queue(d, c.Repeats)
}

// accept returns the driver for a submission, or the refusal. It stores nothing.
func (t *txn) accept(c *fsmpb.SubmitDriver, run Run) (*Driver, *fsmpb.Result) {
	if r := t.records.mayUse(c.Queue, c.User); r != nil {
		return nil, r
	}
	if r := t.admit(groupOf(c)); r != nil {
		return nil, r
	}
	if why := invalidSubmission(c); why != "" {
		return nil, refuse(CodeMalformed, "%s", why)
	}
	id, seq := c.DriverId, t.scalars.nextSeq
	if id == "" {
		id, seq = t.newDriverID(c.IdPrefix)
	} else if _, taken := t.records.driver(id); taken {
		return nil, refuse(CodeConflict, "driver %s exists already", id)
	}
	d := newDriver(c, t.timeMs)
	d.ID, d.Seq, d.State, d.WaitingMs = id, seq, DriverQueued, t.clockMs
	d.Origin, d.Run, d.TimeLimits = t.origin, run, c.TimeLimits
	if t.set >= commandset.NamedRunsSince {
		d.NamedRun = c.NamedRun
	}
	if d.scheduled() && d.hasRetention() { // the schedule's Keep decides retention
		// The schedule's own limits must not change. submissionOf also protects them, by making a deep copy.
		d.TimeLimits = proto.CloneOf(c.TimeLimits)
		d.TimeLimits.KeepMs = 0
	}
	return d, nil
}

// queue stores an accepted driver. repeats is the driver that it submits again, if any.
func (t *txn) queue(d *Driver, repeats string) *fsmpb.Result {
	if d.NamedRun != nil && repeats == "" {
		t.markRetried(d)
	}
	if t.set >= commandset.ResubmissionsSince {
		t.linkResubmission(d, repeats)
	}
	t.interner.ofDriver(d)
	t.scalars.nextSeq = d.Seq + 1
	t.addDriver(d, "submit", "")
	return &fsmpb.Result{DriverId: d.ID}
}

// newDriverID appends the replicated counter, so that ids are unique regardless
// of the clock and time zone behind the prefix. Numbers taken by migrated drivers
// are skipped for good, so that no id is used twice.
func (t *txn) newDriverID(prefix string) (id string, seq uint64) {
	for n := t.scalars.nextSeq; ; n++ {
		number := strconv.FormatUint(n, 10)
		id := prefix + "0000"[min(len(number), 4):] + number
		if _, taken := t.records.driver(id); !taken {
			return id, n
		}
	}
}

func applyKillDriver(t *txn, c *fsmpb.KillDriver) *fsmpb.Result {
	d, found := t.records.driver(c.DriverId)
	if !found {
		d, found = t.records.outcome(c.DriverId) // earlier command sets keep none
	}
	if !found {
		r := refuse(CodeNotFound, "Cannot find driver")
		r.DriverId = c.DriverId
		return r
	}
	if d.State.Terminal() {
		r := refuse(CodeTerminated, "Driver already terminated")
		r.DriverId = d.ID
		return r
	}
	was := d.State
	next := *d
	if was != DriverKilling { // keep the reason given by the first kill
		next.Reason = clip(c.Reason)
	}
	if r := t.move(d, &next, EventKill, ""); r != nil {
		return r
	}
	if was != DriverKilling {
		t.recordEvent(&ClusterEvent{What: JournalDriverKilled, Subject: d.ID, User: c.User})
	}
	r := &fsmpb.Result{DriverId: d.ID, Code: uint32(CodeKillingRunning), Message: "Killing running driver"}
	switch was {
	case DriverQueued:
		r.Code, r.Message = uint32(CodeKilledQueued), "Removed driver while it's still pending"
	case DriverRetrying:
		r.Code, r.Message = uint32(CodeKilledRetrying), "Removed driver while it's being retried"
	}
	return r
}

func applyLaunchDrivers(t *txn, c *fsmpb.LaunchDrivers) *fsmpb.Result {
	r := ok()
	for _, l := range c.Launches {
		lr := &fsmpb.LaunchResult{}
		if refused := t.launch(l); refused != nil {
			lr.Code, lr.Message = refused.Code, refused.Message
		}
		r.Launches = append(r.Launches, lr)
	}
	return r
}

func (t *txn) launch(l *fsmpb.Launch) *fsmpb.Result {
	d, found := t.records.driver(l.DriverId)
	fw := t.scalars.framework.State
	switch {
	case fw != FrameworkSubscribed && fw != FrameworkDisconnected:
		return refuse(CodeNotReady, "no driver can be launched: the framework is %s", fw)
	case !found:
		return refuse(CodeNotFound, "no driver %s", l.DriverId)
	case l.Attempt != d.NextAttempt:
		return refuse(CodeConflict, "driver %s is at attempt %d, not %d", d.ID, d.NextAttempt, l.Attempt)
	case d.Run.Held:
		return refuse(CodeConflict, "run %s is waiting for its turn", d.ID)
	case d.Run.Uncertain:
		return refuse(CodeConflict, "run %s may have happened after the restored backup was made", d.ID)
	case d.Replacing:
		return refuse(CodeConflict, "driver %s is waiting for those that it replaces", d.ID)
	case l.TaskId != TaskID(d.ID, l.Attempt):
		return refuse(CodeMalformed, "task id %s does not name attempt %d of %s", l.TaskId, l.Attempt, d.ID)
	case len(l.AgentId)+len(l.AgentHost)+len(l.FrameworkId)+len(l.SecretHash)+len(l.FetchHash) > maxText:
		return refuse(CodeMalformed, "names in the launch of %s are longer than %d bytes", d.ID, maxText)
	}
	if r := t.withinLimits(d.Accounts(), d.Usage()); r != nil {
		return r
	}
	a := &Attempt{
		Number: l.Attempt, TaskID: l.TaskId, AgentID: l.AgentId, AgentHost: l.AgentHost,
		FrameworkID: l.FrameworkId, LaunchedMs: t.timeMs, SecretHash: l.SecretHash, FetchHash: l.FetchHash,
	}
	if t.set >= commandset.SharingSince {
		a.LaunchedClockMs = t.clockMs
	}
	t.interner.ofAttempt(d, a)
	next := *d
	next.begin(a)
	return t.move(d, &next, EventLaunch, l.TaskId)
}

// begin makes a the current attempt.
func (d *Driver) begin(a *Attempt) {
	d.Attempts = append(d.Attempts[:len(d.Attempts):len(d.Attempts)], a)
	if n := len(d.Attempts); n > maxAttempts {
		d.Attempts = append([]*Attempt{d.Attempts[0]}, d.Attempts[2:]...)
		d.AttemptsForgotten++
	}
	d.NextAttempt, d.Unconfirmed = a.Number+1, a.Restored
	d.NotBeforeMs, d.DueMs = 0, 0
	d.Reason = ""
}

func applyRejectDriver(t *txn, c *fsmpb.RejectDriver) *fsmpb.Result {
	d, found := t.records.driver(c.DriverId)
	if !found {
		return refuse(CodeNotFound, "no driver %s", c.DriverId)
	}
	next := *d
	next.Reason = clip(c.Reason)
	if r := t.move(d, &next, EventReject, ""); r != nil {
		return r
	}
	return &fsmpb.Result{DriverId: d.ID}
}

// move applies event to d, where next is d with the event's other changes. It
// returns nil, or a refusal if the transition is illegal.
func (t *txn) move(d, next *Driver, event, taskID string) *fsmpb.Result {
	state, err := driverLifecycle.Next(d.State, event)
	if err != nil {
		return refuse(CodeIllegal, "driver %s: %v", d.ID, err)
	}
	if next.State = state; state != DriverQueued {
		next.Run.Held, next.Replacing = false, false
	}
	if next.State != d.State {
		next.ChangedMs, next.WaitingMs = t.timeMs, 0
		if next.State == DriverQueued || next.State == DriverRetrying {
			next.WaitingMs = t.clockMs
		}
	}
	ended := next.State.Terminal()
	if ended {
		switch {
		case next.hasRetention():
			next.FinishedClockMs = t.clockMs
			if t.records.kept.Len() >= maxKept {
				_, oldest, _ := t.records.kept.PopMin()
				t.forget(oldest)
			}
		case !next.scheduled() && !t.trimOriginal(next):
			t.trim()
		}
		next.FinishedMs = t.timeMs
		next.FinishSeq = t.scalars.nextFinish
		next.NotBeforeMs, next.DueMs = 0, 0
		t.scalars.nextFinish++
	}
	if d.State != next.State {
		t.updateDriver(d, next, Change{Event: event, TaskID: taskID, Reason: next.Reason})
	} else {
		t.updateSilently(d, next)
	}
	switch {
	case !next.scheduled() && ended:
		t.releaseReplacement(next)
	case !next.scheduled():
	case ended:
		t.runEnded(next)
	case next.Run.Kind != RunRegular && (t.givesWay(d) || t.givesWay(next)):
		// The next run of a backfill may follow, or this one may have to give way.
		if s, found := t.records.schedules.Get(next.Run.Schedule); found && t.set >= commandset.OutcomesSince {
			t.holdBackfill(s)
		}
		t.startRuns(next.Run.Schedule)
	}
	return nil
}

// forgetAtOnce is the maximum number of records that one entry deletes: Apply
// must not block for as long as deleting 100,000 would take.
const forgetAtOnce = 1000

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
