package planner

import (
	"cmp"
	"slices"
)

// This file has the turns of applications under fair shares (shares.go): those of first executors in client mode, and those of all
// further executors.

// addApps adds the applications that want executors to their backlogs, and finds those that hold a claim. A launched driver that lacks its
// first executor counts only if the room for that is free, and a job with the claim of a guarantee only once that is met.
func (p *planning) addApps(running []*job) {
	s := p.shares
	for _, j := range running {
		if _, guaranteed := p.guarantees[j.queue]; guaranteed && len(j.required) == 0 && !j.hasClaim {
			waitStartMs := j.waitStartMs
			j, _ = p.appJob(j.app) // planGuarantees may have used up a launch in vain
			if j == nil {
				continue
			}
			j.waitStartMs = waitStartMs
		}
		prev := p.previousClaim(j)
		isStarting, isGrowing := !j.hasClaim && p.startsInTurn(j), !j.hasClaim && len(j.required) == 0
		if !isStarting && !isGrowing && (j.Stage != StageRunning || !j.Satisfied || len(j.extra) == 0) {
			continue
		}
		b := p.backlogOf(j.owner)
		j.priority = priorityOf(p.View, j.queue)
		if isStarting {
			b.starting = append(b.starting, j)
			s.numApps++
		} else if isGrowing && !p.beginGrowing(j, prev) {
			b.hasForfeited = true
			continue
		}
		if !j.hasClaim && prev.keepsPlace() {
			j.placeUnder = prev.LimitedBy
			s.holders = append(s.holders, j)
		}
		if len(j.extra) == 0 {
			continue
		}
		if j.app.FineGrained { // the number of its waiting tasks is unknown, so it may double in each plan
			j.extra[0].n = max(j.size.MilliCores/max(j.extra[0].MilliCores, 1), 1)
		}
		b.growing = append(b.growing, j)
		s.numApps++
	}
}

// beginGrowing begins the claim of an application that has an executor, and passes on its timers in case it claims nothing. It reports
// whether the application may claim room.
func (p *planning) beginGrowing(j *job, prev *Claim) bool {
	p.beginClaim(j, StageGrowing, prev)
	j.byShare = !prev.keepsPlace()
	timers, forfeited := *j.Claim, p.hasForfeitedClaim(j)
	if !forfeited {
		timers.freeSinceMs = 0
	}
	if forfeited || p.out.Jobs[j.key()] == nil { // otherwise, it has the timers of a guarantee
		p.out.Jobs[j.key()] = &timers
	}
	return !forfeited
}

// start gives the first starting application of a backlog its turn. Its result is that of takeTurn.
func (p *planning) start(b *backlog) (holderWentFirst bool) {
	j := b.starting[0]
	if !j.hadFirstTurn {
		if p.scheduleHolder(b, j.key(), usageOf(j.required...)) {
			return true
		}
		followsOthers := p.shares.anyLacksAgents()
		p.planRunning(j)
		// Only the first size has been tried, so an application with several may still find room.
		if followsOthers && len(j.app.Totals) <= 1 && !p.hasForfeitedClaim(j) && p.lacksAgents(j, j.required) {
			p.passOver(j)
		}
	}
	b.starting = b.starting[1:]
	p.shares.numApps--
	return false
}

// grow lets the oldest growing application of a backlog claim room for one executor, or else drops it from the backlog. Its result is
// that of takeTurn.
func (p *planning) grow(b *backlog) (holderWentFirst bool) {
	s, j := p.shares, b.growing[0]
	followsOthers := s.anyLacksAgents()
	mayClaim := (s.numBacklogs > 1 || followsOthers) && s.numClaims < maxTurnClaims && !p.out.More && (!b.hasForfeited || !j.hasClaim)
	mayClaim = mayClaim || slices.Contains(s.holders, j)
	lacksRoom := false
	// It tries one size after the other, unless it has yet to find a place for an earlier executor.
	for ; mayClaim && len(j.extra) > 0 && (len(j.placements) > 0 || (!j.hasClaim && len(j.required) == 0)); j.extra = j.extra[1:] {
		next := []launch{j.extra[0].launch}
		if p.scheduleHolder(b, j.key(), usageOf(next...)) {
			return true
		}
		// Room that is not free yet needs a claim only if a later turn could take it.
		mayWait := s.numBacklogs > 1 && p.HoldAfter > 0 && p.since(j.SinceMs) >= p.HoldAfter && b.numTries < MaxLookAhead
		if p.claimExecutor(j, next, mayWait) {
			j.extra.pop()
			return false
		}
		if mayWait {
			b.numTries++
		}
		lacksRoom = lacksRoom || p.lacksAgents(j, next)
	}
	if lacksRoom && followsOthers {
		p.passOver(j)
	}
	b.growing = b.growing[1:]
	s.numApps--
	return false
}

// claimExecutor lets an application claim room for one executor in its turn, and reports whether it did. With mayWait, that room need
// not be free yet. If the application has claimed other room already, that holds only within its owner's fair share.
func (p *planning) claimExecutor(j *job, next []launch, mayWait bool) bool {
	if !j.settings.allows(j.size.Plus(next[0].Size)) {
		return false
	}
	exceeded := p.exceededLimit(j, usageOf(next...))
	if exceeded == nil && j.lacksFree != next[0].Size {
		if o := (&search{planning: p, job: j}).find(next); o != nil {
			p.addToClaim(j, o)
			p.shares.numClaims++
			return true
		}
		j.lacksFree = next[0].Size
	}
	p.noteUnserved(j, next, exceeded)
	hasDeficit := exceeded == nil && p.noteDeficit(j, next[0])
	if j.hasClaim {
		return mayWait && hasDeficit && p.claimDeficit(j, next)
	}
	if !mayWait || p.isClaimedAlready(j, exceeded) {
		return false
	}
	p.claimBusyRoom(j, exceeded)
	return j.hasClaim
}

// anyLacksAgents reports whether a job has lacked room on the agents in its turn.
func (s *shares) anyLacksAgents() bool {
	return slices.ContainsFunc(s.unserved, func(t turn) bool { return t.exceeded == nil })
}

// lacksAgents reports whether an application that has had its turn is without a claim only because the agents are busy.
func (p *planning) lacksAgents(j *job, next []launch) bool {
	return !j.hasClaim && j.settings.allows(j.size.Plus(next[0].Size)) && p.exceededLimit(j, usageOf(next...)) == nil &&
		p.Agents.Inventory().mayFit(&next[0].Need)
}

// passOver makes an application suppress its offers, if it has no claim. Without the master's list, only offers show when there is room
// for the application. It can do without its own while claimants in its scope take theirs.
func (p *planning) passOver(j *job) {
	if j.hasClaim {
		return
	}
	s := p.shares
	p.out.WantsAgents = true
	if p.Now.Before(p.Agents.listedUntil) || (s.numClaims > 0 && j.settings.OfferScope == p.Agents.DriverScope) {
		s.passedOver[j.App] = cmp.Or(p.turnBefore(j.owner, j.priority), "other jobs have earlier turns or claims")
	}
}
