package planner

import (
	"cmp"
	"iter"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/index"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// mayTake reports whether a search may count on the end of a holding.
func (s *search) mayTake(h *holding, to OfferScope) bool {
	if h.taken || h.job == s.job.Name() {
		return false
	}
	sameRole := h.role == to.Role
	if !sameRole && h.onReservation {
		return false // Mesos would not offer its room to this role
	}
	if s.reach == everything || s.reach == mayEnd && s.waitsFor(h) {
		return true
	}
	if s.job.Stage != StageGuaranteed || !sameRole && !s.job.firm {
		return false
	}
	spare := h.borrower != nil && !h.granted && !h.isLast()
	switch s.reach {
	case tasks:
		return h.kind == aTask && s.isBorrowed(h)
	case preemptible:
		return spare && s.isBorrowed(h)
	case protected:
		return spare && (s.isBorrowed(h) || !s.guarantees[h.queue].firm)
	case mayEnd:
		return (spare || h.kind == aTask) && s.isBorrowed(h)
	}
	return false
}

// waitsFor reports whether the job expects a holding to end by itself. A job cannot end while it lacks room for its
// first executor.
func (s *search) waitsFor(h *holding) bool {
	if j := s.lacking[h.job]; h.job == s.job.Name() || j != nil && len(j.spots) == 0 {
		return false
	}
	return s.since(h.sinceMs) <= patience(s.since(s.job.SinceMs), s.HoldFor)
}

// isBorrowed reports whether the queue of a holding keeps its guarantee without it. A queue can claim nothing more
// once it has either resource in full, so what it leaves of the other protects nothing.
func (p *planning) isBorrowed(h *holding) bool {
	g, found := p.guarantees[h.queue]
	rest, full := p.byQueue[h.queue].Minus(h.Size), g.AsLimit()
	return !found || rest.MilliCores >= full.MilliCores || rest.MemMiB >= full.MemMiB
}

// makeRoom takes holdings until a pool has room. If that is impossible, it takes none.
func (s *search) makeRoom(in *pool, to OfferScope, size room.Size) (taken []*holding, ok bool) {
	enough := func() bool { return s.room(in, to).Contains(size) }
	if ok = enough(); ok || s.reach <= leaving {
		return nil, ok
	}
	try := func(holdings iter.Seq[*holding]) bool {
		taken = nil
		for h := range holdings {
			if s.mayTake(h, to) {
				s.take(h)
				if taken = append(taken, h); enough() {
					return true
				}
			}
		}
		s.giveBack(taken...)
		return false
	}
	if !s.reach.preempts() {
		ok = try(slices.Values(in.holdings))
	} else if ok = try(s.victimsIn(in, to)); !ok && len(taken) > 0 {
		// A small executor may use up all that its application or queue can spare.
		ok = try(slices.Values(slices.SortedStableFunc(slices.Values(in.holdings), func(a, b *holding) int { return b.Compare(a.Size) })))
	}
	if !ok {
		return nil, false
	}
	return s.spare(taken, enough), true
}

// spare gives back the holdings without which there is still enough room, last first, and returns the rest.
func (s *search) spare(taken []*holding, enough func() bool) []*holding {
	for _, h := range slices.Backward(taken) {
		if s.giveBack(h); !enough() {
			s.take(h)
		}
	}
	return slices.DeleteFunc(taken, func(h *holding) bool { return !h.taken })
}

// victimsIn visits the executors in a pool that may be taken. Each is the newest one of the application that holds
// most, provided that the caller takes them.
func (s *search) victimsIn(in *pool, to OfferScope) iter.Seq[*holding] {
	next := func() (best *holding) {
		if in.agent == nil { // a quota has too many to compare them all
			for h := range s.richestFirst() {
				if slices.Contains(h.pools, in) && s.mayTake(h, to) {
					return h
				}
			}
			return nil
		}
		for _, h := range in.holdings {
			if s.mayTake(h, to) && (best == nil || cmp.Or(best.borrower.held.Compare(h.borrower.held), newestFirst(h, best)) < 0) {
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

func newestFirst(a, b *holding) int {
	return cmp.Or(cmp.Compare(b.executor.LaunchedMs, a.executor.LaunchedMs), cmp.Compare(b.executor.Number, a.executor.Number))
}

// richestFirst visits the executors that are not taken, by what their applications hold, and then newest first.
func (p *planning) richestFirst() iter.Seq[*holding] {
	slices.SortFunc(p.borrowers, func(a, b *borrower) int {
		if a.held != b.held {
			return b.held.Compare(a.held)
		}
		if a.newest != b.newest {
			return cmp.Compare(b.newest, a.newest)
		}
		return a.seq - b.seq
	})
	return func(yield func(*holding) bool) {
		for _, b := range p.borrowers {
			for _, h := range slices.Backward(b.executors) {
				if b.running > 1 && !h.taken && !yield(h) {
					return
				}
			}
		}
	}
}

// ofRichest visits the agents of those executors, for as long as one of them could be better than best.
func (s *search) ofRichest(among index.Set, best *candidate) iter.Seq[*pool] {
	return func(yield func(*pool) bool) {
		for h := range s.richestFirst() {
			if len(best.taken) > 0 && compareLosses([]*holding{h}, best.taken) >= 0 {
				if h.executor.LaunchedMs < h.borrower.newest && h.borrower.held == poorest(best.taken) {
					continue // an application that holds as much may have a newer one
				}
				return
			}
			if len(h.pools) == 0 {
				continue
			}
			if in := h.pools[len(h.pools)-1]; in.agent != nil && among.Has(in.place) && !yield(in) {
				return
			}
		}
	}
}

// poorest returns the least that the application of a victim holds.
func poorest(victims []*holding) room.Size {
	return slices.MinFunc(victims, func(a, b *holding) int { return a.borrower.held.Compare(b.borrower.held) }).borrower.held
}

// compareLosses prefers to take nothing, then from those who hold most, then fewer executors, and then newer ones.
func compareLosses(a, b []*holding) int {
	if len(a) == 0 || len(b) == 0 {
		return len(a) - len(b)
	}
	oldestOfA, oldestOfB := slices.MaxFunc(a, newestFirst), slices.MaxFunc(b, newestFirst)
	return cmp.Or(poorest(b).Compare(poorest(a)), len(a)-len(b), newestFirst(oldestOfA, oldestOfB))
}
