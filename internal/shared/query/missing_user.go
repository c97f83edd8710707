package query

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
)

// missedUserLately is for how long MissingUser reports a launch.
const missedUserLately = 15 * time.Minute

// MissingUser describes the latest launch that has recently failed because its agent lacks the Unix user, or returns "".
func MissingUser(v *fsm.View, now time.Time) (warning string) {
	latestMs := now.Add(-missedUserLately).UnixMilli()
	note := func(st *fsm.Status, host string, startedMs, endedMs int64) {
		if endedMs > latestMs && taskfault.LacksUser(st, startedMs != 0) {
			latestMs = endedMs
			warning = "a launch failed at " + time.UnixMilli(endedMs).UTC().Format("15:04:05 UTC") + ", because " + taskfault.ExplainUser(st, host)
		}
	}
	for _, part := range []drivers{v.Finished, v.Retrying, v.Active, v.Waiting} {
		budget := troubleBudget
		part(func(d *fsm.Driver) bool {
			for _, a := range d.Attempts {
				note(a.Last, a.AgentHost, a.StartedMs, a.EndedMs)
			}
			budget--
			return budget > 0 && (!d.State.Terminal() || d.FinishedMs > latestMs)
		})
	}
	budget := troubleBudget
	v.Apps(func(a *fsm.App) bool {
		if len(a.Exclusions) == 0 || (a.Stopped && a.StoppedMs < latestMs) { // it has no recent failures
			return true
		}
		v.Executors(a.ID, func(e *fsm.Executor) bool {
			note(e.Last, e.Host, e.StartedMs, e.EndedMs)
			budget--
			return budget > 0
		})
		return budget > 0
	})
	return Redact(warning)
}
