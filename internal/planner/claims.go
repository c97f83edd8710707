package planner

import (
	"cmp"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file builds the claim of a job. Each plan makes all claims anew: beginClaim starts one from what the last plan
// or the log knows, and addToClaim adds the option that a search has found. From then on, that room is gone for later
// jobs. A job that lacks room under a limit claims it there instead (tryClaimLimit), and not on any agent.

// A job that leaves its claimed room free for unusedClaimTimeout lacks something that the planner cannot see, and
// forfeits its claim. It may claim again after claimBackoff or, within a guarantee, where each try could cost others
// their executors, after preemptionBackoff. All three count from when the room became free.
const (
	unusedClaimTimeout = time.Minute
	claimBackoff       = 5 * time.Minute
	preemptionBackoff  = time.Hour
)

// beginClaim resets a job's claim for a stage. It carries over the agents and the timer of unused room from prev, the
// job's previous claim, which may be nil.
func (p *planning) beginClaim(j *job, stage Stage, prev *Claim) {
	*j.Claim = Claim{
		Driver: j.Driver, App: j.App, Queue: j.Queue, numLaunched: j.numLaunched, nomination: j.nomination,
	}
	j.Stage, j.SinceMs = stage, j.waitStartMs
	j.prevRooms = nil
	j.mayPreempt = false
	if prev == nil {
		return
	}
	j.prevRooms = prev.Rooms
	if prev.hasDeficit && prev.numLaunched != j.numLaunched {
		p.dropUsedRooms(j, prev)
	}
	backoff := claimBackoff
	if stage == StageGuaranteed {
		backoff = preemptionBackoff
	}
	// The job may not have had offers before this leader was connected, so an earlier timer counts only if it has expired.
	timerValid := prev.freeSinceMs >= p.ConnectedSince.UnixMilli() || prev.problem == problemUnused
	if timerValid && j.requesting && prev.Stage == stage && prev.numLaunched == j.numLaunched && p.since(prev.freeSinceMs) < backoff {
		j.freeSinceMs = prev.freeSinceMs
	}
	notLongFree := j.freeSinceMs == 0 || p.since(j.freeSinceMs) < OfferTTL
	if last := p.previousClaim(j); last != nil && last.Satisfied && j.queued == nil && notLongFree {
		// Nobody need have asked for offers while the job's driver started. So the room for its executor still counts
		// as free, although no offer has confirmed that lately.
		if led := p.ledgerOf(last.Rooms[len(last.Rooms)-1].Agent); led != nil {
			led.fresh = true
		}
	}
}

// hasForfeitedClaim reports whether a job has lost its claim because it has left the room unused for
// unusedClaimTimeout.
func (p *planning) hasForfeitedClaim(j *job) bool {
	return j.freeSinceMs != 0 && p.since(j.freeSinceMs) >= unusedClaimTimeout
}

// addToClaim adds an option to a job's claim, on the agents, under the Mesos quotas and under the job's limits. The
// first option is that of the job's next launch, and decides whether the claim is Satisfied.
func (p *planning) addToClaim(j *job, o *option) {
	p.apply(o)
	if len(j.placements) == 0 {
		j.Satisfied = len(o.reclaimed) == 0 && (&search{planning: p}).fitsAll(o.placements)
		j.freeSinceMs = cmp.Or(j.freeSinceMs, p.nowMs)
		if !j.Satisfied || !j.requesting {
			j.freeSinceMs = 0
		}
	}
	var needs fsm.Usage
	for i := range o.placements {
		pl := &o.placements[i]
		if pl.elastic && (j.Stage == StageGuaranteed || p.firmLimit != nil || p.shares != nil) {
			p.growElastic(j, pl)
		}
		r := pl.toRoom()
		j.dedicated = j.dedicated || pl.dedicated
		if p.firmLimit != nil && len(j.placements) == 0 && !r.Driver && !pl.dedicated && j.Stage != StageGrowing {
			p.firstExecutorMax[j.key()] = r.Size
		}
		j.Rooms = append(j.Rooms, r)
		needs = needs.Plus(usageOf(pl.launch))
		j.recordRoom(r)
	}
	p.claimUnder(j, needs, nil)
	if j.placements == nil {
		j.option = *o
	} else {
		j.placements = append(j.placements, o.placements...)
		j.reclaimed = append(j.reclaimed, o.reclaimed...)
	}
	p.reindexAll(o)
}

// toRoom returns the placement in the form in which a Claim keeps it.
func (pl *placement) toRoom() Room {
	r := Room{Size: pl.Size, Role: pl.Role, Driver: pl.driver}
	if pl.agent != nil {
		r.Agent = pl.agent.agent.ID
	}
	return r
}

// recordRoom records that a job has claimed r. It also counts r toward the application's size, if that is tracked.
func (j *job) recordRoom(r Room) {
	j.dropPreviousRoom(r)
	if j.numOnAgent != nil {
		j.size = j.size.Plus(r.Size)
		j.numOnAgent[r.Agent]++
	}
}

// dropPreviousRoom removes the room that matches r from prevRooms, so that the job's next launch tries the next agent of its
// previous claim.
func (j *job) dropPreviousRoom(r Room) {
	switch i := slices.IndexFunc(j.prevRooms, func(old Room) bool { return old.Agent == r.Agent && old.Driver == r.Driver }); {
	case i == 0:
		j.prevRooms = j.prevRooms[1:]
	case i > 0:
		j.prevRooms = slices.Concat(j.prevRooms[:i], j.prevRooms[i+1:])
	}
}

// growElastic enlarges the assigned placement of an elastic executor, which will take all free cores of its agent. It
// adds one core at a time, as long as the agent, the quotas, the limits, the application's settings and the guarantee
// allow.
func (p *planning) growElastic(j *job, pl *placement) {
	oneCore := placement{launch: launch{Need: Need{Size: room.Size{MilliCores: 1000}, OfferScope: pl.OfferScope}}, ledgers: pl.ledgers}
	s := search{planning: p, level: reclaimTerminating}
	for pl.agent != nil {
		wider := launch{Need: Need{Size: pl.Plus(oneCore.Size)}}
		if p.exceededLimit(j, wider.Usage()) != nil || !j.settings.allows(j.size.Plus(wider.Size)) ||
			(j.Stage == StageGuaranteed && !p.isWithinGuarantee(j, wider.Usage())) {
			return
		}
		oneCore.assign()
		if !s.fits(&oneCore) {
			oneCore.unassign()
			return
		}
		pl.Size = wider.Size
	}
}

// tryClaimLimit lets a job claim the room that it lacks under the limit exceeded, and reports whether it did. The job
// claims nothing unless it can expect room both under its limits and on the agents. It also keeps its room under
// narrower limits, which would fill up in the meantime.
func (p *planning) tryClaimLimit(j *job, exceeded *limit) bool {
	j.freeSinceMs = 0
	if !p.wouldFitLimits(j, j.SinceMs) {
		return false
	}
	// Offers may be old, because a job that a limit holds back gets few. A search that fails proves nothing if some
	// agents are unseen, or if its budget is used up.
	s := search{planning: p, job: j, level: reclaimRecent, ignoreTTL: true}
	if p.Agents.Inventory().NumUnseen == 0 && p.scan.cost <= searchBudget && s.find(p.launchesToPlace(j)) == nil {
		return false
	}
	j.LimitedBy = exceeded.account
	p.claimUnder(j, usageOf(j.next()...), exceeded)
	return true
}

// launchesToPlace returns the launches for which a job needs room on the agents in order to start. It leaves out an
// oversized executor, for which no room could ever be found.
func (p *planning) launchesToPlace(j *job) []launch {
	if len(j.required) == 2 && p.isOversized(j.required[0].Size, &j.required[1]) {
		return j.required[:1]
	}
	return j.next()
}
