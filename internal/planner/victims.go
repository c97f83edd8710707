package planner

import (
	"cmp"
	"iter"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file chooses the work that must end so that a launch has room. The search reclaims a holding to count on its
// end: that only changes the plan's ledgers. The holding becomes a victim if the search was at a level that preempts,
// and enforcement.findRoom then decides that preemption is due.
//
// Invariant: a driver or the last executor of an application is never a victim. Nor is an executor without which its
// queue would fall below its guarantee, unless a firm guarantee takes it from an ordinary one. Each reclaim updates the
// totals that these rules depend on (tally), so they hold for any set of victims, and not only for each victim alone.

// canReclaim reports whether the search may count on the end of a holding, for a launch in this scope.
func (s *search) canReclaim(h *holding, scope OfferScope) bool {
	if h.reclaimed || h.job == s.job.Name() {
		return false
	}
	sameRole := h.role == scope.Role
	if !sameRole && h.onReservation {
		return false // Mesos would not offer its room to this role
	}
	if s.level == reclaimRecent && s.expectsEnd(s.job, s.job.SinceMs, h) {
		return true
	}
	// The rest is the right of a guarantee. Only a firm one reaches into other roles.
	if s.job.Stage != StageGuaranteed || (!sameRole && !s.job.firm) {
		return false
	}
	preemptible := h.borrower != nil && !h.granted && !h.isLastExecutor()
	switch s.level {
	case reclaimTasks:
		return h.kind == kindTask && s.isBorrowed(h)
	case reclaimBorrowed:
		return preemptible && s.isBorrowed(h)
	case reclaimGuaranteed:
		return preemptible && (s.isBorrowed(h) || !s.guarantees[h.queue].firm)
	case reclaimRecent:
		return (preemptible || h.kind == kindTask) && s.isBorrowed(h)
	}
	return false
}

// expectsEnd reports whether a job that has waited since sinceMs expects a holding to end by itself, because the holding
// is recent. A job that has no room for its first executor cannot end, and a claim on its room would be in that
// executor's way.
func (p *planning) expectsEnd(j *job, sinceMs int64, h *holding) bool {
	if holder := p.executorless[h.job]; h.job == j.Name() || (holder != nil && len(holder.placements) == 0) {
		return false
	}
	return p.since(h.sinceMs) <= maxRecentAge(p.since(sinceMs), p.HoldFor)
}

// isBorrowed reports whether a holding is on borrowed room: its queue has no guarantee, or still has its whole
// guarantee without the holding. A queue can claim nothing more once it has either cores or memory in full, so what it
// leaves of the other resource protects nothing.
func (p *planning) isBorrowed(h *holding) bool {
	g, found := p.guarantees[h.queue]
	rest, guaranteed := p.heldByQueue[h.queue].Minus(h.Size), g.AsLimit()
	return !found || rest.MilliCores >= guaranteed.MilliCores || rest.MemMiB >= guaranteed.MemMiB
}

// makeRoom reclaims holdings until a ledger has room of this size, and returns them. They stay reclaimed, so the caller
// must undo that. If there is no way to make room, makeRoom reclaims nothing and returns false.
func (s *search) makeRoom(led *ledger, scope OfferScope, size room.Size) (reclaimed []*holding, ok bool) {
	enough := func() bool { return s.availableIn(led, scope).Contains(size) }
	if ok = enough(); ok || s.level <= reclaimTerminating {
		return nil, ok
	}
	reclaimFrom := func(holdings iter.Seq[*holding]) bool {
		reclaimed = nil
		for h := range holdings {
			if s.canReclaim(h, scope) {
				s.reclaim(h)
				reclaimed = append(reclaimed, h)
				if enough() {
					return true
				}
			}
		}
		s.unreclaim(reclaimed...)
		return false
	}
	if !s.level.preempts() {
		ok = reclaimFrom(slices.Values(led.holdings))
	} else if ok = reclaimFrom(s.victimsIn(led, scope)); !ok && len(reclaimed) > 0 {
		// A small executor may have used up all that its application or queue can lose, and so protected a large one.
		largestFirst := slices.SortedStableFunc(slices.Values(led.holdings), func(a, b *holding) int { return b.Compare(a.Size) })
		ok = reclaimFrom(slices.Values(largestFirst))
	}
	if !ok {
		return nil, false
	}
	return s.reprieve(reclaimed, enough), true
}

// reprieve undoes the reclaim of each holding without which enough still holds, and returns the rest. It starts with
// the last holding, which was the least preferred choice. It modifies the slice.
func (s *search) reprieve(reclaimed []*holding, enough func() bool) []*holding {
	for _, h := range slices.Backward(reclaimed) {
		s.unreclaim(h)
		if !enough() {
			s.reclaim(h)
		}
	}
	return slices.DeleteFunc(reclaimed, func(h *holding) bool { return !h.reclaimed })
}

// victimsIn visits the executors in a ledger that may be preempted. Each is the newest one of the application that
// holds most at that point. The caller must reclaim each before it asks for the next, or it gets the same one again.
func (s *search) victimsIn(led *ledger, scope OfferScope) iter.Seq[*holding] {
	next := func() (best *holding) {
		if led.agent == nil { // a quota has too many to compare them all
			for h := range s.victimsInOrder() {
				if slices.Contains(h.ledgers, led) && s.canReclaim(h, scope) {
					return h
				}
			}
			return nil
		}
		for _, h := range led.holdings {
			if s.canReclaim(h, scope) && (best == nil || isBetterVictim(h, best)) {
				best = h
			}
		}
		return best
	}
	return func(yield func(*holding) bool) {
		for h := next(); h != nil && yield(h); h = next() {
		}
	}
}

// isBetterVictim reports whether a is to be preempted before b: its application holds more or, if both hold the same,
// a is newer.
func isBetterVictim(a, b *holding) bool {
	return cmp.Or(b.borrower.held.Compare(a.borrower.held), newestFirst(a, b)) < 0
}

// newestFirst orders the holdings of executors by descending launch time.
func newestFirst(a, b *holding) int {
	return cmp.Or(cmp.Compare(b.executor.LaunchedMs, a.executor.LaunchedMs), cmp.Compare(b.executor.Number, a.executor.Number))
}

// victimsInOrder visits the executors that are not reclaimed, of all applications that have more than one. Applications
// that hold more come first, and each one's executors come newest first. It sorts p.borrowers.
func (p *planning) victimsInOrder() iter.Seq[*holding] {
	slices.SortFunc(p.borrowers, func(a, b *borrower) int {
		if a.held != b.held {
			return b.held.Compare(a.held)
		}
		if a.newestMs != b.newestMs {
			return cmp.Compare(b.newestMs, a.newestMs)
		}
		return a.seq - b.seq
	})
	return func(yield func(*holding) bool) {
		for _, b := range p.borrowers {
			for _, h := range slices.Backward(b.executors) {
				if b.running > 1 && !h.reclaimed && !yield(h) {
					return
				}
			}
		}
	}
}

// agentsOfVictims visits the agents in among that run the executors of victimsInOrder, in that order and possibly
// repeatedly. It stops when even a single victim would be no better than the victims of best.
func (s *search) agentsOfVictims(among AgentSet, best *candidate) iter.Seq[*ledger] {
	return func(yield func(*ledger) bool) {
		for h := range s.victimsInOrder() {
			if len(best.reclaimed) > 0 && compareVictims([]*holding{h}, best.reclaimed) >= 0 {
				if h.executor.LaunchedMs < h.borrower.newestMs && h.borrower.held == minHeld(best.reclaimed) {
					continue // an application that holds as much may have a newer one
				}
				return
			}
			if len(h.ledgers) == 0 {
				continue
			}
			// addHolding puts the agent's ledger last.
			if led := h.ledgers[len(h.ledgers)-1]; led.agent != nil && among.Has(led.pos) && !yield(led) {
				return
			}
		}
	}
}

// minHeld returns the least that the application of any victim holds. victims must not be empty.
func minHeld(victims []*holding) room.Size {
	return slices.MinFunc(victims, func(a, b *holding) int { return a.borrower.held.Compare(b.borrower.held) }).borrower.held
}

// compareVictims orders two sets of victims, and is negative if a is the better choice. An empty set is best.
// Otherwise, it prefers the set whose smallest application holds more, then the one with fewer executors, and then the
// one whose oldest executor is newer.
func compareVictims(a, b []*holding) int {
	if len(a) == 0 || len(b) == 0 {
		return len(a) - len(b)
	}
	oldestOfA, oldestOfB := slices.MaxFunc(a, newestFirst), slices.MaxFunc(b, newestFirst)
	return cmp.Or(minHeld(b).Compare(minHeld(a)), len(a)-len(b), newestFirst(oldestOfA, oldestOfB))
}
