package planner

import (
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/failedlaunch"
)

// This file keeps a queued driver away from the agents that have failed to start it. Such an agent always has free
// room, so the driver would otherwise use up all its launches there.

// agentListTimeout is how long a driver waits for the master's list of agents before it concludes that no other agent
// could run it. Offers don't show the agents that other frameworks have filled.
const agentListTimeout = OfferTTL / 3

// avoidFailedAgents sets the agents that the launches of a queued job must not use. Its first executor avoids them too,
// because the room that is claimed for it would be of no use there.
func (p *planning) avoidFailedAgents(j *job) {
	failed := agentsOfFailedLaunches(j.queued)
	if len(failed) == 0 {
		return
	}
	waited := p.since(j.waitStartMs)
	if patience, limited := failedlaunch.Patience(len(failed)); limited && waited >= patience {
		return
	}
	p.out.WantsAgents = true
	p.replanAt(p.nowMs + claimReviewInterval.Milliseconds()) // the other agents may go, and patience runs out
	awaitsList := p.Master != nil && !p.Now.Before(p.Agents.listedUntil) && waited < agentListTimeout
	for i := range j.required {
		l := &j.required[i]
		l.avoided = failed
		if awaitsList {
			p.replanAt(p.nowMs + (agentListTimeout / 10).Milliseconds())
			continue
		}
		// If every suitable agent has failed, they take turns: the earliest failures are forgiven first.
		for len(l.avoided) > 0 && !p.Agents.Inventory().mayFitOutside(&l.Need, l.avoided) {
			l.avoided = l.avoided[:len(l.avoided)-1]
		}
	}
}

// agentsOfFailedLaunches returns the agent's ID for each launch in failedlaunch.Series.
func agentsOfFailedLaunches(d *fsm.Driver) (ids []string) {
	for _, a := range failedlaunch.Series(d) {
		ids = append(ids, a.AgentID)
	}
	return ids
}

// failedLaunchesKey is equal for drivers that avoid the same agents after the same wait.
func failedLaunchesKey(d *fsm.Driver) string { return strings.Join(agentsOfFailedLaunches(d), "\x00") }

// mayFitOutside is like mayFit, but ignores the agents with these IDs, and those that Mesos withholds.
func (inv *Inventory) mayFitOutside(n *Need, ids []string) bool {
	for a := range inv.FeasibleAgents(n, inv.Schedulable) {
		if !slices.Contains(ids, a.ID) && !a.isWithheld() {
			return true
		}
	}
	return inv.NumUnseen > 0
}

// avoids reports whether a launch must not use an agent.
func (l *launch) avoids(a *Agent) bool { return slices.Contains(l.avoided, a.ID) }
