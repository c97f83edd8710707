package fsm

import (
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/lifecycle"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

// ExecutorState is the state of an executor.
type ExecutorState string

// The states of an executor.
const (
	ExecutorLaunching ExecutorState = "LAUNCHING" // intent committed, no status yet
	ExecutorStarting  ExecutorState = "STARTING"  // Mesos reported TASK_STARTING
	ExecutorRunning   ExecutorState = "RUNNING"   // Mesos reported TASK_RUNNING
	ExecutorDraining  ExecutorState = "DRAINING"  // kill committed; KILL is repeated until a terminal status arrives
	ExecutorFinished  ExecutorState = "FINISHED"  // TASK_FINISHED
	ExecutorFailed    ExecutorState = "FAILED"    // through its own fault, or because Mesos refused it
	ExecutorKilled    ExecutorState = "KILLED"    // killed on request or by Mesos
	ExecutorLost      ExecutorState = "LOST"      // through the fault of its agent, the master or the network
)

// Terminal reports whether the state is final. The executor's number is never reused.
func (s ExecutorState) Terminal() bool {
	switch s {
	case ExecutorFinished, ExecutorFailed, ExecutorKilled, ExecutorLost:
		return true
	}
	return false
}

// The events of an executor. It shares EventDropped, EventFinished, EventFailed,
// EventLost, EventEnded and EventKill with drivers.
const (
	EventStarting = "starting" // TASK_STARTING
	EventRunning  = "running"  // TASK_RUNNING, TASK_KILLING
)

// executorLifecycle is the executor's state table. No state leads back to before the launch: an ended executor is
// replaced by one with a new number, so that two processes never share an id.
//
// A kill takes the same steps as that of a driver (see driverLifecycle), with DRAINING in place of KILLING.
// applyKillExecutors or stopApp fires EventKill, the backend's taskOf translates ExecutorDraining to
// framework.TaskKilling, and the final status update comes back through recordExecutorStatus.
var executorLifecycle = lifecycle.MustDeclare("executor", ExecutorLaunching, []lifecycle.Transition[ExecutorState, string]{
	{From: []ExecutorState{ExecutorLaunching}, On: EventDropped, To: ExecutorLost},
	{From: []ExecutorState{ExecutorDraining}, On: EventDropped, To: ExecutorKilled},
	{From: []ExecutorState{ExecutorLaunching, ExecutorStarting}, On: EventStarting, To: ExecutorStarting},
	{From: []ExecutorState{ExecutorRunning}, On: EventStarting, To: ExecutorRunning},
	{From: []ExecutorState{ExecutorDraining}, On: EventStarting, To: ExecutorDraining},
	{From: []ExecutorState{ExecutorLaunching, ExecutorStarting, ExecutorRunning}, On: EventRunning, To: ExecutorRunning},
	{From: []ExecutorState{ExecutorDraining}, On: EventRunning, To: ExecutorDraining},
	{From: []ExecutorState{ExecutorLaunching, ExecutorStarting, ExecutorRunning, ExecutorDraining}, On: EventFinished, To: ExecutorFinished},
	{From: []ExecutorState{ExecutorLaunching, ExecutorStarting, ExecutorRunning}, On: EventFailed, To: ExecutorFailed},
	{From: []ExecutorState{ExecutorDraining}, On: EventFailed, To: ExecutorKilled},
	{From: []ExecutorState{ExecutorLaunching, ExecutorStarting, ExecutorRunning}, On: EventLost, To: ExecutorLost},
	{From: []ExecutorState{ExecutorDraining}, On: EventLost, To: ExecutorKilled},
	{From: []ExecutorState{ExecutorLaunching, ExecutorStarting, ExecutorRunning, ExecutorDraining}, On: EventEnded, To: ExecutorKilled},
	{From: []ExecutorState{ExecutorLaunching, ExecutorStarting, ExecutorRunning, ExecutorDraining}, On: EventKill, To: ExecutorDraining},
})

// executorEventOf chooses the event for st, a status of the live executor e. It returns "" if the status is only to be
// recorded. The first case that matches wins. From commandset.FaultsSince on, package taskfault tells a failure from a
// loss; older entries go by the task's state alone.
func (t *txn) executorEventOf(e *Executor, st *Status) string {
	switch state := TaskState(st.State); {
	case state == fsmpb.TaskStaging:
		return ""
	case state == fsmpb.TaskStarting:
		return EventStarting
	case state.Alive():
		return EventRunning
	case state == fsmpb.TaskFinished:
		return EventFinished
	case state == fsmpb.TaskKilled:
		return EventEnded
	case t.lacksUser(st, e.StartedMs):
		return EventFailed
	case e.StartedMs == 0 && neverStarted(st):
		return EventDropped
	case e.StartedMs == 0 && e.Uploads && taskfault.MayBeAFailedFetch(st): // a node may have been down
		return EventDropped
	case t.set >= commandset.FaultsSince:
		if taskfault.OfCommandSet(t.set, st, e.StartedMs != 0).Fault != taskfault.Infrastructure {
			return EventFailed
		}
	case state == fsmpb.TaskFailed, state == fsmpb.TaskGone, state == fsmpb.TaskGoneByOperator: // as in Spark
		return EventFailed
	}
	return EventLost
}

// executorMachine runs the hooks of executorLifecycle. It has no guards, because a launch is checked before the record
// exists, and nothing can refuse what Mesos reports. Every state that an event can enter needs an Enter hook that
// stores the executor.
//
// The doc comments of the hooks are copied into docs/reference/lifecycles.md.
var executorMachine = newMachine(executorLifecycle, lifecycle.Hooks[ExecutorState, string, Executor, executorEvent]{
	State: func(x *Executor) *ExecutorState { return &x.State },
	Actions: map[string]func(*Executor, executorEvent){
		EventKill:    recordKillReason,
		EventDropped: markDropped,
	},
	Enter: map[ExecutorState]func(*Executor, executorEvent){
		ExecutorStarting: announceExecutor,
		ExecutorRunning:  announceExecutor,
		ExecutorDraining: announceExecutor,
		ExecutorFinished: endExecutor,
		ExecutorFailed:   endExecutor,
		ExecutorKilled:   endExecutor,
		ExecutorLost:     endExecutor,
	},
})

// executorEvent is an event with its details, and the argument of every hook. Records are immutable, so hooks modify a
// copy of the executor.
type executorEvent struct {
	name   string
	reason string  // the reason for a kill
	status *Status // if Mesos has reported the event
	result []byte  // the task's result that came with status, for the observer

	t      *txn
	stored *Executor // the record before the event; must not be modified
}

// fireExecutor is the only way to change an executor's state. x is the stored record, and next a copy of it, in which
// the caller may have set a new status or reason. fireExecutor stores next and returns nil, or stores nothing and
// returns the refusal.
func (t *txn) fireExecutor(x, next *Executor, e executorEvent) *fsmpb.Result {
	e.t, e.stored = t, x
	r := executorMachine.fire(next, e.name, e)
	if r == nil && next.State == x.State { // no Enter hook has run, so next is not stored yet
		t.indexExecutor(next)
	}
	return r
}

// recordKillReason records why the executor must end. A repeated kill keeps the first reason.
func recordKillReason(x *Executor, e executorEvent) {
	if e.stored.State != ExecutorDraining {
		x.Reason = clip(e.reason)
	}
}

// markDropped records that the executor never started.
func markDropped(x *Executor, _ executorEvent) { x.Dropped = true }

// announceExecutor stores the executor, and tells its application and the leader, which sends KILL for as long as it is DRAINING.
func announceExecutor(x *Executor, e executorEvent) {
	e.t.indexExecutor(x)
	e.t.emitExecutorChange(x, e.name, e.stored.State)
}

// endExecutor records why the executor ended, adds its cost to its application, frees its share of the limits, and announces the end.
// A dropped launch, or an unrequested end, may count as a failure of the agent and delay the next launch.
func endExecutor(x *Executor, e executorEvent) {
	t := e.t
	if x.Reason == "" && e.status != nil {
		x.Reason = executorEndReason(x, e)
	}
	a, _ := t.records.apps.Get(x.AppID)
	app := *a
	x.EndedMs, x.EndSeq = t.timeMs, app.NextEnd
	app.NextEnd++
	t.addCost(&app, x.usage(), x.LaunchedMs)
	t.records.apps.Set(app.ID, &app)
	t.indexExecutor(x)
	t.trimExecutors(x.AppID)
	_ = t.observe(x, e.result) // an end cannot be refused
	t.emitExecutorChange(x, e.name, e.stored.State)
	switch {
	case x.Dropped:
		t.countDrop(x)
	case x.Reason == fsmpb.ReasonUnregistered && t.set >= commandset.AgentExclusionsSince:
		t.countFailure(x)
		t.delayLaunches(x, unregisteredWaitMs, unregisteredWaitMs, coalesceDelays)
	case e.status != nil && e.stored.State != ExecutorDraining && x.PreemptedBy == "":
		t.handleUnrequestedEnd(x)
	}
}

// executorEndReason returns the reason for the end of x, given that e has a status. That is the status's message,
// unless the state knows more about the cause.
func executorEndReason(x *Executor, e executorEvent) string {
	switch st := e.status; {
	case isDrained(st) && x.LeaveReason != "":
		return clip(strings.TrimSuffix(leaveForDrain+": "+st.Message, ": "))
	case x.PreemptedBy != "" && TaskState(st.State) == fsmpb.TaskFinished:
		return e.stored.LeaveReason
	case e.t.set >= commandset.FaultsSince && taskfault.IsHostReboot(st, x.StartedMs != 0):
		return clip("its host rebooted: " + st.Message)
	case e.t.lacksUser(st, x.StartedMs):
		return clip(taskfault.ExplainUser(st, x.Host))
	}
	return e.status.Message
}
