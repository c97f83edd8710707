package fsm

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file applies the commands that submit, kill, launch and reject drivers, and enforces their time limits. A
// submission creates a QUEUED driver. Every later change of its state is an event of the lifecycle in
// driver_lifecycle.go.

// applySubmitDriver queues a new driver. Submissions that relate to earlier drivers (named runs, replacements and
// resubmissions) branch off to driver_resubmit.go, each behind the gate of its feature.
func applySubmitDriver(t *txn, c *fsmpb.SubmitDriver) *fsmpb.Result {
	if c.NamedRun != nil && t.set < commandset.RunJobsSince { // older members drop the other fields
		c.NamedRun = &fsmpb.NamedRun{Key: c.NamedRun.Key, Generations: c.NamedRun.Generations}
	}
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

// submit accepts and queues a driver. run is zero unless the driver is a run of a schedule.
func (t *txn) submit(c *fsmpb.SubmitDriver, run Run) *fsmpb.Result {
	d, refusal := t.acceptSubmission(c, run)
	if refusal != nil {
		return refusal
	}
	return t.queueDriver(d, c.Repeats)
}

// acceptSubmission checks a submission, and returns either its driver or the refusal. It stores nothing, so the caller
// may still refuse the command, or modify the driver before it calls queueDriver. The order of the checks decides which
// refusal a client gets, and so is part of the log's contract.
func (t *txn) acceptSubmission(c *fsmpb.SubmitDriver, run Run) (*Driver, *fsmpb.Result) {
	if r := t.records.checkAccess(c.Queue, c.User); r != nil {
		return nil, r
	}
	if r := t.admit(groupOf(c)); r != nil {
		return nil, r
	}
	if reason := validateSubmission(c); reason != "" {
		return nil, refuse(CodeMalformed, "%s", reason)
	}
	id, seq := c.DriverId, t.scalars.nextSeq
	if id == "" {
		id, seq = t.newDriverID(c.IdPrefix)
	} else if _, taken := t.records.driver(id); taken {
		return nil, refuse(CodeConflict, "driver %s exists already", id)
	}
	d := t.newDriver(c, DriverQueued)
	d.ID, d.Seq = id, seq
	d.WaitingMs = t.clockMs
	d.Origin, d.Run, d.TimeLimits = t.origin, run, c.TimeLimits
	if t.set >= commandset.NamedRunsSince {
		d.NamedRun = c.NamedRun
	}
	if d.scheduled() && d.hasRetention() { // the schedule's Keep decides retention
		// Modify a copy, so that the schedule's stored limits cannot change. submissionOf also protects them, by making
		// a deep copy.
		d.TimeLimits = proto.CloneOf(c.TimeLimits)
		d.TimeLimits.KeepMs = 0
	}
	return d, nil
}

// queueDriver stores an accepted driver, and uses up its sequence number. repeats is the id of the driver that d
// resubmits, if any.
func (t *txn) queueDriver(d *Driver, repeats string) *fsmpb.Result {
	if d.NamedRun != nil && repeats == "" {
		t.markRetried(d)
	}
	if t.set >= commandset.ResubmissionsSince {
		t.linkResubmission(d, repeats)
	}
	t.interner.internDriver(d)
	t.scalars.nextSeq = d.Seq + 1
	t.addDriver(d, "submit", "")
	return &fsmpb.Result{DriverId: d.ID}
}

// newDriverID returns an unused id and its sequence number. The id is the prefix followed by the replicated counter, so
// it is unique regardless of the clock and time zone behind the prefix. Numbers taken by imported drivers are skipped
// for good, so that no id is used twice.
func (t *txn) newDriverID(prefix string) (id string, seq uint64) {
	for n := t.scalars.nextSeq; ; n++ {
		number := strconv.FormatUint(n, 10)
		id := prefix + "0000"[min(len(number), 4):] + number // padded to four digits
		if _, taken := t.records.driver(id); !taken {
			return id, n
		}
	}
}

// validateSubmission returns why a submission can't be accepted, or "" if it can.
func validateSubmission(c *fsmpb.SubmitDriver) string {
	switch {
	case c.DriverId != "" && validateDriverID(c.DriverId) != "":
		return validateDriverID(c.DriverId)
	case c.DriverId == "" && validateDriverID(c.IdPrefix+"0") != "":
		return validateDriverID(c.IdPrefix + "0")
	case !finite(c.Priority):
		return "priority is not a finite number"
	case !finite(c.Cores) || c.Cores < 0:
		return "cores is not a finite number from 0 on"
	case !finite(c.ExecutorCores) || c.ExecutorCores < 0 || c.ExecutorMemMib < 0:
		return "the size of its executor is out of range"
	case c.MemMib < 0:
		return "memory is negative"
	case !validTime(c.TimeLimits.GetRunMs()) || !validTime(c.TimeLimits.GetQueueMs()) || !validTime(c.TimeLimits.GetKeepMs()):
		return "a time limit is out of range"
	case !validTime(c.SubmittedMs):
		return "time of submission out of range"
	}
	return ""
}

// validateDriverID returns what is wrong with an id, or "" if it is valid. The id becomes part of task ids and
// sandbox paths, so it must not contain characters that Mesos rejects in a task id.
func validateDriverID(id string) string {
	isForbidden := func(r rune) bool { return r <= ' ' || r == 0x7f || r == '/' || r == '\\' }
	switch {
	case len(id) == 0 || len(id) > maxDriverID:
		return "driver id is empty or too long"
	case id == "." || id == "..":
		return "driver id is a path"
	case strings.ContainsFunc(id, isForbidden):
		return "driver id holds a space, a slash or a control character"
	case strings.Contains(id, retrySuffix):
		return "driver id holds " + retrySuffix + ", which marks the later attempts of another driver"
	}
	return ""
}

// applyKillDriver ends a waiting driver at once, and makes a launched one KILLING. It only records the decision; the
// comment on driverLifecycle follows a kill from here to its end. Other handlers call it too, for example at a time
// limit or for a replacement.
func applyKillDriver(t *txn, c *fsmpb.KillDriver) *fsmpb.Result {
	d, found := t.records.driver(c.DriverId)
	if !found {
		d, found = t.records.outcome(c.DriverId) // needs no gate, because earlier command sets keep no outcomes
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
	if c.GiveUp && t.set >= commandset.SilentAgentsSince {
		return t.giveUp(d, c)
	}
	prevState := d.State
	if r := t.fireDriver(d, driverEvent{name: EventKill, reason: c.Reason}); r != nil {
		return r
	}
	if prevState != DriverKilling {
		t.recordEvent(&ClusterEvent{What: fsmpb.JournalDriverKilled, Subject: d.ID, User: c.User})
	}
	r := &fsmpb.Result{DriverId: d.ID, Code: uint32(CodeKillingRunning), Message: "Killing running driver"}
	switch prevState {
	case DriverQueued:
		r.Code, r.Message = uint32(CodeKilledQueued), "Removed driver while it's still pending"
	case DriverRetrying:
		r.Code, r.Message = uint32(CodeKilledRetrying), "Removed driver while it's being retried"
	}
	return r
}

// applyLaunchDrivers records the leader's intents to launch drivers. The leader must not send a task to Mesos before
// its intent is committed. Each launch succeeds or is refused on its own, and has a result at the same index.
func applyLaunchDrivers(t *txn, c *fsmpb.LaunchDrivers) *fsmpb.Result {
	r := ok()
	for _, l := range c.Launches {
		refused := t.launchDriver(l)
		r.Launches = append(r.Launches, &fsmpb.LaunchResult{Code: refused.GetCode(), Message: refused.GetMessage()})
	}
	return r
}

// launchDriver records one intent, and returns nil or the refusal. The guard checkLaunch makes the checks that concern
// the driver.
func (t *txn) launchDriver(l *fsmpb.Launch) *fsmpb.Result {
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

// applyRejectDriver ends a waiting driver as ERROR, because the leader cannot build its task.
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

// TimeLimits are the time limits of a driver. They must not be changed.
type TimeLimits = fsmpb.TimeLimits

// maxKept limits the number of finished drivers that have their own retention time (trees.kept).
const maxKept = 10_000

// Deadline returns the log time at which the driver reaches a time limit, or 0 if none currently applies. For a driver
// that has ended, that is the end of its retention time.
func (d *Driver) Deadline() int64 {
	var from, limit int64
	switch l := d.TimeLimits; {
	case l == nil || d.Held():
	case d.State == DriverQueued:
		from, limit = d.WaitingMs, l.QueueMs
	case d.State == DriverLaunching && d.Current().StartedClockMs == 0:
		from, limit = d.Current().LaunchedClockMs, launchLimit(l)
	case d.State == DriverLaunching || d.State == DriverRunning:
		from, limit = d.Current().StartedClockMs, l.RunMs
	case d.State.Terminal():
		from, limit = d.FinishedClockMs, l.KeepMs
	}
	if from == 0 || limit == 0 {
		return 0
	}
	return from + limit
}

// launchLimit returns how long an agent may take to fetch a driver's files and start it: the shorter of
// the limits that are set. This time doesn't count as run time.
func launchLimit(l *TimeLimits) int64 {
	if l.RunMs == 0 || l.QueueMs == 0 {
		return cmp.Or(l.RunMs, l.QueueMs)
	}
	return min(l.RunMs, l.QueueMs)
}

// hasRetention reports whether the driver has its own retention time.
func (d *Driver) hasRetention() bool { return d.TimeLimits.GetKeepMs() > 0 }

// expiresBefore orders drivers by their deadline, and then by Seq.
func expiresBefore(a, b *Driver) bool {
	return cmp.Or(cmp.Compare(a.Deadline(), b.Deadline()), cmp.Compare(a.Seq, b.Seq)) < 0
}

// applyExpireDrivers enforces the time limits of the listed drivers. Apply has no timers, so the leader proposes this
// command when deadlines are due. A driver may have changed since, so each deadline is checked again against the
// entry's log time.
func applyExpireDrivers(t *txn, c *fsmpb.ExpireDrivers) *fsmpb.Result {
	for _, id := range c.DriverIds {
		if d, found := t.records.driver(id); found && d.Deadline() != 0 && d.Deadline() <= t.clockMs {
			t.expireDriver(d)
		}
	}
	return ok()
}

// expireDriver kills a driver that has reached its deadline, or deletes it if it has already ended.
func (t *txn) expireDriver(d *Driver) {
	if d.State.Terminal() {
		t.records.kept.remove(d)
		t.deleteDriver(d) // even a failure, because its owner has chosen the time
		return
	}
	reason := "it has run for its maximum time of " + formatDuration(d.TimeLimits.RunMs)
	if d.State == DriverQueued {
		reason = "it has waited for its maximum time of " + formatDuration(d.TimeLimits.QueueMs)
	} else if d.Current().StartedClockMs == 0 {
		reason = "it has not started within its maximum time of " + formatDuration(launchLimit(d.TimeLimits)) +
			"; check that its files and its image can be downloaded"
	}
	if t.set >= commandset.ScheduleRunsSince {
		next := *d
		next.TimedOut = true
		t.updateSilently(d, &next)
	}
	applyKillDriver(t, &fsmpb.KillDriver{DriverId: d.ID, Reason: reason})
}

// IsTimeLimit reports whether the reason of a killed driver is a time limit. Release 0.3.0 has stored no Driver.TimedOut,
// and the nodes of 0.9.0 don't show it to clients.
func IsTimeLimit(reason string) bool {
	return strings.HasPrefix(reason, "it has ") && strings.Contains(reason, " its maximum time of ")
}

func formatDuration(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }

// Expiring visits the drivers that have a deadline, earliest first.
func (v *View) Expiring(visit func(*Driver) bool) { v.records.deadlines.Scan(onlyShown(v, visit)) }
