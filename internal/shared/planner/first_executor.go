package planner

import "cmp"

// promise is the room that a launched driver has for its first executor. The zero value is none.
type promise struct {
	agent     string
	missingMs int64 // since when that room has not been seen; 0: it is there
}

// planFirstExecutors lets the running jobs that have no executor claim room for one.
//
// Invariant: a driver keeps the room with which it was launched, unless a guarantee or another framework takes it. So all promises
// are renewed before any job searches. The driver that was launched last can then always finish, which rules out deadlocks.
func (p *planning) planFirstExecutors(running []*job) {
	guaranteed := make(map[*pool]bool)
	for _, j := range p.claimants {
		for i := range j.spots {
			for _, in := range j.spots[i].pools {
				guaranteed[in] = true
			}
		}
	}
	for _, j := range running {
		if len(j.start) > 0 && !j.hasClaim && j.promise.agent != "" && !p.LendsToPlainDrivers {
			p.keepPromise(j, guaranteed)
		}
	}
	for _, j := range running {
		if len(j.start) > 0 && !j.hasClaim {
			p.planRunning(j)
		}
	}
}

// keepPromise renews a launched driver's claim on its agent, unless the room is known to be gone. guaranteed has the pools in which
// guarantees claim room. Elsewhere, the room must be missing for a while, because the offer that showed it may have been ahead of the
// log and of the master's list.
func (p *planning) keepPromise(j *job, guaranteed map[*pool]bool) {
	p.begin(j, StageRunning, p.before(j))
	if p.leavesRoomUnused(j) || p.lacksUnder(j, usageOf(j.start...)) != nil {
		return
	}
	s, at := search{planning: p, job: j}, p.spotOn(j.promise.agent, &j.start[0])
	_, allowed := s.sizeOn(at.agent, &at.launch)
	gone := !allowed || at.agent.place < 0 || !at.Constraints.Match(at.agent.agent.Attributes)
	missing := gone || !at.suits(at.agent)
	for _, in := range at.pools {
		if !s.room(in, at.OfferScope).Contains(at.Size) {
			missing, gone = true, gone || guaranteed[in]
		}
	}
	j.promise.missingMs = cmp.Or(j.promise.missingMs, p.nowMs)
	switch {
	case !missing:
		j.promise.missingMs = 0
		p.out.WantsAgents = p.out.WantsAgents || p.Now.Sub(at.agent.agent.SeenAt) >= OfferTTL/3 // no offer says that it has been drained
	case p.AgentsKnown && (gone || p.since(j.promise.missingMs) >= OfferTTL):
		return
	default:
		p.out.WantsAgents = true
	}
	p.adopt(j, &option{spots: []spot{at}})
	p.unlisted = append(p.unlisted, j)
}

// planRunning lets a running job claim room for its first executor.
func (p *planning) planRunning(j *job) {
	p.begin(j, StageRunning, p.before(j))
	p.out.Jobs[j.key()] = j.Claim
	j.promise = promise{}
	lacks := p.lacksUnder(j, usageOf(j.start...))
	if p.firm != nil && lacks == nil && !j.start[0].apart && (p.isCharged(j) || p.leavesRoomUnused(j)) { // others need a claim first
		p.first[j.key()] = j.start[0].Size
	}
	if lacks != nil && lacks == p.firm {
		j.problem = outside
	}
	switch {
	case p.leavesRoomUnused(j):
	case lacks != nil:
		p.claimLimit(j, lacks)
		p.lend(j)
	default:
		o := (&search{planning: p, job: j}).best(j.start)
		if o == nil {
			o = (&search{planning: p, job: j, reach: mayEnd}).best(j.start)
		}
		if o == nil {
			j.freeMs = 0
			p.out.WantsAgents = p.out.WantsAgents || j.isOwed()
			return
		}
		p.adopt(j, o)
		if j.Satisfied && j.isOwed() && j.launches == 0 {
			j.promise.agent = j.Rooms[0].Agent
		}
		p.unlisted = append(p.unlisted, j)
		p.lend(j)
	}
}

// lend lets plain drivers take the room for a job's first executor, if the rules say so.
func (p *planning) lend(j *job) {
	if !p.LendsToPlainDrivers || j.isPlain() || p.HoldAfter > 0 && p.since(j.SinceMs) >= p.HoldAfter {
		return
	}
	executor := j.start[len(j.start)-1]
	for _, l := range j.limits {
		l.lent = l.lent.Plus(executor.Usage())
	}
	if len(j.spots) == len(j.start) {
		for _, in := range j.spots[len(j.spots)-1].pools {
			in.lent = in.lent.Plus(executor.Size)
		}
	}
}

// HasPendingFirstExecutors reports whether a launched driver lacks its first executor.
func (p *Plan) HasPendingFirstExecutors() bool {
	for _, j := range p.planning.lacking {
		if j.Driver != "" {
			return true
		}
	}
	return false
}
