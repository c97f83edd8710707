package planner

import (
	"slices"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
)

// This file keeps a queued driver away from the agents on which it has failed. A broken agent always has free room, so the
// driver would otherwise use up all its launches and retries there.

const (
	// agentListTimeout is how long a driver waits for the master's list of agents before it concludes that no other agent
	// could run it. Offers don't show the agents that other frameworks have filled.
	agentListTimeout = OfferTTL / 3
	// departureGrace is for how long an agent that has gone away still counts as one that could run a driver. It may only
	// be restarting, or on its way to a new master.
	departureGrace = 10 * time.Minute
)

// avoidance says which agents a launch must not use.
type avoidance struct {
	failed []string        // the IDs of those on which the driver has failed, the latest first
	only   map[string]bool // unless nil, the IDs of those that it may use at most

	barring      func(*Agent) *fsm.AgentExclusion // nil if all agents are in service; see excluded.go
	usesExcluded bool                             // only pauses hold
}

// avoids reports whether a launch must not use an agent.
func (v *avoidance) avoids(a *Agent) bool {
	return slices.Contains(v.failed, a.ID) || (v.only != nil && !v.only[a.ID]) || v.isBarred(a)
}

// isBarred reports whether a launch must not use an agent because that is out of service.
func (v *avoidance) isBarred(a *Agent) bool {
	if v.barring == nil {
		return false
	}
	x := v.barring(a)
	return x != nil && (x.Paused || !v.usesExcluded)
}

// avoidFailedAgents sets the agents that the launches of a queued job must not use. Its first executor avoids them too,
// because the room that is claimed for it would be of no use there.
func (p *planning) avoidFailedAgents(j *job) {
	failed, patience := agenthealth.Avoided(j.queued)
	if len(failed) == 0 || p.since(j.waitStartMs) >= patience {
		return
	}
	p.replanAt(min(j.waitStartMs+patience.Milliseconds(), p.nowMs+claimReviewInterval.Milliseconds())) // the other agents may go
	var only map[string]bool
	minAvoided := 0
	// A retry is worth no wait for agents that the leader does not know. A driver that has not run yet has few launches left.
	if j.queued.State != fsm.DriverRetrying {
		p.out.WantsAgents = true
		if len(failed) == agenthealth.MaxRelaunches { // more agents may be broken than a driver has launches
			if p.provenAgents == nil {
				p.provenAgents = agenthealth.ProvenAgents(p.View)
			}
			only = p.provenAgents
		}
		switch {
		case p.awaitsAgentList(j.waitStartMs):
			minAvoided = len(failed)
		// A new leader has not seen the departure of the agent that the driver has been waiting for.
		case j.waitStartMs < p.ConnectedSince.UnixMilli() && p.Now.Sub(p.ConnectedSince) < departureGrace:
			minAvoided = 1
		}
	}
	for i := range j.required {
		l := &j.required[i]
		l.failed, l.only = failed, only
		barred := "" // a driver cannot use the agent that its executor needs for itself
		if executor := j.executorLaunch(); l.driver && executor != nil {
			barred = p.Agents.Inventory().agentToAvoid(&l.Need, &executor.Need)
		}
		if minAvoided < len(failed) && !p.mayFitElsewhere(l, barred) {
			l.only = nil
			// The last launch is better spent on an excluded agent than on one where the driver has failed.
			if only != nil && !l.usesExcluded && !p.mayFitElsewhere(l, barred) {
				l.usesExcluded = true
				l.usesExcluded = p.mayFitElsewhere(l, barred)
			}
		}
		// If every suitable agent has failed, they take turns: the earliest failures are forgiven first.
		for len(l.failed) > minAvoided && !p.mayFitElsewhere(l, barred) {
			l.failed = l.failed[:len(l.failed)-1]
		}
	}
}

// awaitsAgentList reports whether a driver that has waited since this time is still to wait for the master's list of agents.
func (p *planning) awaitsAgentList(sinceMs int64) bool {
	awaits := p.Master != nil && !p.Now.Before(p.Agents.listedUntil) && p.since(sinceMs) < agentListTimeout
	if awaits {
		p.replanAt(p.nowMs + (agentListTimeout / 10).Milliseconds())
	}
	return awaits
}

// failedLaunchesKey is equal for queued drivers that avoid the same agents after the same wait.
func failedLaunchesKey(d *fsm.Driver) string {
	failed, _ := agenthealth.Avoided(d)
	return strings.Join(failed, "\x00")
}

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
