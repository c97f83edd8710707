package agenthealth

import "github.com/ha-dispatcher/ha-dispatcher/fsm"

// AgentLimit is how many launches in a row must fail on an agent before the agent is taken to be at fault.
const AgentLimit = 3

// maxFinished is how many of the latest finished drivers ProvenAgents examines.
const maxFinished = 2000

// ProvenAgents maps to true the IDs of the agents that are known to work: a driver or a live executor has started there, and
// fewer than AgentLimit launches of drivers have failed since. The result is not nil.
func ProvenAgents(v *fsm.View) map[string]bool {
	lastStartMs := make(map[string]int64)
	var failed []*fsm.Attempt
	observe := func(d *fsm.Driver) bool {
		for _, a := range d.Attempts {
			if IsFailedLaunch(a) {
				failed = append(failed, a)
			} else if a.StartedMs != 0 {
				lastStartMs[a.AgentID] = max(lastStartMs[a.AgentID], a.StartedMs)
			}
		}
		return true
	}
	v.Active(observe)
	v.Waiting(observe)
	v.Retrying(observe)
	budget := maxFinished
	v.Finished(func(d *fsm.Driver) bool {
		budget--
		return observe(d) && budget > 0
	})
	for app := range v.Apps {
		v.Live(app.ID, func(e *fsm.Executor) bool {
			lastStartMs[e.AgentID] = max(lastStartMs[e.AgentID], e.StartedMs)
			return true
		})
	}
	failuresSince := make(map[string]int)
	for _, a := range failed {
		if a.EndedMs >= lastStartMs[a.AgentID] {
			failuresSince[a.AgentID]++
		}
	}
	proven := make(map[string]bool)
	for id, ms := range lastStartMs {
		proven[id] = ms != 0 && failuresSince[id] < AgentLimit
	}
	return proven
}
