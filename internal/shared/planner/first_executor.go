package planner

import "slices"

// planFirstExecutors lets the running jobs that have no executor claim room for one.
//
// Invariant: a driver keeps the room with which it was launched, unless a guarantee or another framework takes it. So all promises
// are renewed before any job searches. The driver that was launched last can then always finish, which rules out deadlocks.
func (p *planning) planFirstExecutors(running []*job) {
	for _, j := range running {
		if len(j.start) > 0 && !j.hasClaim && j.promised != "" && !p.LendsToPlainDrivers {
			p.keepPromise(j)
		}
	}
	for _, j := range running {
		if len(j.start) > 0 && !j.hasClaim {
			p.planRunning(j)
		}
	}
}

// keepPromise renews a launched driver's claim on its agent, unless the room is known to be gone.
func (p *planning) keepPromise(j *job) {
	p.begin(j, Running, p.before(j))
	if p.leavesRoomUnused(j) || p.lacksUnder(j, usageOf(j.start...)) != nil {
		return
	}
	j.previous = []Room{{Agent: j.promised}}
	s := search{planning: p, job: j}
	at := p.spotOn(j.promised, &j.start[0])
	isFull := func(in *pool) bool { return !s.room(in, at.Audience).Holds(at.Size) }
	if s.previousAgent(&at.launch).agent == nil || slices.ContainsFunc(at.pools, isFull) {
		if p.Settled {
			return
		}
		p.out.WantsAgents = true
	}
	p.adopt(j, &option{spots: []spot{at}})
	p.unlisted = append(p.unlisted, j)
}

// planRunning lets a running job claim room for its first executor.
func (p *planning) planRunning(j *job) {
	p.begin(j, Running, p.before(j))
	p.out.Jobs[j.key()] = j.Claim
	j.promised = ""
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
		if j.Vacant && j.isOwed() && j.launches == 0 {
			j.promised = j.Rooms[0].Agent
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

// OwesExecutors reports whether a launched driver lacks its first executor.
func (p *Plan) OwesExecutors() bool {
	for _, j := range p.planning.lacking {
		if j.Driver != "" {
			return true
		}
	}
	return false
}
