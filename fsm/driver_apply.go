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
	d := newDriver(c, DriverQueued, t.timeMs)
	d.ID, d.Seq = id, seq
	d.WaitingMs = t.clockMs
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
	if r := t.fireDriver(d, driverEvent{name: EventKill, reason: c.Reason}); r != nil {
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
	}
	return t.fireDriver(d, driverEvent{name: EventLaunch, taskID: l.TaskId, launch: l})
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
	if r := t.fireDriver(d, driverEvent{name: EventReject, reason: c.Reason}); r != nil {
		return r
	}
	return &fsmpb.Result{DriverId: d.ID}
}
