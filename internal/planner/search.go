package planner

import (
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file has the planner's one search, which finds agents for one launch, or for a driver and its first executor
// together. Callers differ mainly in the reclaimLevel, which says whose room the search may count on.
//
// For each launch, bestAgent tries the agents of the job's previous claim, then the first agent with enough available
// room, and last the agents on which work would have to end. makeRoom (victims.go) chooses that work. The result is an
// option (option.go), which the caller may turn into a claim or a launch.
//
// A search tries its choices out on the plan's own ledgers, not on a copy. It relies on two invariants:
//
//  1. find leaves the ledgers and the holdings as it found them, whether or not it succeeds. Each assign and reclaim
//     is undone before it returns. A result takes effect only if the caller passes it to apply.
//  2. The indexes (maxRoom, infeasible, roomBound) serve only to skip agents. An agent that they let through is
//     checked against its ledger, so an index that overstates the room costs time, but gives nothing away twice.

// maxCandidates is how many feasible agents are compared for a launch for which work has to end. It bounds the cost of
// a search on a large cluster.
const maxCandidates = 64

// reclaimLevel says which room a search may count on besides the free room. Every level after reclaimTerminating
// includes that one. search.canReclaim has the exact rules.
type reclaimLevel int

const (
	reclaimNone        reclaimLevel = iota // only free room
	reclaimTerminating                     // work that has been told to end
	reclaimTasks                           // fine-grained tasks on borrowed room, which usually end soon
	reclaimBorrowed                        // executors on borrowed room, by preemption
	reclaimGuaranteed                      // those, and executors within a guarantee that is not firm, by preemption
	reclaimRecent                          // work that is recent enough to be expected to end; see maxRecentAge
)

// preempts reports whether the holdings that are reclaimed at this level are victims of preemption. At the other
// levels, the job waits for them to end.
func (r reclaimLevel) preempts() bool { return r == reclaimBorrowed || r == reclaimGuaranteed }

// maxRecentAge returns the age up to which a job that has waited this long expects other work to end. With a holdFor of
// 10 minutes, it is 4 minutes after a wait of 4, 10 after a wait of 15, and 30 after a wait of 60.
//
// Work that was running when the job began to wait is always older. Later work that never ends becomes older in time,
// and then stays so. But the result grows without bound, so the job outlasts any stream of jobs that do end.
func maxRecentAge(waited, holdFor time.Duration) time.Duration {
	return min(waited, max(holdFor, waited/2))
}

// search holds the parameters of a search for room. Its entry point is find.
type search struct {
	*planning
	job   *job // may be nil if only fits or fitsAll is called
	level reclaimLevel

	needsOffer bool   // the driver is to be launched now, so it must fit an offer that the dispatcher holds
	ignoreTTL  bool   // free room counts however long ago it was seen
	relaxed    bool   // ports and Need.Predicate don't count
	avoidAgent string // the ID of an agent that must not be used
}

// fits reports whether all ledgers have room for a placement that is already assigned.
func (s *search) fits(pl *placement) bool {
	return !slices.ContainsFunc(pl.ledgers, func(led *ledger) bool {
		withoutPlacement := s.availableIn(led, pl.OfferScope).Plus(pl.Size)
		return !withoutPlacement.Contains(pl.Size)
	})
}

// fitsAll reports whether fits holds for each placement.
func (s *search) fitsAll(placements []placement) bool {
	return !slices.ContainsFunc(placements, func(pl placement) bool { return !s.fits(&pl) })
}

// availableIn returns the room that the search can count on in a ledger without reclaiming anything more.
func (s *search) availableIn(led *ledger, scope OfferScope) room.Size {
	size := led.available(scope)
	if s.ignoreTTL {
		size = led.lastKnownFree(scope).Minus(led.assigned)
	}
	if s.level > reclaimNone {
		size = size.Plus(led.releasing)
	}
	return size
}

// find returns the best way to make room for one launch, or for a driver and its executor. It returns nil if there is
// none. It leaves the plan as it was.
func (s *search) find(launches []launch) *option {
	if s.level > reclaimNone {
		s.readHoldings()
	}
	best := s.placeInEitherOrder(launches)
	if best == nil || len(launches) == 1 || !s.level.preempts() {
		return best
	}
	// The victims were chosen for one launch at a time, but those of one launch may make room for both on other
	// agents. So reprieve each victim without which a new search still places both.
	recheck := *s
	recheck.level = reclaimTerminating
	chosen := slices.Clone(best.reclaimed) // reprieve modifies the original
	s.reclaim(best.reclaimed...)
	s.reindexAll(best)
	best.reclaimed = s.reprieve(best.reclaimed, func() bool {
		o := recheck.placeInEitherOrder(launches)
		if o != nil {
			best.placements = o.placements
		}
		return o != nil
	})
	s.unreclaim(best.reclaimed...)
	s.reindexHoldings(chosen)
	return best
}

// placeInEitherOrder calls placeInOrder. That is greedy, so if it fails for two launches or needs victims, the opposite
// order is tried too.
func (s *search) placeInEitherOrder(launches []launch) *option {
	best := s.placeInOrder(launches)
	noVictims := best != nil && (len(best.reclaimed) == 0 || !s.level.preempts())
	if len(launches) == 1 || noVictims {
		return best
	}
	other := s.placeInOrder([]launch{launches[1], launches[0]}) // the driver may have got the executor's best agent
	if other != nil && (best == nil || compareVictims(other.reclaimed, best.reclaimed) < 0) {
		slices.Reverse(other.placements)
		return other
	}
	return best
}

// placeInOrder places each launch on its best agent, given the launches before it. It returns nil if one has no room.
func (s *search) placeInOrder(launches []launch) *option {
	o := new(option)
	var indexedVictims []*holding // the victims whose room the indexes show as available
	// o is applied piece by piece as it grows. On return, the ledgers are restored first, because the indexes are
	// derived from them.
	defer func() {
		s.unapply(o)
		s.reindexHoldings(indexedVictims)
	}()
	for _, l := range launches {
		if s.level.preempts() && len(o.reclaimed) > 0 { // what the victims leave may be enough for this launch too
			indexedVictims = slices.Clone(o.reclaimed)
			s.reindexHoldings(indexedVictims)
		}
		pl := placement{launch: l, ledgers: s.quotasOf(l.Role)}
		// The ledgers are only the quotas so far. If one of them is too small, no agent can help.
		if slices.ContainsFunc(pl.ledgers, func(led *ledger) bool { return !s.mayFit(led, l.OfferScope, l.Size) }) {
			return nil
		}
		if !l.agentsUnknown {
			isFirst := len(o.placements) == 0
			agent, size := s.bestAgent(&pl.launch, isFirst)
			if agent == nil {
				return nil
			}
			pl.Size = size
			pl.setAgent(agent)
		}
		for _, led := range pl.ledgers {
			reclaimed, ok := s.makeRoom(led, l.OfferScope, pl.Size)
			o.reclaimed = append(o.reclaimed, reclaimed...)
			if !ok {
				return nil
			}
		}
		pl.assign()
		o.placements = append(o.placements, pl)
	}
	// Work that was reclaimed for one ledger may have made earlier choices for another unnecessary.
	o.reclaimed = s.reprieve(o.reclaimed, func() bool { return s.fitsAll(o.placements) })
	return o
}

// candidate is a feasible agent for a launch, with the cost of using it. The zero value means that there is none.
type candidate struct {
	agent     *ledger
	size      room.Size  // what the launch takes there; see sizeOn
	reclaimed []*holding // the work that must end first
}

// evaluate returns an agent as a candidate for a launch, or a zero candidate if the launch cannot run there. relaxed is
// as in search.
func (s *search) evaluate(led *ledger, l *launch, relaxed bool) candidate {
	size, allowed := s.sizeOn(led, l)
	if !allowed || led.agent.ID == s.avoidAgent || (!relaxed && !l.isFeasibleOn(led)) {
		return candidate{}
	}
	reclaimed, ok := s.makeRoom(led, l.OfferScope, size)
	s.unreclaim(reclaimed...)
	if !ok {
		return candidate{}
	}
	return candidate{led, size, reclaimed}
}

// bestAgent returns the agent on which a launch costs other work the least, or nil, and what the launch takes there.
// isFirst means that the search has assigned and reclaimed nothing yet, so that what it learns also holds for later
// searches.
func (s *search) bestAgent(l *launch, isFirst bool) (*ledger, room.Size) {
	if l.driver && s.needsOffer {
		return s.firstOffer(l), l.Size
	}
	best := s.previousAgent(l)
	// A claim that waits for work to end stays on its agent. If it followed the newest work, it would never see an end.
	// Only when victims are about to be preempted does the search look for a cheaper agent.
	if best.agent != nil && (len(best.reclaimed) == 0 || !s.level.preempts() || !s.job.mayPreempt) {
		return best.agent, best.size
	}
	among := s.Agents.Inventory().Attributes.Matching(l.Constraints)
	for i := s.maxRoom().Next(among, 0, l.Size); i >= 0; i = s.maxRoom().Next(among, i+1, l.Size) {
		led := s.ledgerAt(i)
		if !led.fresh && s.maxRoom().Of(i) != led.releasing { // its free room has expired, so let later searches skip it
			s.maxRoom().Put(i, led.releasing)
		}
		if s.availableIn(led, l.OfferScope).Contains(l.Size) {
			if c := s.evaluate(led, l, s.relaxed); c.agent != nil && len(c.reclaimed) == 0 {
				return c.agent, c.size
			}
		}
	}
	if s.level > reclaimTerminating && len(among) > 0 {
		best = s.bestCandidate(l, among, best, isFirst)
	}
	return best.agent, best.size
}

// firstOffer returns the first agent whose offers have unclaimed room for a driver, or nil.
func (s *search) firstOffer(l *launch) *ledger {
	among, sizes := s.offers.attributes.Matching(l.Constraints), s.offers.unclaimed
	for i := sizes.Next(among, 0, l.Size); i >= 0; i = sizes.Next(among, i+1, l.Size) {
		led := s.offers.all[i].ledger
		feasible := led.agent.ID != s.avoidAgent && !l.avoids(led.agent) && l.isFeasibleOn(led) && led.offer.fits(&l.Need)
		if feasible && s.availableIn(led, l.OfferScope).Contains(l.Size) {
			return led
		}
	}
	return nil
}

// previousAgent returns the first agent of the job's previous claim that is still a candidate for a launch.
func (s *search) previousAgent(l *launch) candidate {
	for _, r := range s.job.prevRooms {
		if led := s.ledgerOf(r.Agent); led != nil && r.Driver == l.driver && l.Constraints.Match(led.agent.Attributes) {
			// After a preemption, moving on for lack of a port would cost one victim after another.
			if c := s.evaluate(led, l, s.relaxed || s.job.hasPreempted()); c.agent != nil {
				return c
			}
		}
	}
	return candidate{}
}

// bestCandidate compares up to maxCandidates agents on which work would have to end, and returns the best. best is the
// best one so far, if any.
func (s *search) bestCandidate(l *launch, among AgentSet, best candidate, isFirst bool) candidate {
	numCompared := 0
	for led := range s.candidateAgents(l, among, isFirst, &best) {
		c := s.evaluate(led, l, s.relaxed)
		if c.agent == nil {
			continue
		}
		if s.isBetter(c, best, l.OfferScope) {
			best = c
		}
		numCompared++
		if numCompared == maxCandidates || s.ignoreTTL { // with ignoreTTL, the caller only asks whether there is any
			break
		}
	}
	return best
}

// isBetter reports whether c is a better candidate than best, which may be zero. With preemption, compareVictims
// decides. Otherwise, the agent wins that already has the larger part of the launch available.
func (s *search) isBetter(c, best candidate, scope OfferScope) bool {
	if best.agent == nil {
		return true
	}
	if s.level.preempts() {
		return compareVictims(c.reclaimed, best.reclaimed) < 0
	}
	return s.availableIn(c.agent, scope).Coverage(c.size) > s.availableIn(best.agent, scope).Coverage(best.size)
}

// isFeasibleOn reports whether an agent meets the requirements of a need besides its size and its constraints: the plan
// has not given its ports away, and its Predicate holds.
func (n *Need) isFeasibleOn(led *ledger) bool {
	resources := led.agent.Resources
	if led.offer != nil {
		resources = led.offer.Resources
	}
	return !portsOverlap(n.Ports, led.ports) && n.isMet(led.agent, resources)
}

// sizeOn returns what a launch takes on an agent, or false if the job cannot use that agent.
func (s *search) sizeOn(led *ledger, l *launch) (room.Size, bool) {
	a, j := led.agent, s.job
	switch {
	case a.Maintenance != nil, a.inactive, !a.isOfferedTo(l.OfferScope), l.avoids(a):
		return room.Size{}, false
	case j.app != nil && j.app.Excluded(a.ID, a.Host, s.nowMs) != nil:
		return room.Size{}, false
	case s.level > reclaimNone && a.isWithheld(): // Mesos would not offer what becomes free there either
		return room.Size{}, false
	case l.dedicated && !s.dedicatedRoom(led, l.OfferScope).Contains(l.Size):
		return room.Size{}, false
	case j.app == nil, j.app.OnAgent(a.ID) != nil: // a fine-grained task can use the Mesos executor that is on the agent
		return l.Size, true
	case j.app.FineGrained && len(j.app.AgentExecutors) > 0: // the task has to bring a new Mesos executor
		executor, _ := j.settings.Executor(nil)
		size := l.Plus(executor.Size)
		return size, s.exceededLimit(j, size.Usage()) == nil
	}
	return l.Size, len(l.Ports) == 0 || j.numOnAgent[a.ID] == 0 // two executors cannot have the same fixed ports
}
