package planner

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file keeps launches off the agents that are out of service (fsm.AgentExclusion). A pause always holds. An exclusion after
// failures does not hold for a launch that fits no agent in service, or for a driver's last one; see avoidFailedAgents.

// jobRecord is a driver or an application.
type jobRecord interface{ Ref() fsm.JobRef }

// Ref returns the job of a launched driver.
func (d *launchedDriver) Ref() fsm.JobRef {
	return fsm.JobRef{ID: d.job, Team: fsm.Team(d.queue, d.user)}
}

// readExclusions fills planning.exclusions, and asks for a round when the next trial is due.
func (p *planning) readExclusions() {
	p.exclusions = make(map[string]fsm.AgentExclusions)
	var hosts fsm.AgentExclusions
	for _, x := range p.View.AgentExclusions() {
		switch {
		case x.UntilMs == 0 && !x.Paused:
		case x.AgentId != "":
			p.exclusions[x.AgentId] = append(p.exclusions[x.AgentId], x)
		default:
			hosts = append(hosts, x)
		}
		if x.UntilMs > p.nowMs {
			p.replanAt(x.UntilMs)
		}
	}
	if len(hosts) == 0 {
		return
	}
	covering := hosts.Index()
	for _, a := range p.Agents.All {
		if pauses := covering(a.ID, a.Host); len(pauses) > 0 {
			p.exclusions[a.ID] = append(p.exclusions[a.ID], pauses...)
		}
	}
}

// avoidExcludedAgents sets the agents that a launch of a job must not use because they are out of service.
func (p *planning) avoidExcludedAgents(record jobRecord, l *launch) {
	if len(p.exclusions) == 0 {
		return
	}
	job := record.Ref()
	l.barring = func(a *Agent) *fsm.AgentExclusion { return p.exclusions[a.ID].Barring(job, a.ID, a.Host, p.nowMs) }
	if l.driver {
		p.replanAt(p.nowMs + claimReviewInterval.Milliseconds()) // the other agents may go
	}
	if !p.mayFitElsewhere(l, "") {
		p.out.WantsAgents = true
		// Offers don't show the agents that other frameworks have filled.
		d, isQueued := record.(*fsm.Driver)
		l.usesExcluded = !isQueued || !p.awaitsAgentList(d.WaitingSince())
	}
}

// beginTrial does for the rest of the plan what the launch of a job's driver will do in the state: if the agent waits for a
// trial, it is closed to other jobs.
func (p *planning) beginTrial(j *job, a *Agent) {
	for i, x := range p.exclusions[a.ID] {
		if job := j.queued.Ref(); !x.Paused && x.TrialJob == "" && (x.Team == "" || x.Team == job.Team) {
			p.exclusions[a.ID][i] = &fsm.AgentExclusion{AgentId: a.ID, Host: a.Host, Team: x.Team, UntilMs: x.UntilMs, TrialJob: job.ID}
		}
	}
}

// barringExclusion returns an exclusion that keeps a queued job off an agent that could run it, or nil.
func (p *planning) barringExclusion(j *job) *fsm.AgentExclusion {
	inv := p.Agents.Inventory()
	for _, l := range j.required {
		if l.barring == nil {
			continue
		}
		for a := range inv.FeasibleAgents(&l.Need, inv.Schedulable) {
			if l.isBarred(a) {
				return l.barring(a)
			}
		}
	}
	return nil
}

// Bars reports whether exclusions keep a job's executor or task with this need off an agent.
func (s *AgentSnapshot) Bars(exclusions fsm.AgentExclusions, job fsm.JobRef, n *Need, agentID, host string, now time.Time) bool {
	x := exclusions.Barring(job, agentID, host, now.UnixMilli())
	if x == nil || x.Paused {
		return x != nil
	}
	inv := s.Inventory()
	for a := range inv.FeasibleAgents(n, inv.Schedulable) {
		if !a.isWithheld() && exclusions.Barring(job, a.ID, a.Host, now.UnixMilli()) == nil {
			return true
		}
	}
	return inv.NumUnseen > 0
}
