package fsm

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

// The events of a driver, each with the status that usually causes it. eventOf has the exceptions. The leader may also
// rewrite a status before it proposes it, for example that of a drained agent.
const (
	EventLaunch   = "launch"   // the intent to launch an attempt was committed
	EventDropped  = "dropped"  // the attempt ended before the driver's process started, which is no failure
	EventStarted  = "started"  // TASK_STARTING, TASK_RUNNING or TASK_KILLING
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

// driverLifecycle is the driver's state table. Commands fire EventLaunch, EventKill and EventReject. recordStatus fires
// EventAdopt, and for a status of the current attempt, the event that eventOf chooses. abandonActive fires EventRetry
// or EventLost when the framework is reset.
//
// A kill is a state rather than a call to Mesos, so that it survives a change of leader. It takes these steps:
//
//  1. The command. dispatcher.Service.Kill proposes fsmpb.NumberKillDriver. On every node, applyKillDriver fires EventKill,
//     whose action recordReason keeps the reason. A QUEUED or RETRYING driver has no task, so it becomes KILLED at once
//     and goes straight to endDriver.
//  2. The state. A LAUNCHING or RUNNING driver becomes KILLING. announceDriver stores it and emits a Change, which the
//     Feed delivers once the entry has been applied. Nothing in this package calls Mesos.
//  3. The engine (package framework, on the leader). Session.loop reads the Change and passes it to the dispatcher's
//     record.TaskOf, where taskOf translates DriverKilling to framework.TaskKilling. That is the engine's word for a
//     task that must be killed. It is unrelated to this package's fsmpb.TaskKilling, which is Mesos' TASK_KILLING. A new
//     leader has missed the Change, and gets the same translation from record.VisitLiveTasks.
//  4. The call. For a task in that state, pendingCalls.onTaskChange schedules a KILL, and pendingCalls.sendDue sends it
//     with sendKills. A KILL can be lost, so sendDue repeats it with backoff for as long as the driver is KILLING.
//  5. The final status update. Mesos reports the end of the task, usually as TASK_KILLED. Session.commitBatch commits
//     the update as fsmpb.NumberRecordStatuses (see record.StatusCommand), and only then has it acknowledged.
//     applyRecordStatuses passes it to recordStatus, which fires the event from eventOf: EventEnded for TASK_KILLED.
//     The driver becomes KILLED, and endDriver moves it to the history.
//  6. The end of the calls. record.TaskOf translates that last Change to framework.TaskEnded, and
//     pendingCalls.onTaskChange drops the KILL.
//
// However the task of a KILLING driver ends, the driver is never retried: retryable is false for it, and the table has
// no EventRetry from KILLING. (Spark's dispatcher relaunches it if the task ends as TASK_FAILED.) It ends as KILLED, or
// as FINISHED if its task succeeds all the same. While its agent is silent, it may stay KILLING; see waitsForAgent.
var driverLifecycle = lifecycle.MustDeclare("driver", DriverQueued, []lifecycle.Transition[DriverState, string]{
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

// eventOf chooses the event for st, a status of d's current attempt a. It returns "" if the status is only to be
// recorded. The first case that matches wins, and the gated cases leave older entries with the events that they had in
// their release.
func (t *txn) eventOf(d *Driver, a *Attempt, st *Status) string {
	state := TaskState(st.State)
	switch {
	case state == fsmpb.TaskStaging || t.waitsForAgent(d, a, state):
		return ""
	case state.Alive():
		return EventStarted
	case state == fsmpb.TaskFinished:
		return EventFinished
	case state == fsmpb.TaskKilled:
		return t.retryOr(d, a, state, EventEnded)
	// The rejection says nothing about the driver, so treat it as if its own task had become unreachable.
	case t.set >= commandset.RejectedLaunchSince && reusesUnreachableID(st) && !t.scalars.policy.WaitForUnreachable:
		return t.retryOr(d, a, fsmpb.TaskUnreachable, EventLost)
	case state == fsmpb.TaskError:
		return t.retryOr(d, a, state, EventError)
	// The task has failed through the fault of its agent, for example in a reboot.
	case state == fsmpb.TaskFailed && t.set >= commandset.FaultsSince &&
		taskfault.OfCommandSet(t.set, st, a.StartedMs != 0).Fault == taskfault.Infrastructure:
		return t.retryOr(d, a, state, EventLost)
	case state == fsmpb.TaskFailed:
		return t.retryOr(d, a, state, EventFailed)
	// From here on, the state is one of those for which TaskState.Gone is true.
	case t.lacksUser(st, a.StartedMs) && d.Drops >= maxUserDrops:
		return t.retryOr(d, a, fsmpb.TaskFailed, EventFailed)
	case a.StartedMs == 0 && neverStarted(st):
		return EventDropped
	case t.set >= commandset.BootstrapSince && bootstrapFailed(st):
		return EventDropped
	}
	return t.retryOr(d, a, state, EventLost)
}

// driverMachine runs the hooks of driverLifecycle. An event runs its guard, the old state's Leave, its action, and the
// new state's Enter, in this order. If the state stays the same, only the guard and the action run. Every state needs
// an Enter hook that stores the driver, because fireDriverWith does so only if the state stays the same.
//
// The doc comments of the hooks are copied into docs/reference/lifecycles.md.
var driverMachine machine[DriverState, Driver, driverEvent]

// init binds the hooks. They fire events on other drivers, and so refer to driverMachine, which would be an
// initialization cycle in its declaration.
func init() {
	driverMachine = newMachine(driverLifecycle, lifecycle.Hooks[DriverState, string, Driver, driverEvent]{
		State: func(d *Driver) *DriverState { return &d.State },
		Guards: map[string]func(Driver, driverEvent) error{
			EventLaunch: checkLaunch,
			EventAdopt:  checkAdoption,
		},
		Leave: map[DriverState]func(*Driver, driverEvent){
			DriverQueued:   stopWaiting,
			DriverRetrying: stopWaiting,
		},
		Actions: map[string]func(*Driver, driverEvent){
			EventLaunch:  beginAttempt,
			EventAdopt:   adoptAttempt,
			EventStarted: resetDrops,
			EventDropped: recordDrop,
			EventRetry:   backOff,
			EventKill:    recordReason,
			EventReject:  recordReason,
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

// driverEvent is an event with its details, and the argument of every hook. Records are immutable, so hooks modify a
// copy of the driver, and must not touch it again once an Enter hook has stored it.
type driverEvent struct {
	name   string        // such as EventKill
	taskID string        // the task of the attempt that the event concerns, if any
	reason string        // the reason for a kill or a rejection
	launch *fsmpb.Launch // set for EventLaunch
	status *Status       // if Mesos has reported the event

	t      *txn
	stored *Driver // the record before the event; must not be modified
}

// fireDriver fires an event on d, which must be the currently stored record, and stores the result. It returns nil, or
// the refusal if the table or a guard doesn't allow the event; nothing has changed then. It and fireDriverWith are the
// only ways to change a driver's state.
func (t *txn) fireDriver(d *Driver, e driverEvent) *fsmpb.Result {
	return t.fireDriverWith(d, new(*d), e)
}

// fireDriverWith is like fireDriver, but the hooks work on next, a copy of d in which the caller has already updated
// the attempt.
func (t *txn) fireDriverWith(d, next *Driver, e driverEvent) *fsmpb.Result {
	e.t, e.stored = t, d
	if r := driverMachine.fire(next, e.name, e); r != nil {
		return withRecordName("driver "+d.ID, r)
	}
	if next.State == d.State { // no Enter hook has run, so next is not stored yet
		t.updateSilently(d, next)
	}
	return nil
}

// checkLaunch allows only the next attempt of a driver, and only if the driver is not held back
// and fits the limits of its user and its queue.
func checkLaunch(_ Driver, e driverEvent) error {
	// The leader has planned the launch on an earlier state. The attempt number also makes a repeated intent harmless.
	d, l := e.stored, e.launch
	switch {
	case l.Attempt != d.NextAttempt:
		return veto(CodeConflict, "driver %s is at attempt %d, not %d", d.ID, d.NextAttempt, l.Attempt)
	case d.Run.Held:
		return veto(CodeConflict, "run %s is waiting for its turn", d.ID)
	case d.Run.Uncertain:
		return veto(CodeConflict, "run %s may have happened after the restored backup was made", d.ID)
	case e.t.scalars.hasFirmPause() && e.t.scalars.heldByPause(d):
		return veto(CodeConflict, "driver %s is waiting for the cluster to resume", d.ID)
	case d.Replacing:
		return veto(CodeConflict, "driver %s is waiting for those that it replaces", d.ID)
	case l.TaskId != TaskID(d.ID, l.Attempt):
		return veto(CodeMalformed, "task id %s does not name attempt %d of %s", l.TaskId, l.Attempt, d.ID)
	case len(l.AgentId)+len(l.AgentHost)+len(l.FrameworkId)+len(l.SecretHash)+len(l.FetchHash) > maxText:
		return veto(CodeMalformed, "names in the launch of %s are longer than %d bytes", d.ID, maxText)
	}
	if r := cmp.Or(e.t.records.checkLaunchUser(d, l), e.t.checkLimits(d.Accounts(), d.Usage())); r != nil {
		return ResultError(r)
	}
	return nil
}

// checkAdoption allows only a live task that was launched after the restored backup was made.
func checkAdoption(d Driver, e driverEvent) error {
	n, isAttempt := attemptOfTask(d.ID, e.taskID)
	if !e.t.scalars.framework.Restored || !TaskState(e.status.State).Alive() || !isAttempt || n < d.NextAttempt {
		return veto(CodeConflict, "task %s is not a later attempt", e.taskID)
	}
	return nil
}

// attemptOfTask is the inverse of TaskID. taskID must begin with driverID. ok is false if TaskID would not have
// produced taskID, or if the number exceeds maxImportedAttempt.
func attemptOfTask(driverID, taskID string) (number uint32, ok bool) {
	n, err := strconv.ParseUint("0"+strings.TrimPrefix(taskID[len(driverID):], retrySuffix), 10, 32) // "0" for the first attempt
	return uint32(n), err == nil && TaskID(driverID, uint32(n)) == taskID && n <= maxImportedAttempt
}

// stopWaiting clears the start of the wait, and the flags that held the driver back for its schedule or for a driver that it replaces.
func stopWaiting(d *Driver, _ driverEvent) {
	d.WaitingMs = 0
	d.Run.Held, d.Replacing = false, false
}

// beginAttempt records the task and its agent.
func beginAttempt(d *Driver, e driverEvent) {
	t, l := e.t, e.launch
	a := &Attempt{
		Number: l.Attempt, TaskID: l.TaskId, AgentID: l.AgentId, AgentHost: l.AgentHost,
		FrameworkID: l.FrameworkId, LaunchedMs: t.timeMs, SecretHash: l.SecretHash, FetchHash: l.FetchHash, TaskUser: l.TaskUser,
	}
	if t.set >= commandset.SharingSince {
		a.LaunchedClockMs = t.clockMs
	}
	if t.set >= commandset.ExecutorAgentSince {
		a.ExecutorAgentID = clip(l.ExecutorAgentId)
	}
	if a.Number == 0 {
		t.countJob(d)
	}
	t.interner.internAttempt(d, a)
	d.appendAttempt(a)
	t.beginTrial(a.AgentID, d)
}

// adoptAttempt makes the task that Mesos has reported the current attempt.
func adoptAttempt(d *Driver, e driverEvent) {
	t := e.t
	if e.stored.State.Active() {
		before := *d.Current()
		before.EndedMs = t.timeMs
		d.Attempts = d.withAttempt(len(d.Attempts)-1, &before)
	}
	n, _ := attemptOfTask(d.ID, e.taskID)
	d.AttemptsForgotten += n - d.NextAttempt // the attempts in between were launched after the backup, too
	d.Run.Uncertain = false
	d.appendAttempt(t.adoptedAttempt(d, n, e.status))
}

// adoptedAttempt returns attempt n of d for a task that was launched after the restored backup was made, and has the status st.
func (t *txn) adoptedAttempt(d *Driver, n uint32, st *Status) *Attempt {
	a := &Attempt{Number: n, TaskID: st.TaskId, AgentID: st.AgentId, LaunchedMs: t.timeMs}
	a.TaskUser = t.records.taskUserOf(d.Queue) // the status doesn't say, so assume that the queue's user has not changed
	if t.set >= commandset.AdoptedIdentitySince {
		// This is a guess, which is wrong if the task was launched after another restore. applyConfirmLaunches corrects it.
		a.FrameworkID = t.scalars.framework.ID + "-" + st.TaskId
		a.LaunchedClockMs, a.Restored = t.clockMs, true
	}
	return a
}

// resetDrops forgets the launches that never reached an agent.
func resetDrops(d *Driver, _ driverEvent) { d.Drops = 0 }

// Back-off after launches that Mesos dropped, in milliseconds. It doubles each
// time, so that a master that refuses every launch isn't retried in a tight loop.
const (
	dropWaitMs    = 50
	dropWaitMaxMs = 10_000
)

// recordDrop marks the attempt as dropped, and briefly delays the next attempt. That does not count as a retry.
func recordDrop(d *Driver, e driverEvent) {
	const maxDoublings = 10 // keeps the shift from overflowing
	waitMs := int64(dropWaitMs) << min(d.Drops, maxDoublings)
	e.t.delayNextAttempt(d, min(waitMs, dropWaitMaxMs))
	d.Drops++
	a := *d.Current()
	a.Dropped = true
	d.Attempts = d.withAttempt(len(d.Attempts)-1, &a)
}

// backOff counts the failure, and delays the next attempt: by 1 s, and then twice as long each time, up to the policy's limit.
// If the policy says so, a long healthy run resets the count and the delay.
func backOff(d *Driver, e driverEvent) {
	if e.t.ranLongEnough(e.stored.Current()) {
		d.Retries, d.WaitSeconds = 0, 0
	}
	d.Retries++
	wait := max(2*int64(d.WaitSeconds), 1)
	d.WaitSeconds = int32(min(wait, int64(max(e.t.scalars.policy.RetryWaitMaxS, 1))))
	e.t.delayNextAttempt(d, int64(d.WaitSeconds)*1000)
	if e.status != nil { // the attempt's status explains the failure
		d.Reason, d.Drops = "", 0
	}
}

// delayNextAttempt sets the earliest time for the next launch of next, a modifiable copy of a driver, to ms
// milliseconds from now.
func (t *txn) delayNextAttempt(next *Driver, ms int64) {
	next.NotBeforeMs, next.DueMs = t.timeMs+ms, 0
	if t.clockMs > 0 {
		next.DueMs = t.clockMs + ms
	}
}

// recordReason records why the driver must end. A repeated kill keeps the first reason.
func recordReason(d *Driver, e driverEvent) {
	if e.stored.State != DriverKilling {
		d.Reason = clip(e.reason)
	}
}

// explainEnd takes the reason from Mesos' status, unless the driver has one, as it does after a kill.
func explainEnd(d *Driver, e driverEvent) {
	switch {
	case d.Reason != "": // always so if e.status is nil; see abandonActive and giveUp
	case d.Run.Uncertain:
		d.Reason = schedule.UncertainReason
	case e.t.retryable(e.stored, TaskState(e.status.State)) && e.t.retriesExhausted(d, e.stored.Current()):
		d.Reason = fmt.Sprintf("gave up after %d retries: %s", d.Retries, e.status.Message)
	default:
		d.Reason = e.status.Message
	}
}

// startWaiting records when the wait began, and then does the same as announceDriver.
func startWaiting(d *Driver, e driverEvent) {
	d.WaitingMs = e.t.clockMs
	announceDriver(d, e)
}

// announceDriver stores the driver and wakes the leader, which sends KILL to Mesos for as long as a driver is KILLING.
// For a run of a backfill, it also checks again which runs of the schedule may start.
func announceDriver(d *Driver, e driverEvent) {
	t := e.t
	storeDriver(d, e)
	if d.scheduled() && d.Run.Kind != fsmpb.RunRegular && (t.canGiveWay(e.stored) || t.canGiveWay(d)) {
		if s, found := t.records.schedules.Get(d.Run.Schedule); found && t.set >= commandset.OutcomesSince {
			t.holdBackfill(s)
		}
		t.startRuns(d.Run.Schedule)
	}
}

// endDriver moves the driver to the history, which frees its share of the limits.
// The next run of its schedule, or the driver that replaces it, may then start.
func endDriver(d *Driver, e driverEvent) {
	t := e.t
	t.makeRoomInHistory(d)
	if d.hasRetention() || (d.Failed() && t.keepsHistory()) {
		d.FinishedClockMs = t.clockMs
	}
	d.FinishedMs, d.FinishSeq = t.timeMs, t.scalars.nextFinish
	t.scalars.nextFinish++
	d.NotBeforeMs, d.DueMs = 0, 0
	storeDriver(d, e)
	t.notifyDriverEnd(d, e)
	if d.scheduled() {
		t.handleRunEnd(d)
	} else {
		t.releaseReplacement(d)
	}
}

// storeDriver replaces the stored record with d, and emits the change.
func storeDriver(d *Driver, e driverEvent) {
	d.ChangedMs = e.t.timeMs
	e.t.updateDriver(e.stored, d, Change{Event: e.name, TaskID: e.taskID, Reason: d.Reason})
}

// reusesUnreachableID reports whether Mesos has rejected a launch because a task with its id is unreachable. That task was launched
// after the backup from which the state was restored, so nothing is wrong with the driver.
func reusesUnreachableID(st *Status) bool {
	return TaskState(st.State) == fsmpb.TaskError && strings.HasPrefix(st.Message, "Task reuses the ID of an unreachable task")
}

// maxUserDrops is how often a driver returns to the queue before a missing user counts as its failure. Another agent may have the user.
const maxUserDrops = 5

// lacksUser reports whether a task has ended because its agent lacks its Unix user. It is false before
// commandset.TaskUserSince, when that counted like any dropped launch.
func (t *txn) lacksUser(st *Status, startedMs int64) bool {
	return t.set >= commandset.TaskUserSince && taskfault.LacksUser(st, startedMs != 0)
}

// retryOr returns EventRetry if d should be retried after its attempt a has ended in state, and the event otherwise if not.
func (t *txn) retryOr(d *Driver, a *Attempt, state TaskState, otherwise string) string {
	if t.retryable(d, state) && !t.retriesExhausted(d, a) {
		return EventRetry
	}
	return otherwise
}

// retryable reports whether a task of d that ended in state may be retried, if d has retries left. A driver that is
// being killed never is.
func (t *txn) retryable(d *Driver, state TaskState) bool {
	if !d.Supervise || d.State == DriverKilling {
		return false
	}
	if mask := t.scalars.policy.RetryOn; mask != 0 { // a mask with one bit for each TaskState
		return mask&(1<<uint(state)) != 0
	}
	return state == fsmpb.TaskFailed || state.Gone()
}

// retriesExhausted reports whether d has no retry left after the end of its attempt a.
func (t *txn) retriesExhausted(d *Driver, a *Attempt) bool {
	limit := cmp.Or(d.MaxRetries, t.scalars.policy.MaxRetries)
	return limit > 0 && d.Retries >= limit && !t.ranLongEnough(a)
}

// ranLongEnough reports whether an attempt ran for Policy.BackoffResetMs, after which earlier failures no longer count.
// It measures in log time, unless the entry or the attempt predates that.
func (t *txn) ranLongEnough(a *Attempt) bool {
	resetMs := t.scalars.policy.BackoffResetMs
	ranMs := t.timeMs - a.StartedMs
	if t.clockMs > 0 && a.StartedClockMs > 0 {
		ranMs = t.clockMs - a.StartedClockMs
	}
	return resetMs > 0 && a.StartedMs > 0 && ranMs >= resetMs
}
