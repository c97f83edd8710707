package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

const (
	// A job that leaves its claimed room free for usesWithin lacks something else. It then has no claim until
	// claimsAgainAfter or, if that could cost others their executors, until preemptsAgainAfter.
	usesWithin         = time.Minute
	claimsAgainAfter   = 5 * time.Minute
	preemptsAgainAfter = time.Hour
)

// begin starts a job's claim at a stage, and carries over what still applies of its last one, which may be nil.
func (p *planning) begin(j *job, stage Stage, before *Claim) {
	*j.Claim = Claim{Driver: j.Driver, App: j.App, Queue: j.Queue, launches: j.launches, promise: j.promise}
	j.Stage, j.SinceMs = stage, j.beganMs
	j.previous, j.due = nil, false
	if before == nil {
		return
	}
	j.previous = before.Rooms
	againAfter := claimsAgainAfter
	if stage == StageGuaranteed {
		againAfter = preemptsAgainAfter
	}
	// It may not have had offers before this leader was connected.
	counts := before.freeMs >= p.ConnectedSince.UnixMilli() || before.problem == unused
	if counts && j.asks && before.Stage == stage && before.launches == j.launches && p.since(before.freeMs) < againAfter {
		j.freeMs = before.freeMs
	}
	if last := p.before(j); last != nil && last.Satisfied && j.queued == nil && (j.freeMs == 0 || p.since(j.freeMs) < OfferTTL) {
		// Nobody need have asked for offers while its driver started.
		if in := p.agentByID(last.Rooms[len(last.Rooms)-1].Agent); in != nil {
			in.fresh = true
		}
	}
}

// leavesRoomUnused reports whether a job has lost its claim because it does not use it.
func (p *planning) leavesRoomUnused(j *job) bool {
	return j.freeMs != 0 && p.since(j.freeMs) >= usesWithin
}

// adopt adds an option to a job's claim.
func (p *planning) adopt(j *job, o *option) {
	p.apply(o, 1)
	if len(j.spots) == 0 {
		j.Satisfied = len(o.taken) == 0 && (&search{planning: p}).fitsAll(o.spots)
		j.freeMs = cmp.Or(j.freeMs, p.nowMs)
		if !j.Satisfied || !j.asks {
			j.freeMs = 0
		}
	}
	var needs fsm.Usage
	for i := range o.spots {
		at := &o.spots[i]
		if at.elastic && (j.Stage == StageGuaranteed || p.firm != nil) {
			p.widen(j, at)
		}
		r := at.room()
		if j.apart = j.apart || at.apart; p.firm != nil && len(j.spots) == 0 && !r.Driver && !at.apart {
			p.first[j.key()] = r.Size
		}
		j.Rooms, needs = append(j.Rooms, r), needs.Plus(usageOf(at.launch))
		j.use(r)
	}
	p.claimUnder(j, needs, nil)
	if j.spots == nil {
		j.option = *o
	} else {
		j.spots, j.taken = append(j.spots, o.spots...), append(j.taken, o.taken...)
	}
	p.reindexAll(o)
}

func (s *spot) room() Room {
	r := Room{Size: s.Size, Role: s.Role, Driver: s.driver}
	if s.agent != nil {
		r.Agent = s.agent.agent.ID
	}
	return r
}

// use notes that a job has claimed a room.
func (j *job) use(r Room) {
	switch i := slices.IndexFunc(j.previous, func(old Room) bool { return old.Agent == r.Agent && old.Driver == r.Driver }); {
	case i == 0:
		j.previous = j.previous[1:]
	case i > 0:
		j.previous = slices.Concat(j.previous[:i], j.previous[i+1:])
	}
	if j.app != nil && j.Stage == StageGuaranteed {
		if j.onAgent == nil {
			j.onAgent = make(map[string]int)
		}
		j.size = j.size.Plus(r.Size)
		j.onAgent[r.Agent]++
	}
}

func (p *planning) reindexAll(o *option) {
	for i := range o.spots {
		if in := o.spots[i].agent; in != nil {
			p.reindex(in)
		}
	}
	for _, h := range o.taken {
		for _, in := range h.pools {
			p.reindex(in)
		}
	}
}

// widen gives an executor without a fixed size the cores that it will find on its agent.
func (p *planning) widen(j *job, at *spot) {
	core := spot{launch: launch{Need: Need{Size: room.Size{MilliCores: 1000}, OfferScope: at.OfferScope}}, pools: at.pools}
	s := search{planning: p, reach: leaving}
	for at.agent != nil {
		wider := launch{Need: Need{Size: at.Plus(core.Size)}}
		if p.lacksUnder(j, wider.Usage()) != nil || !j.settings.allows(j.size.Plus(wider.Size)) ||
			j.Stage == StageGuaranteed && !p.isWithinGuarantee(j, wider.Usage()) {
			return
		}
		core.reserve(1)
		if !s.fits(&core) {
			core.reserve(-1)
			return
		}
		at.Size = wider.Size
	}
}

// claimLimit lets a job claim the room that it lacks under a limit, if that room can be expected. The job also keeps
// its room under narrower limits, which would fill up in the meantime.
func (p *planning) claimLimit(j *job, lacks *limit) bool {
	j.freeMs = 0
	if !p.wouldFitUnder(j) {
		return false
	}
	// Offers may be old, because a job that a limit holds back gets few.
	s := search{planning: p, job: j, reach: mayEnd, stale: true}
	if p.Agents.Inventory().NumUnseen == 0 && p.prospects.looked <= searchBudget && s.best(p.onAgentsFor(j)) == nil {
		return false
	}
	j.LimitedBy = lacks.account
	p.claimUnder(j, usageOf(j.start...), lacks)
	return true
}

// onAgentsFor returns the launches for which a job needs room on the agents in order to start.
func (p *planning) onAgentsFor(j *job) []launch {
	if len(j.start) == 2 && p.isOversized(j.start[0].Size, &j.start[1]) {
		return j.start[:1]
	}
	return j.start
}
