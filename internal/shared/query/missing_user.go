package query

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
)

// missingUserWindow is for how long MissingUser reports a failed launch.
const missingUserWindow = 15 * time.Minute

// MissingUser returns a warning about the latest launch of a driver or an executor that has recently failed because its
// agent lacks the task's Unix user, or "" if there is none. It examines a bounded number of records. Any reader may
// get the warning, so for a job in a private queue, it only points to that job.
func MissingUser(v *fsm.View, now time.Time) (warning string) {
	latestMs := now.Add(-missingUserWindow).UnixMilli() // only a failure after this time is of interest
	observe := func(job, queue string, st *fsm.Status, host string, startedMs, endedMs int64) {
		if endedMs > latestMs && taskfault.LacksUser(st, startedMs != 0) {
			latestMs = endedMs
			details := ", because " + taskfault.ExplainUser(st, host)
			if v.Quota(queue, "").GetPrivate() {
				details = "; for the cause, see " + job + " in " + fsm.Account{Queue: queue}.String()
			}
			warning = "a launch failed at " + time.UnixMilli(endedMs).UTC().Format("15:04:05 UTC") + details
		}
	}
	for _, index := range []driverSeq{v.Finished, v.Retrying, v.Active, v.Waiting} {
		budget := problemScanBudget
		index(func(d *fsm.Driver) bool {
			for _, a := range d.Attempts {
				observe(d.ID, Queue(d), a.Last, a.AgentHost, a.StartedMs, a.EndedMs)
			}
			budget--
			// Finished drivers come latest first, so stop at the first one that is too old.
			return budget > 0 && (!d.State.Terminal() || d.FinishedMs > latestMs)
		})
	}
	budget := problemScanBudget
	v.Apps(func(a *fsm.App) bool {
		if len(a.Exclusions) == 0 || (a.Stopped && a.StoppedMs < latestMs) { // it has no recent failures
			return true
		}
		v.Executors(a.ID, func(e *fsm.Executor) bool {
			observe(a.ID, a.Owner.GetQueue(), e.Last, e.Host, e.StartedMs, e.EndedMs)
			budget--
			return budget > 0
		})
		return budget > 0
	})
	return Redact(warning)
}
