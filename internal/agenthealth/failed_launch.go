package agenthealth

import (
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

// This file has the rules for one driver that has failed on an agent: how often it is launched again if it never started,
// and for how long it waits for another agent.

// MaxRelaunches is how many launches in a row may fail without counting as a failure of the driver. After that many,
// the submission is the likely cause, for example with an image that does not exist.
const MaxRelaunches = 5

// firstPatience is the Patience after one failed launch.
const firstPatience = 15 * time.Minute

// How long a supervised driver waits for another agent: after an early failure, and otherwise, for the offers to arrive.
const (
	earlyRetryPatience = 30 * time.Second
	retryPatience      = 3 * time.Second
)

// EarlyMs is how soon after its start a failure may be the agent's fault.
const EarlyMs = 60_000

// IsFailedLaunch reports whether an attempt is a failed launch: its agent could not start the task, or the task's script gave up
// before Spark.
func IsFailedLaunch(a *fsm.Attempt) bool {
	return taskfault.LaunchFailed(a.Last, a.StartedMs != 0) || (a.Dropped && a.StartedMs != 0)
}

// FailedLaunches returns the failed launches after which a driver has returned to the queue, since it last ran or was
// retried. The latest comes first, and there are at most MaxRelaunches. An attempt that has not ended makes no difference.
func FailedLaunches(d *fsm.Driver) (failed []*fsm.Attempt) {
	for _, a := range slices.Backward(d.Attempts) {
		if a.EndedMs == 0 { // its script may still give up before Spark
			continue
		}
		if (a.StartedMs != 0 && !a.Dropped) || len(failed) == MaxRelaunches || (!a.Dropped && a != d.Current()) {
			break
		}
		if a.Dropped && IsFailedLaunch(a) {
			failed = append(failed, a)
		} else if d.State == fsm.DriverRetrying {
			break
		}
	}
	return failed
}

// Patience returns how long a driver waits for another agent after n failed launches, which must be at least one. The
// other agents may never have room, and the failure may have been temporary, so the driver then tries the same agent
// again. The wait grows fast, so that a long queue does not use up its launches on a broken agent.
func Patience(n int) time.Duration { return firstPatience << (2 * (n - 1)) }

// Avoided returns the IDs of the agents that a waiting driver should not return to, the latest first, and for how long it
// waits for another. They are those of its FailedLaunches or, for a retry, of its last attempt and the early failures before that.
func Avoided(d *fsm.Driver) (agents []string, patience time.Duration) {
	for _, a := range FailedLaunches(d) {
		agents = append(agents, a.AgentID)
	}
	if len(agents) > 0 {
		return agents, Patience(len(agents))
	}
	if d.State != fsm.DriverRetrying {
		return nil, 0
	}
	patience = retryPatience
	for _, a := range slices.Backward(d.Attempts) {
		agents = append(agents, a.AgentID)
		if len(agents) == MaxRelaunches || (a.StartedMs != 0 && a.EndedMs-a.StartedMs >= EarlyMs) {
			break
		}
		patience = earlyRetryPatience
	}
	return agents, patience
}
