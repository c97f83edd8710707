package planner

import "cmp"

// This file plans StageRunning: the jobs that run, but have no executor yet. A driver is launched only if there is also
// room for its first executor, or a burst of drivers could take all room and wait for executors forever. The agent with
// that room is nominated for the executor, and the launch records it in the log, so that the room is kept through a
// failover.

// nomination names the agent on which a launched driver has room for its first executor. The zero value means none.
type nomination struct {
	agent     string
	missingMs int64 // since when that room has been missing, in log time; 0 if it is there
}

// planFirstExecutors lets the running jobs that have no executor claim room for one. It skips those that a guarantee
// has served, and those that wait for their turn.
//
// Invariant: a driver keeps the room with which it was launched, unless a guarantee or another framework takes it. So
// all nominations are renewed before any job searches. The driver that was launched last can then always finish, which
// rules out deadlocks.
func (p *planning) planFirstExecutors(running []*job) {
	// The only claimants so far are those of guarantees.
	guaranteedIn := make(map[*ledger]bool)
	for _, j := range p.claimants {
		for i := range j.placements {
			for _, led := range j.placements[i].ledgers {
				guaranteedIn[led] = true
			}
		}
	}
	for _, j := range running {
		if len(j.required) > 0 && !j.hasClaim && j.nomination.agent != "" {
			p.renewNomination(j, guaranteedIn)
		}
	}
	for _, j := range running {
		if len(j.required) > 0 && !j.hasClaim && !p.startsInTurn(j) {
			p.planRunning(j)
		}
	}
}

// startsInTurn reports whether the first executor of a running job takes its turn by share. Only a job that holds nothing can wait
// for that without causing a deadlock.
func (p *planning) startsInTurn(j *job) bool { return p.View.Policy().FairShares && j.holdsNothing() }

// renewNomination renews a launched driver's claim on its nominated agent, unless the room is known to be gone. The job
// is then left without a claim, and planRunning searches for other room.
//
// The room is gone if the job cannot use the agent any more, or if it is missing in one of guaranteedIn, the ledgers in
// which guarantees claim room. Elsewhere, it must be missing for OfferTTL, because the offer that showed it may have
// been ahead of the log and of the master's list. A leader that does not know its agents yet never takes the room to be
// gone.
func (p *planning) renewNomination(j *job, guaranteedIn map[*ledger]bool) {
	p.beginClaim(j, StageRunning, p.previousClaim(j))
	if p.hasForfeitedClaim(j) || p.exceededLimit(j, usageOf(j.required...)) != nil {
		return
	}
	s, pl := search{planning: p, job: j}, p.placeOn(j.nomination.agent, &j.required[0])
	_, allowed := s.sizeOn(pl.agent, &pl.launch)
	gone := !allowed || pl.agent.pos < 0 || !pl.Constraints.Match(pl.agent.agent.Attributes)
	missing := gone || !pl.isFeasibleOn(pl.agent)
	for _, led := range pl.ledgers {
		if !s.availableIn(led, pl.OfferScope).Contains(pl.Size) {
			missing, gone = true, gone || guaranteedIn[led]
		}
	}
	j.nomination.missingMs = cmp.Or(j.nomination.missingMs, p.nowMs)
	switch {
	case !missing:
		j.nomination.missingMs = 0
		// Only the master's list would show that the agent has been drained since it was last seen.
		p.out.WantsAgents = p.out.WantsAgents || p.Now.Sub(pl.agent.agent.SeenAt) >= OfferTTL/3
	case p.AgentsKnown && (gone || p.since(j.nomination.missingMs) >= OfferTTL):
		return
	default:
		p.out.WantsAgents = true
	}
	p.addToClaim(j, &option{placements: []placement{pl}})
	p.newlyPlaced = append(p.newlyPlaced, j)
}

// planRunning lets a running job claim room for its first executor: free room if there is any, and otherwise that of
// recent work.
func (p *planning) planRunning(j *job) {
	p.beginClaim(j, StageRunning, p.previousClaim(j))
	p.out.Jobs[j.key()] = j.Claim
	j.nomination = nomination{}
	exceeded := p.exceededLimit(j, usageOf(j.required...))
	// Under a firm guarantee, a job normally needs a claim before it may launch its first executor (see addToClaim).
	// The exceptions are an executor that is counted already, and a job that cannot get a claim for the time being.
	if p.firmLimit != nil && exceeded == nil && !j.required[0].dedicated && (p.isExecutorCounted(j) || p.hasForfeitedClaim(j)) {
		p.firstExecutorMax[j.key()] = j.required[0].Size
	}
	if exceeded != nil && exceeded == p.firmLimit {
		j.problem = problemFirm
	}
	switch {
	case p.hasForfeitedClaim(j):
	case p.startsInTurn(j):
		j.byShare = !p.previousClaim(j).keepsPlace()
		if !p.claimExecutor(j, j.required, true /* mayWait */) {
			j.freeSinceMs = 0
		}
		p.newlyPlaced = append(p.newlyPlaced, j)
	case exceeded != nil:
		p.tryClaimLimit(j, exceeded)
	default:
		o := (&search{planning: p, job: j}).find(j.required)
		if o == nil {
			o = (&search{planning: p, job: j, level: reclaimRecent}).find(j.required)
		}
		if o == nil {
			j.freeSinceMs = 0
			p.out.WantsAgents = p.out.WantsAgents || j.awaitsFirstExecutor()
			return
		}
		p.addToClaim(j, o)
		if j.Satisfied && j.awaitsFirstExecutor() && j.numLaunched == 0 {
			j.nomination.agent = j.Rooms[0].Agent
		}
		p.newlyPlaced = append(p.newlyPlaced, j)
	}
}

// HasPendingFirstExecutors reports whether a launched driver lacks its first executor.
func (p *Plan) HasPendingFirstExecutors() bool {
	for _, j := range p.planning.executorless {
		if j.Driver != "" {
			return true
		}
	}
	return false
}
