package fsm

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
)

// Failure is the reason why an attempt failed, taken from its output. It must not be modified.
type Failure = fsmpb.Failure

// EventExplained is the event for when the reason for a driver's latest failure becomes known. The
// driver's state does not change.
const EventExplained = "explained"

const (
	// maxFailure bounds each text of a failure, in bytes.
	maxFailure = 2 << 10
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
	explained.Failure = &Failure{Reason: Clip(c.Failure.Reason, maxFailure), Stderr: Clip(c.Failure.Stderr, maxFailure)}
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

// forgetStderr leaves only the reason of all but the latest failures. It modifies attempts, so pass a copy.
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

// forgetFailure drops the oldest failure if there are too many. It modifies attempts, so pass a copy.
func forgetFailure(attempts []*Attempt) {
	kept := 0
	for i, a := range slices.Backward(attempts) {
		if a.Failure == nil {
			continue
		}
		if kept++; kept > keptFailures {
			forgotten := *a
			forgotten.Failure = nil
			attempts[i] = &forgotten
			return
		}
	}
}
