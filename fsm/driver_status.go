package fsm

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file records what the leader learns about the tasks of drivers: Mesos' status updates, and the causes of
// failures.

// applyRecordStatuses records a batch of status updates in order. Each has a result at the same index.
func applyRecordStatuses(t *txn, c *fsmpb.RecordStatuses) *fsmpb.Result {
	r := ok()
	for _, st := range c.Statuses {
		r.Statuses = append(r.Statuses, t.recordStatus(st))
	}
	return r
}

// recordStatus records one status update. Apart from an adoption after a restore, only a status of an active driver's
// current attempt changes the driver's state. A status of an earlier attempt is only recorded with that attempt, and the
// result tells the leader to kill the task if it is alive, because a driver must not run twice.
//
// Mesos resends an update until it is acknowledged, and reconciliation repeats states, so recordStatus must tolerate
// duplicates and updates that arrive late.
func (t *txn) recordStatus(st *Status) *fsmpb.StatusResult {
	state := TaskState(st.State)
	if !state.Known() || len(st.TaskId)+len(st.AgentId)+len(st.ExecutorId)+len(st.Uuid) > maxText {
		return &fsmpb.StatusResult{Code: uint32(CodeMalformed)}
	}
	st.Message = clip(st.Message)
	d, found := t.records.driver(DriverOfTask(st.TaskId))
	if !found {
		return &fsmpb.StatusResult{Code: uint32(CodeUnknownTask), Kill: t.scalars.framework.Restored && state.Alive()}
	}
	i, a := d.Attempt(st.TaskId)
	// After a restore, an unknown task may be a later attempt. Once that is adopted, it is the current attempt, so the
	// recursion ends.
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
	if a.Last != nil && TaskState(a.Last.State).Final() && !state.Final() {
		// A late update from before the attempt ended needs no kill. But a launch that Mesos has rejected sends no
		// updates, so in that case the update is from another task with the same id, which was launched after the
		// restored backup was made.
		otherTask := TaskState(a.Last.State) == fsmpb.TaskError && t.set >= commandset.RejectedLaunchSince
		return &fsmpb.StatusResult{Code: uint32(CodeStale), Kill: otherTask && state.Alive(), DriverId: d.ID}
	}
	next := *d
	if current && t.set >= commandset.SilentAgentsSince {
		a = t.followEarlierTask(&next, a, st)
		state = TaskState(st.State)
	}
	next.Attempts = d.withAttempt(i, t.attemptAfter(a, st, current && t.waitsForAgent(d, a, state)))
	if !current {
		t.updateSilently(d, &next)
		return &fsmpb.StatusResult{Code: uint32(CodeStale), Kill: state.Alive(), DriverId: d.ID}
	}
	if state.Alive() || state.Final() {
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

// attemptAfter returns a copy of a with st as its latest status, and with its start or end time set if st is the first
// to show it. waits says that the attempt goes on although Mesos has lost sight of its task.
func (t *txn) attemptAfter(a *Attempt, st *Status, waits bool) *Attempt {
	t.interner.internStatus(a, st)
	next := *a
	next.Last = st
	state := TaskState(st.State)
	if state.Alive() && state != fsmpb.TaskStaging && next.StartedMs == 0 {
		next.StartedMs, next.StartedClockMs = t.timeMs, t.clockMs
	}
	if !state.Alive() && next.EndedMs == 0 && !waits {
		next.EndedMs = t.timeMs
	}
	next.UnknownClockMs = 0
	if waits && state == fsmpb.TaskUnknown {
		next.UnknownClockMs = cmp.Or(a.UnknownClockMs, t.clockMs)
	}
	return &next
}

// Failure is the reason why an attempt failed, taken from its output. It must not be modified.
type Failure = fsmpb.Failure

// EventExplained is the event for when the reason for a driver's latest failure becomes known. The
// driver's state does not change.
const EventExplained = "explained"

const (
	// maxFailureText bounds each text of a failure, in bytes.
	maxFailureText = 2 << 10
	// keptFailures is how many of a driver's attempts keep Failure.Stderr. Without a limit, a driver that
	// fails all day would fill memory with copies of the same stack trace.
	keptFailures = 3
)

// applyRecordFailure records why an attempt failed. It is a separate command, because the end of an attempt
// must be recorded even if its stderr can no longer be read.
func applyRecordFailure(t *txn, c *fsmpb.RecordFailure) *fsmpb.Result {
	d, found := t.records.driver(DriverOfTask(c.TaskId))
	if !found {
		return refuse(CodeNotFound, "no driver has the task %s", c.TaskId)
	}
	i, a := d.Attempt(c.TaskId)
	if a == nil || a.EndedMs == 0 || c.Failure == nil {
		return refuse(CodeIllegal, "task %s has not failed", c.TaskId)
	}
	explained := *a
	explained.Failure = &Failure{Reason: fsmpb.Clip(c.Failure.Reason, maxFailureText), Stderr: fsmpb.Clip(c.Failure.Stderr, maxFailureText)}
	next := *d
	next.Attempts = d.withAttempt(i, &explained)
	if t.set >= commandset.FailureReasonsSince {
		forgetStderr(next.Attempts)
	} else {
		forgetFailure(next.Attempts)
	}
	t.updateDriver(d, &next, Change{Event: EventExplained, TaskID: c.TaskId, Reason: explained.Failure.Reason})
	return &fsmpb.Result{DriverId: d.ID}
}

// forgetStderr drops Failure.Stderr from all but the latest keptFailures failures. It modifies the slice, which must
// not be stored yet, but not the attempts that the slice points to.
func forgetStderr(attempts []*Attempt) {
	seen := 0
	for i, a := range slices.Backward(attempts) {
		if a.Failure == nil {
			continue
		}
		seen++
		if seen > keptFailures && a.Failure.Stderr != "" {
			brief := *a
			brief.Failure = &Failure{Reason: a.Failure.Reason}
			attempts[i] = &brief
		}
	}
}

// forgetFailure is what entries before commandset.FailureReasonsSince do instead of forgetStderr. It drops the whole
// Failure of the latest attempt beyond keptFailures, and also modifies the slice.
func forgetFailure(attempts []*Attempt) {
	kept := 0
	for i, a := range slices.Backward(attempts) {
		if a.Failure == nil {
			continue
		}
		kept++
		if kept > keptFailures {
			forgotten := *a
			forgotten.Failure = nil
			attempts[i] = &forgotten
			return
		}
	}
}
