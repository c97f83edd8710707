package fsm

import (
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// This file decides what becomes of a driver whose agent is silent. Mesos then reports its task as TASK_UNREACHABLE, or
// as TASK_UNKNOWN if the masters have lost their registry or have dropped the agent from it. The task may still be running.

// unknownTaskWaitMs is how long a driver waits for its agent after TASK_UNKNOWN, unless it must wait indefinitely; see
// waitsForAgent. It is the time that a new master gives the agents in its registry, by default.
const unknownTaskWaitMs = 10 * 60 * 1000

// AwaitsAgent reports whether the driver stays active although its agent is silent.
func (d *Driver) AwaitsAgent() bool {
	return d.State.Active() && TaskState(d.Current().Last.GetState()).Silent()
}

// waitsForAgent reports whether d goes on although Mesos reports this state for its current attempt a. The leader keeps
// asking about such a task, so the answer may change.
func (t *txn) waitsForAgent(d *Driver, a *Attempt, state TaskState) bool {
	alwaysWait := t.scalars.policy.WaitForUnreachable
	switch {
	case !state.Silent():
		return false
	case t.set >= commandset.SilentAgentsSince && (t.runsOnce(d) || (alwaysWait && d.State != DriverKilling)):
		return true
	case state == fsmpb.TaskUnreachable:
		return alwaysWait
	case t.set < commandset.UnknownTasksSince:
		return false
	}
	mayHaveSuccessor := d.Exclusive || d.NamedRun != nil || d.scheduled()
	mayWait := d.State != DriverKilling || (alwaysWait && mayHaveSuccessor)
	return mayWait && (a.UnknownClockMs == 0 || t.clockMs-a.UnknownClockMs < unknownTaskWaitMs)
}

// runsOnce reports whether d has asked that nothing take its place while its task may be running. A supervised
// replacement is a service, such as a stream. It moves to another agent, but its next version waits for it.
func (t *txn) runsOnce(d *Driver) bool {
	if d.scheduled() {
		s, found := t.records.schedules.Get(d.Run.Schedule)
		return found && s.Overlap != schedule.OverlapAllow
	}
	return d.NamedRun != nil || (d.Exclusive && (!d.Supervise || d.State == DriverKilling))
}

// followEarlierTask handles a launch that Mesos has rejected because a task from before a restore has its id, and is
// unreachable. If next, a modifiable copy of a driver, waits for silent agents, that task becomes its attempt, and st
// becomes TASK_UNREACHABLE. It returns the attempt to use in place of a, the current one.
//
// The task's agent is unknown until it returns. The attempt must not name the agent of the rejected launch, because Mesos
// would answer a reconciliation with TASK_GONE.
func (t *txn) followEarlierTask(next *Driver, a *Attempt, st *Status) *Attempt {
	switch {
	case reusesUnreachableID(st) && t.waitsForAgent(next, a, fsmpb.TaskUnreachable):
		st.State, st.AgentId = int32(fsmpb.TaskUnreachable), ""
		return t.adoptedAttempt(next, a.Number, st)
	case a.Restored && a.AgentID == "" && TaskState(st.State).Alive():
		next.Unconfirmed = true // the master lists the task again
		return t.adoptedAttempt(next, a.Number, st)
	}
	return a
}

// giveUp ends d as KILLED without waiting for its silent agent. If the agent returns with the task, recordStatus has it killed.
func (t *txn) giveUp(d *Driver, c *fsmpb.KillDriver) *fsmpb.Result {
	if !d.AwaitsAgent() {
		return refuse(CodeConflict, "%s is not waiting for a silent agent, so there is nothing to give up; an ordinary kill ends it", d.ID)
	}
	if r := t.fireDriver(d, driverEvent{name: EventKill, reason: c.Reason}); r != nil {
		return r
	}
	killing, _ := t.records.driver(d.ID)
	next, a := *killing, *killing.Current()
	a.EndedMs, a.UnknownClockMs = t.timeMs, 0
	next.Attempts = killing.withAttempt(len(killing.Attempts)-1, &a)
	next.Reason = clip(killing.Reason + "; given up while its agent was silent")
	t.recordEvent(&ClusterEvent{What: fsmpb.JournalDriverKilled, Subject: d.ID, User: c.User})
	if r := t.fireDriverWith(killing, &next, driverEvent{name: EventLost, taskID: a.TaskID}); r != nil {
		return r
	}
	return &fsmpb.Result{DriverId: d.ID, Message: "Gave up the driver; if its agent returns, its task is killed"}
}
