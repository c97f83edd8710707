package planner

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// This file decides about one queued driver.
// It is launched if it fits an offer, its first executor has room too, and its limits allow both. Otherwise, once it has
// waited for Rules.HoldAfter, it may claim the room that it lacks, so that smaller drivers cannot starve it.
//
// Claims keep room empty, so there are few: at most one queued driver claims room on the agents, and at most one under
// each limit that it exceeds. isClaimedAlready has the exception for fair shares.

// claimReviewInterval is how often a round is due for a driver that may claim room, even if nothing changes. Work
// grows too old to wait for as time passes, and offers stop counting after OfferTTL.
const claimReviewInterval = OfferTTL * 2 / 3

// tryQueued launches a queued job if it has room, and otherwise lets it claim that. It returns the outcome, and how the
// walk through the queue goes on.
func (p *planning) tryQueued(j *job) (outcome, WalkAction) {
	p.beginClaim(j, StageQueued, p.previousClaim(j))
	if l, needs := p.exceededLimitForLaunch(j); l != nil {
		return p.waitUnderLimit(j, l, needs)
	}
	driver := j.driverLaunch()
	result := outcomeNoRoom
	if slices.ContainsFunc(p.quotasOf(""), func(led *ledger) bool { return !led.available(OfferScope{}).Contains(driver.Size) }) {
		result = outcomeBlocked // the offers are cut down to the quota
	}
	if p.isOffered(&driver.Need) {
		if o := p.roomToLaunch(j, true /* onOffer */); o != nil {
			p.launch(j, o)
			return outcomeLaunched, WalkContinue
		}
		result = outcomeBlocked
	}
	if p.shares != nil && p.claimInTurn(j) {
		return outcomeBlocked, WalkContinue
	}
	p.claimQueued(j, nil)
	if p.claimContested(j, nil, fsm.Usage{}) {
		return outcomeBlocked, WalkContinue
	}
	return result, WalkContinue
}

// waitUnderLimit is tryQueued for a job whose needs exceed a limit.
func (p *planning) waitUnderLimit(j *job, l *limit, needs fsm.Usage) (outcome, WalkAction) {
	kind := l.isExceededBy(needs)
	if kind == fsm.LimitPause || (kind == fsm.LimitRunning && l == p.limitsOf(j.owner)[0]) {
		return outcomeOverLimit, WalkSkipGroup // no later driver can overtake it there, so it needs no claim
	}
	p.noteUnserved(j, j.required, l)
	p.claimQueued(j, l)
	switch {
	case l == p.firmLimit:
		return outcomeBlocked, WalkContinue
	case p.claimContested(j, l, needs):
		return outcomeOverLimit, WalkContinue
	case l.used.Exceeds(l.quota, usageOf(*j.driverLaunch())) != "": // the driver alone exceeds it, like all of its group
		return outcomeOverLimit, WalkSkipGroup
	}
	return outcomeOverLimit, WalkLookAhead
}

// roomToLaunch returns free room for a driver and its first executor, or nil. With onOffer, the driver must fit an
// offer. A driver may start without room for its executor in two cases: the executor is oversized, or no other job is
// running or claiming room.
func (p *planning) roomToLaunch(j *job, onOffer bool) *option {
	s := search{planning: p, job: j, needsOffer: onOffer}
	driver, executor := j.driverLaunch(), j.executorLaunch()
	switch {
	case executor == nil:
		return s.find(j.required)
	case p.isOversized(driver.Size, executor):
		if p.hasOversized {
			return nil // other frameworks may hide how large the agents are, but only one driver at a time takes that chance
		}
		return s.find([]launch{*driver})
	}
	if o := s.find(j.required); o != nil {
		return o
	}
	if p.numJobs > 0 || slices.ContainsFunc(p.claimants, func(c *job) bool { return len(c.placements) > 0 }) {
		return nil // it is not the only job
	}
	// The only job cannot cause a deadlock, unless its driver takes the place of its own executor.
	s.avoidAgent = p.Agents.Inventory().agentToAvoid(&driver.Need, &executor.Need)
	return s.find([]launch{*driver})
}

// launch makes the plan launch a job's driver in the room of an option. If the job needs an executor, it goes on to
// claim the room for that.
func (p *planning) launch(j *job, o *option) {
	switch executor := j.executorLaunch(); {
	case executor == nil && j.Stage == StageQueued && p.PreviousJobs[j.Driver] == nil:
		p.chargeUnclaimed(j, o)
	case executor != nil && o.executorPlacement() == nil && !p.isOversized(j.driverLaunch().Size, executor):
		o.placements = append(o.placements, placement{launch: *executor}) // it has room at least under the limits
		p.addToClaim(j, o)
	default:
		p.addToClaim(j, o)
	}
	p.accept(j)
}

// chargeUnclaimed charges a driver that needs no executor, and had no claim, directly to its ledgers and limits.
func (p *planning) chargeUnclaimed(j *job, o *option) {
	p.apply(o)
	driver, usage := o.driverPlacement(), usageOf(j.required...)
	for _, led := range driver.ledgers {
		led.launching = led.launching.Plus(driver.Size)
	}
	for _, l := range slices.Backward(p.limitsOf(j.owner)) {
		l.used = l.used.Plus(p.usageUnder(l, j, usage))
	}
	if len(p.limitsOf(j.owner)) > 0 {
		p.out.Unclaimed = append(p.out.Unclaimed, j.queued)
	}
	j.option = *o
	p.shares.charge(j.owner, usage)
	p.version++
}

// accept adds a job's driver to the Accept of the agent on which it is placed, and nominates the agent of its first
// executor. The job's placements must be assigned already. A job of StageQueued becomes one of StageRunning.
func (p *planning) accept(j *job) {
	driver, executor := j.driverPlacement(), j.executorPlacement()
	offer := driver.agent.offer
	offer.Drivers = append(offer.Drivers, j.queued)
	offer.remaining = offer.remaining.Minus(driver.Size)
	offer.ports = append(offer.ports, driver.Ports...)
	p.offers.remaining.Put(offer.pos, offer.remaining)
	p.reindex(driver.agent)
	p.numLaunched++
	p.beginTrial(j, driver.agent.agent)
	if executor != nil {
		p.countJob(p.limitsOf(j.owner))
		j.nomination.agent = executor.toRoom().Agent
	} else if j.executorLaunch() != nil {
		p.hasOversized = true
	}
	offer.ExecutorAgents = append(offer.ExecutorAgents, j.nomination.agent)
	if j.Stage == StageQueued {
		j.Stage, j.SinceMs = StageRunning, p.nowMs
		p.newlyPlaced = append(p.newlyPlaced, j)
	}
	j.Launched = true
	j.freeSinceMs = 0
}

// claimQueued lets a queued job claim the room that it lacks, if it has waited for HoldAfter and no earlier queued job
// claims room in the same place. exceeded is the limit under which it lacks room, or nil for the agents.
func (p *planning) claimQueued(j *job, exceeded *limit) {
	if p.HoldAfter <= 0 || p.isClaimedAlready(j, exceeded) || !p.mayRun(j) {
		return
	}
	if p.since(j.waitStartMs) < p.HoldAfter {
		mayClaimMs := j.waitStartMs + p.HoldAfter.Milliseconds()
		nextReviewMs := p.nowMs + min(p.HoldAfter, claimReviewInterval).Milliseconds()
		p.replanAt(max(mayClaimMs, nextReviewMs))
		return
	}
	p.replanAt(p.nowMs + claimReviewInterval.Milliseconds())
	p.claimBusyRoom(j, exceeded)
}

// isClaimedAlready reports whether another job has claimed room that is not free yet under the limit exceeded or, if that is nil, on the
// agents. With fair shares, only agents that j could use count. Otherwise, a queue that always has the first turn would keep j from
// claiming anything, although the two don't compete.
func (p *planning) isClaimedAlready(j *job, exceeded *limit) bool {
	if exceeded != nil {
		return exceeded.hasQueuedClaim
	}
	return len(p.agentClaimants) == MaxLookAhead || slices.ContainsFunc(p.agentClaimants, func(other *job) bool {
		return p.shares == nil || couldUse(j.next(), other.placements)
	})
}

// couldUse reports whether any of the launches could run on the agent of one of the placements.
func couldUse(launches []launch, placements []placement) bool {
	return slices.ContainsFunc(placements, func(pl placement) bool {
		return pl.agent != nil && slices.ContainsFunc(launches, func(l launch) bool {
			return l.Constraints.Match(pl.agent.agent.Attributes) && l.isFeasibleOn(pl.agent)
		})
	})
}

// claimBusyRoom lets a job claim the room of recent work, and so become the one job that does so in that place. exceeded is as for
// claimQueued.
func (p *planning) claimBusyRoom(j *job, exceeded *limit) {
	wanted := p.launchesToPlace(j)
	switch {
	case len(wanted) < len(j.required) && p.hasOversized: // the job waits for another oversized one to end, not for room
	case p.hasForfeitedClaim(j): // only pass on its timer
		p.out.Jobs[j.key()] = j.Claim
	case exceeded != nil:
		j.byShare = p.overtakesTurn(j, exceeded, nil)
		exceeded.hasQueuedClaim = p.tryClaimLimit(j, exceeded)
	case p.wouldFitLimits(j, j.SinceMs):
		if o := (&search{planning: p, job: j, level: reclaimRecent}).find(wanted); o != nil {
			j.byShare = p.overtakesTurn(j, nil, o.placements)
			p.addToClaim(j, o)
			p.agentClaimants = append(p.agentClaimants, j)
		}
	}
}

// mayRun reports whether a claim could be of any use to a queued job: some agent may be able to run its driver, and
// none of its limits is too small for it.
func (p *planning) mayRun(j *job) bool {
	// While our work runs, an agent may be larger than all its offers so far, so only the constraints rule it out.
	agents, driver := p.Agents.Inventory(), &j.driverLaunch().Need
	idle := p.View.Counts().Active == 0 && len(p.executorless) == 0
	if !agents.mayMatch(driver) || (idle && !agents.mayFit(driver)) {
		return false
	}
	return !slices.ContainsFunc(p.limitsOf(j.owner), func(l *limit) bool { return l.isTooSmall(usageOf(j.required...)) })
}
