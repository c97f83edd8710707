package planner

import (
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/failedlaunch"
)

// This file keeps a queued driver away from the agents that have failed to start it. Such an agent always has free
// room, so the driver would otherwise use up all its launches there.

const (
	// agentListTimeout is how long a driver waits for the master's list of agents before it concludes that no other agent
	// could run it. Offers don't show the agents that other frameworks have filled.
	agentListTimeout = OfferTTL / 3
	// departureGrace is for how long an agent that has gone away still counts as one that could run a driver. It may only
	// be restarting, or on its way to a new master.
	departureGrace = 10 * time.Minute
)

// avoidance says which agents a launch must not use, by their IDs.
type avoidance struct {
	failed []string        // the driver's own launches have failed there, the latest first
	only   map[string]bool // unless nil, the agents that it may use at most
}

// avoids reports whether a launch must not use an agent.
func (v *avoidance) avoids(a *Agent) bool {
	return slices.Contains(v.failed, a.ID) || (v.only != nil && !v.only[a.ID])
}

// avoidFailedAgents sets the agents that the launches of a queued job must not use. Its first executor avoids them too,
// because the room that is claimed for it would be of no use there.
func (p *planning) avoidFailedAgents(j *job) {
	all := avoidance{failed: agentsOfFailedLaunches(j.queued)}
	waited := p.since(j.waitStartMs)
	if len(all.failed) == 0 || waited >= failedlaunch.Patience(len(all.failed)) {
		return
	}
	if len(all.failed) == failedlaunch.MaxRelaunches { // more agents may be broken than a driver has launches
		if p.provenAgents == nil {
			p.provenAgents = failedlaunch.ProvenAgents(p.View)
		}
		all.only = p.provenAgents
	}
	p.out.WantsAgents = true
	p.replanAt(p.nowMs + claimReviewInterval.Milliseconds()) // the other agents may go, and patience runs out
	awaitsList := p.Master != nil && !p.Now.Before(p.Agents.listedUntil) && waited < agentListTimeout
	if awaitsList {
		p.replanAt(p.nowMs + (agentListTimeout / 10).Milliseconds())
	}
	// A new leader has not seen the departure of the agent that the driver has been waiting for.
	minAvoided := 0
	if j.waitStartMs < p.ConnectedSince.UnixMilli() && p.Now.Sub(p.ConnectedSince) < departureGrace {
		minAvoided = 1
	}
	for i := range j.required {
		l := &j.required[i]
		l.avoidance = all
		barred := "" // a driver cannot use the agent that its executor needs for itself
		if l.driver && len(j.required) > 1 {
			barred = p.Agents.Inventory().agentToAvoid(&l.Need, &j.required[1].Need)
		}
		if !awaitsList && !p.mayFitElsewhere(l, barred) {
			l.only = nil
		}
		// If every suitable agent has failed, they take turns: the earliest failures are forgiven first.
		for !awaitsList && len(l.failed) > minAvoided && !p.mayFitElsewhere(l, barred) {
			l.failed = l.failed[:len(l.failed)-1]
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

// mayFitElsewhere reports whether an agent that a launch does not avoid, and whose ID is not barred, may be able to run
// it one day.
func (p *planning) mayFitElsewhere(l *launch, barred string) bool {
	inv := p.Agents.Inventory()
	for a := range inv.FeasibleAgents(&l.Need, inv.Schedulable) {
		if !l.avoids(a) && !a.isWithheld() && a.ID != barred {
			return true
		}
	}
	return inv.NumUnseen > 0 || slices.ContainsFunc(p.Agents.departures, func(d departure) bool {
		a := d.agent
		fits := !a.Seen || (a.Capacity(l.OfferScope).Contains(l.Size) && l.Constraints.Match(a.Attributes))
		return fits && !l.avoids(a) && p.Now.Sub(d.at) < departureGrace
	})
}

// departure is the last record of an agent that has become inactive or was lost, with the log time of that.
type departure struct {
	agent *Agent
	at    time.Time
}

// recordDeparture notes that an agent goes away, unless it was inactive already, and forgets the departures that no
// longer count. Snapshots share the list, so it is only appended to.
func (t *AgentTracker) recordDeparture(last *Agent) {
	for len(t.departures) > 0 && t.now.Sub(t.departures[0].at) >= departureGrace {
		t.departures = t.departures[1:]
	}
	if !last.inactive {
		t.departures = append(t.departures, departure{last, t.now})
	}
}
