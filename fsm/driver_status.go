package fsm

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
)

func applyRecordStatuses(t *txn, c *fsmpb.RecordStatuses) *fsmpb.Result {
	r := ok()
	for _, st := range c.Statuses {
		r.Statuses = append(r.Statuses, t.recordStatus(st))
	}
	return r
}

// recordStatus records a task status. Only the current attempt of an active
// driver changes the driver's state. Any other status is only recorded with its
// attempt, and the caller is told to kill the task if it runs but should not.
func (t *txn) recordStatus(st *Status) *fsmpb.StatusResult {
	state := TaskState(st.State)
	if !state.known() || len(st.TaskId)+len(st.AgentId)+len(st.ExecutorId)+len(st.Uuid) > maxText {
		return &fsmpb.StatusResult{Code: uint32(CodeMalformed)}
	}
	st.Message = clip(st.Message)
	d, found := t.records.driver(DriverOfTask(st.TaskId))
	if !found {
		return &fsmpb.StatusResult{Code: uint32(CodeUnknownTask), Kill: t.scalars.framework.Restored && state.Alive()}
	}
	i, a := d.Attempt(st.TaskId)
	if a == nil && t.fireDriver(d, driverEvent{name: EventAdopt, taskID: st.TaskId, status: st}) == nil {
		return t.recordStatus(st)
	}
	if a == nil {
		return &fsmpb.StatusResult{Code: uint32(CodeStale), Kill: state.Alive(), DriverId: d.ID}
	}
	current := i == len(d.Attempts)-1 && d.State.Active()
	if len(st.Uuid) > 0 && a.Last != nil && bytes.Equal(a.Last.Uuid, st.Uuid) {
		return &fsmpb.StatusResult{Code: uint32(CodeDuplicate), DriverId: d.ID, Kill: !current && state.Alive()}
	}
	if a.Last != nil && TaskState(a.Last.State).final() && !state.final() {
		// A late update from before the attempt ended needs no kill. But a launch that Mesos has rejected sends no updates, so
		// this one is from another task with the same id: one that was launched after the backup from which the state was restored.
		other := TaskState(a.Last.State) == TaskError && t.set >= commandset.RejectedLaunchSince
		return &fsmpb.StatusResult{Code: uint32(CodeStale), Kill: other && state.Alive(), DriverId: d.ID}
	}
	next := *d
	next.Attempts = d.withAttempt(i, t.attemptAfter(a, st, current))
	if !current {
		t.updateSilently(d, &next)
		return &fsmpb.StatusResult{Code: uint32(CodeStale), Kill: state.Alive(), DriverId: d.ID}
	}
	if state.Alive() || state == TaskFinished || state == TaskFailed || state == TaskKilled || state == TaskError {
		next.Run.Uncertain = false // Mesos knows the task
	}
	event := t.eventOf(d, a, st)
	if event == "" {
		t.updateSilently(d, &next)
		return &fsmpb.StatusResult{DriverId: d.ID}
	}
	res := &fsmpb.StatusResult{DriverId: d.ID}
	if r := t.fireDriverWith(d, &next, driverEvent{name: event, taskID: st.TaskId, status: st}); r != nil {
		res.Code = r.Code
	}
	return res
}

// attemptAfter returns the attempt with the status added.
func (t *txn) attemptAfter(a *Attempt, st *Status, current bool) *Attempt {
	t.interner.ofStatus(a, st)
	next := *a
	next.Last = st
	state := TaskState(st.State)
	if state.Alive() && state != TaskStaging && next.StartedMs == 0 {
		next.StartedMs, next.StartedClockMs = t.timeMs, t.clockMs
	}
	if !state.Alive() && next.EndedMs == 0 && (!current || !t.waitsForAgent(state)) {
		next.EndedMs = t.timeMs
	}
	return &next
}

// waitsForAgent reports whether state is TASK_UNREACHABLE and the policy is to wait for the agent.
func (t *txn) waitsForAgent(state TaskState) bool {
	return state == TaskUnreachable && t.scalars.policy.WaitForUnreachable
}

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
