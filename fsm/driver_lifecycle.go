package fsm

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/scheduleoutcome"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
)

// The events of a driver.
const (
	EventLaunch   = "launch"   // the intent to launch an attempt was committed
	EventDropped  = "dropped"  // the attempt never reached an agent, or could not download the Spark plug-in
	EventStarted  = "started"  // a status shows that the attempt is alive
	EventFinished = "finished" // TASK_FINISHED
	EventFailed   = "failed"   // TASK_FAILED, no retry
	EventLost     = "lost"     // TASK_LOST and similar, no retry
	EventError    = "error"    // TASK_ERROR
	EventEnded    = "ended"    // TASK_KILLED
	EventRetry    = "retry"    // failed or lost, to be retried
	EventKill     = "kill"     // a kill was requested
	EventReject   = "reject"   // the dispatcher can't build its task
	EventAdopt    = "adopt"    // Mesos runs a later attempt than the restored archive contains
)

// driverLifecycle is the driver's state table. Kills are remembered: however
// the task of a KILLING driver ends, the driver is never retried (upstream
// relaunches it if the task ends as TASK_FAILED). It ends as KILLED, or as
// FINISHED if its task succeeds all the same. eventOf chooses the event for a status of Mesos.
var driverLifecycle = MustDeclare("driver", DriverQueued, []Transition[DriverState, string]{
	{From: []DriverState{DriverQueued, DriverRetrying}, On: EventLaunch, To: DriverLaunching},
	{From: []DriverState{DriverLaunching, DriverRunning}, On: EventDropped, To: DriverQueued},
	{From: []DriverState{DriverKilling}, On: EventDropped, To: DriverKilled},
	{From: []DriverState{DriverLaunching, DriverRunning}, On: EventStarted, To: DriverRunning},
	{From: []DriverState{DriverKilling}, On: EventStarted, To: DriverKilling},
	{From: []DriverState{DriverLaunching, DriverRunning, DriverKilling}, On: EventFinished, To: DriverFinished},
	{From: []DriverState{DriverLaunching, DriverRunning}, On: EventFailed, To: DriverFailed},
	{From: []DriverState{DriverKilling}, On: EventFailed, To: DriverKilled},
	{From: []DriverState{DriverLaunching, DriverRunning}, On: EventLost, To: DriverLost},
	{From: []DriverState{DriverKilling}, On: EventLost, To: DriverKilled},
	{From: []DriverState{DriverLaunching, DriverRunning}, On: EventError, To: DriverError},
	{From: []DriverState{DriverKilling}, On: EventError, To: DriverKilled},
	{From: []DriverState{DriverLaunching, DriverRunning, DriverKilling}, On: EventEnded, To: DriverKilled},
	{From: []DriverState{DriverLaunching, DriverRunning}, On: EventRetry, To: DriverRetrying},
	{From: []DriverState{DriverQueued, DriverRetrying}, On: EventKill, To: DriverKilled},
	{From: []DriverState{DriverLaunching, DriverRunning, DriverKilling}, On: EventKill, To: DriverKilling},
	{From: []DriverState{DriverQueued, DriverRetrying}, On: EventReject, To: DriverError},
	{From: []DriverState{DriverQueued, DriverRetrying, DriverLaunching, DriverRunning}, On: EventAdopt, To: DriverLaunching},
})

// eventOf maps a status of d's current attempt a to a lifecycle event, or "" if there is none.
func (t *txn) eventOf(d *Driver, a *Attempt, st *Status) string {
	state := TaskState(st.State)
	switch {
	case state == TaskStaging || t.waitsForAgent(state):
		return ""
	case state.Alive():
		return EventStarted
	case state == TaskFinished:
		return EventFinished
	case state == TaskKilled:
		return t.retryOr(d, a, state, EventEnded)
	case t.set >= commandset.RejectedLaunchSince && reusesUnreachableID(st) && !t.waitsForAgent(TaskUnreachable):
		return t.retryOr(d, a, TaskUnreachable, EventLost)
	case state == TaskError:
		return t.retryOr(d, a, state, EventError)
	case state == TaskFailed && t.set >= commandset.FaultsSince &&
		taskfault.OfCommandSet(t.set, st, a.StartedMs != 0).Fault == taskfault.Infrastructure:
		return t.retryOr(d, a, state, EventLost)
	case state == TaskFailed:
		return t.retryOr(d, a, state, EventFailed)
	case t.lacksUser(st, a.StartedMs) && d.Drops >= maxUserDrops:
		return t.retryOr(d, a, TaskFailed, EventFailed)
	case a.StartedMs == 0 && neverStarted(st), t.set >= BootstrapSince && bootstrapFailed(st):
		return EventDropped
	}
	return t.retryOr(d, a, state, EventLost)
}

var driverMachine machine[DriverState, Driver, driverEvent]

// An event runs its guard, the old state's Leave, its action, and the new state's Enter, in this order. If the state stays the same,
// only the guard and the action run. Hooks fire events on other drivers, so Go cannot initialize this in the declaration.
func init() {
	driverMachine = newMachine(driverLifecycle, lifecycle.Hooks[DriverState, string, Driver, driverEvent]{
		State: func(d *Driver) *DriverState { return &d.State },
		Guards: map[string]func(Driver, driverEvent) error{
			EventLaunch: mayLaunch,
			EventAdopt:  mayAdopt,
		},
		Leave: map[DriverState]func(*Driver, driverEvent){
			DriverQueued:   stopWaiting,
			DriverRetrying: stopWaiting,
		},
		Actions: map[string]func(*Driver, driverEvent){
			EventLaunch:  beginAttempt,
			EventAdopt:   adoptAttempt,
			EventStarted: resetDrops,
			EventDropped: noteDrop,
			EventRetry:   backOff,
			EventKill:    noteReason,
			EventReject:  noteReason,
			EventFailed:  explainEnd,
			EventLost:    explainEnd,
			EventError:   explainEnd,
			EventEnded:   explainEnd,
		},
		Enter: map[DriverState]func(*Driver, driverEvent){
			DriverQueued:    startWaiting,
			DriverRetrying:  startWaiting,
			DriverLaunching: announceDriver,
			DriverRunning:   announceDriver,
			DriverKilling:   announceDriver,
			DriverFinished:  endDriver,
			DriverFailed:    endDriver,
			DriverKilled:    endDriver,
			DriverLost:      endDriver,
			DriverError:     endDriver,
		},
	})
}

// driverEvent is an event with its details. Records are immutable, so hooks change a copy, which Enter then stores.
type driverEvent struct {
	name   string
	taskID string
	reason string        // of a kill or a rejection
	launch *fsmpb.Launch // of EventLaunch
	status *Status       // if Mesos has reported the event

	t   *txn
	was *Driver // the stored record
}

// fireDriver is the only way to change a driver's state. It returns nil, or the refusal.
func (t *txn) fireDriver(d *Driver, e driverEvent) *fsmpb.Result {
	return t.fireDriverWith(d, new(*d), e)
}

// fireDriverWith is fireDriver with next, a copy of d that has news about its attempt.
func (t *txn) fireDriverWith(d, next *Driver, e driverEvent) *fsmpb.Result {
	e.t, e.was = t, d
	if r := driverMachine.fire(next, e.name, e); r != nil {
		return about("driver "+d.ID, r)
	}
	if next.State == d.State {
		t.updateSilently(d, next)
	}
	return nil
}

// mayLaunch allows only the next attempt of a driver that nothing holds back, within the limits of its user and its queue.
func mayLaunch(_ Driver, e driverEvent) error {
	d, l := e.was, e.launch
	switch {
	case l.Attempt != d.NextAttempt:
		return veto(CodeConflict, "driver %s is at attempt %d, not %d", d.ID, d.NextAttempt, l.Attempt)
	case d.Run.Held:
		return veto(CodeConflict, "run %s is waiting for its turn", d.ID)
	case d.Run.Uncertain:
		return veto(CodeConflict, "run %s may have happened after the restored backup was made", d.ID)
	case d.Replacing:
		return veto(CodeConflict, "driver %s is waiting for those that it replaces", d.ID)
	case l.TaskId != TaskID(d.ID, l.Attempt):
		return veto(CodeMalformed, "task id %s does not name attempt %d of %s", l.TaskId, l.Attempt, d.ID)
	case len(l.AgentId)+len(l.AgentHost)+len(l.FrameworkId)+len(l.SecretHash)+len(l.FetchHash) > maxText:
		return veto(CodeMalformed, "names in the launch of %s are longer than %d bytes", d.ID, maxText)
	}
	if r := e.t.withinLimits(d.Accounts(), d.Usage()); r != nil {
		return ResultError(r)
	}
	return nil
}

// mayAdopt allows only a live task that was launched after the restored backup was made.
func mayAdopt(d Driver, e driverEvent) error {
	n, valid := attemptOfTask(d.ID, e.taskID)
	if !e.t.scalars.framework.Restored || !TaskState(e.status.State).Alive() || !valid || n < d.NextAttempt {
		return veto(CodeConflict, "task %s is not a later attempt", e.taskID)
	}
	return nil
}

func attemptOfTask(driverID, taskID string) (number uint32, valid bool) {
	n, err := strconv.ParseUint("0"+strings.TrimPrefix(taskID[len(driverID):], retrySuffix), 10, 32)
	return uint32(n), err == nil && TaskID(driverID, uint32(n)) == taskID && n <= maxImportedAttempt
}

// stopWaiting ends the wait, and any hold.
func stopWaiting(d *Driver, _ driverEvent) {
	d.WaitingMs = 0
	d.Run.Held, d.Replacing = false, false
}

// beginAttempt records the task and its agent.
func beginAttempt(d *Driver, e driverEvent) {
	t, l := e.t, e.launch
	a := &Attempt{
		Number: l.Attempt, TaskID: l.TaskId, AgentID: l.AgentId, AgentHost: l.AgentHost,
		FrameworkID: l.FrameworkId, LaunchedMs: t.timeMs, SecretHash: l.SecretHash, FetchHash: l.FetchHash,
	}
	if t.set >= commandset.SharingSince {
		a.LaunchedClockMs = t.clockMs
	}
	if t.set >= commandset.ExecutorAgentSince {
		a.ExecutorAgentID = clip(l.ExecutorAgentId)
	}
	t.interner.ofAttempt(d, a)
	d.begin(a)
}

// adoptAttempt makes the task that Mesos has reported the current attempt.
func adoptAttempt(d *Driver, e driverEvent) {
	t := e.t
	if e.was.State.Active() {
		before := *d.Current()
		before.EndedMs = t.timeMs
		d.Attempts = d.withAttempt(len(d.Attempts)-1, &before)
	}
	n, _ := attemptOfTask(d.ID, e.taskID)
	d.AttemptsForgotten += n - d.NextAttempt
	a := &Attempt{Number: n, TaskID: e.taskID, AgentID: e.status.AgentId, LaunchedMs: t.timeMs}
	if t.set >= commandset.AdoptedIdentitySince {
		a.FrameworkID = t.scalars.framework.ID + "-" + e.taskID // unless it was launched after another restore
		a.LaunchedClockMs, a.Restored = t.clockMs, true
	}
	d.Run.Uncertain = false
	d.begin(a)
}

// resetDrops forgets the launches that never reached an agent.
func resetDrops(d *Driver, _ driverEvent) { d.Drops = 0 }

// Back-off after launches that Mesos dropped, in milliseconds. It doubles each
// time, so that a master that refuses every launch isn't retried in a tight loop.
const (
	dropWaitMs    = 50
	dropWaitMaxMs = 10_000
)

// noteDrop marks the attempt as dropped, and delays any next one a little. That does not count as a retry.
func noteDrop(d *Driver, e driverEvent) {
	e.t.wait(d, min(int64(dropWaitMs)<<min(d.Drops, 10), dropWaitMaxMs))
	d.Drops++
	a := *d.Current()
	a.Dropped = true
	d.Attempts = d.withAttempt(len(d.Attempts)-1, &a)
}

// backOff counts the failure, and delays the next attempt: by 1 s, and then twice as long each time, up to the policy's limit.
// If the policy says so, a long healthy run resets the series.
func backOff(d *Driver, e driverEvent) {
	if e.t.healthy(e.was.Current()) {
		d.Retries, d.WaitSeconds = 0, 0
	}
	d.Retries++
	wait := max(2*int64(d.WaitSeconds), 1)
	d.WaitSeconds = int32(min(wait, int64(max(e.t.scalars.policy.RetryWaitMaxS, 1))))
	e.t.wait(d, int64(d.WaitSeconds)*1000)
	if e.status != nil { // which explains the failure itself
		d.Reason, d.Drops = "", 0
	}
}

// wait delays the driver's next launch by the given number of milliseconds.
func (t *txn) wait(next *Driver, ms int64) {
	next.NotBeforeMs, next.DueMs = t.timeMs+ms, 0
	if t.clockMs > 0 {
		next.DueMs = t.clockMs + ms
	}
}

// noteReason records why the driver must end. A repeated kill keeps the first reason.
func noteReason(d *Driver, e driverEvent) {
	if e.was.State != DriverKilling {
		d.Reason = clip(e.reason)
	}
}

// explainEnd takes the reason from Mesos' status, unless the driver has one, as it does after a kill.
func explainEnd(d *Driver, e driverEvent) {
	switch {
	case d.Reason != "": // always, if there is no status
	case d.Run.Uncertain:
		d.Reason = scheduleoutcome.UncertainReason
	case e.t.retryable(e.was, TaskState(e.status.State)) && e.t.exhausted(d, e.was.Current()):
		d.Reason = fmt.Sprintf("gave up after %d retries: %s", d.Retries, e.status.Message)
	default:
		d.Reason = e.status.Message
	}
}

// startWaiting notes when the wait began, and then does the same as announceDriver.
func startWaiting(d *Driver, e driverEvent) {
	d.WaitingMs = e.t.clockMs
	announceDriver(d, e)
}

// announceDriver stores the driver and wakes the leader, which sends KILL to Mesos for as long as a driver is KILLING.
// In a backfill, the next run may now follow, or this one may have to give way.
func announceDriver(d *Driver, e driverEvent) {
	t := e.t
	storeDriver(d, e)
	if d.scheduled() && d.Run.Kind != RunRegular && (t.givesWay(e.was) || t.givesWay(d)) {
		if s, found := t.records.schedules.Get(d.Run.Schedule); found && t.set >= commandset.OutcomesSince {
			t.holdBackfill(s)
		}
		t.startRuns(d.Run.Schedule)
	}
}

// endDriver moves the driver to the history, which frees its share of the limits. Then its schedule, or its replacement, may go on.
func endDriver(d *Driver, e driverEvent) {
	t := e.t
	t.makeRoomInHistory(d)
	if d.hasRetention() {
		d.FinishedClockMs = t.clockMs
	}
	d.FinishedMs, d.FinishSeq = t.timeMs, t.scalars.nextFinish
	t.scalars.nextFinish++
	d.NotBeforeMs, d.DueMs = 0, 0
	storeDriver(d, e)
	if d.scheduled() {
		t.runEnded(d)
	} else {
		t.releaseReplacement(d)
	}
}

func storeDriver(d *Driver, e driverEvent) {
	d.ChangedMs = e.t.timeMs
	e.t.updateDriver(e.was, d, Change{Event: e.name, TaskID: e.taskID, Reason: d.Reason})
}

// waitsForAgent reports whether state is TASK_UNREACHABLE and the policy is to wait for the agent.
func (t *txn) waitsForAgent(state TaskState) bool {
	return state == TaskUnreachable && t.scalars.policy.WaitForUnreachable
}

// reusesUnreachableID reports whether Mesos has rejected a launch because a task with its id is unreachable. That task was launched
// after the backup from which the state was restored, so nothing is wrong with the driver.
func reusesUnreachableID(st *Status) bool {
	return TaskState(st.State) == TaskError && strings.HasPrefix(st.Message, "Task reuses the ID of an unreachable task")
}

// maxUserDrops is how often a driver returns to the queue before a missing user counts as its failure. Another agent may have the user.
const maxUserDrops = 5

// lacksUser reports whether a task has ended because its agent lacks its Unix user. Earlier sets treat that like any dropped launch.
func (t *txn) lacksUser(st *Status, startedMs int64) bool {
	return t.set >= commandset.TaskUserSince && taskfault.LacksUser(st, startedMs != 0)
}

// retryOr returns EventRetry if the driver should be retried after attempt a
// ended in state, or else the given event.
func (t *txn) retryOr(d *Driver, a *Attempt, state TaskState, otherwise string) string {
	if t.retryable(d, state) && !t.exhausted(d, a) {
		return EventRetry
	}
	return otherwise
}

// retryable reports whether a task that ended in state may be retried.
func (t *txn) retryable(d *Driver, state TaskState) bool {
	if !d.Supervise || d.State == DriverKilling {
		return false
	}
	if on := t.scalars.policy.RetryOn; on != 0 {
		return on&(1<<uint(state)) != 0
	}
	return state == TaskFailed || state.gone()
}

// exhausted reports whether the end of attempt a has used up d's retries.
func (t *txn) exhausted(d *Driver, a *Attempt) bool {
	limit := cmp.Or(d.MaxRetries, t.scalars.policy.MaxRetries)
	return limit > 0 && d.Retries >= limit && !t.healthy(a)
}

// healthy reports whether an attempt ran long enough for earlier failures not to
// count any more.
func (t *txn) healthy(a *Attempt) bool {
	reset := t.scalars.policy.BackoffResetMs
	ran := t.timeMs - a.StartedMs
	if t.clockMs > 0 && a.StartedClockMs > 0 {
		ran = t.clockMs - a.StartedClockMs
	}
	return reset > 0 && a.StartedMs > 0 && ran >= reset
}
