package planner

import (
	"iter"

	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file narrows a search (search.go) down to the agents on which the end of work could make enough room. What one
// search learns about an agent lets later searches of the same plan skip it.

// infeasibleKey identifies the searches for which the same agents are too small.
type infeasibleKey struct {
	room.Size
	OfferScope
	reclaimLevel
	firm bool // job.firm
}

// candidateAgents visits the agents of a set that may have room for a launch once work has ended. best is read while
// the iteration goes on, so that it can stop as soon as no better agent can follow.
func (s *search) candidateAgents(l *launch, among AgentSet, isFirst bool, best *candidate) iter.Seq[*ledger] {
	if s.level >= reclaimRecent {
		return s.agentsWithRecentWork(l, among, isFirst)
	}
	key := infeasibleKey{l.Size, l.OfferScope, s.level, s.job.firm}
	// Only an agent with holdings has anything to reclaim, and readHoldings has created the ledgers of all those.
	agents := func(yield func(*ledger) bool) {
		for i := range among.All() {
			if s.ledgers[i] != nil && !yield(s.ledgers[i]) {
				return
			}
		}
	}
	if s.level.preempts() {
		agents = s.agentsOfVictims(among, best)
	}
	return func(yield func(*ledger) bool) {
		infeasible := s.infeasible[key]
		defer func() { s.infeasible[key] = infeasible }()
		for led := range agents {
			switch {
			case infeasible.Has(led.pos):
			case !s.mayFit(led, l.OfferScope, l.Size):
				if isFirst {
					infeasible.Add(led.pos)
				}
			case !yield(led):
				return
			}
		}
	}
}

// maxAvailable returns an upper bound on the room that the search can have in a ledger: what is available, plus every
// holding that it may reclaim. Reclaiming one holding can protect another, so the real amount may be lower.
func (s *search) maxAvailable(led *ledger, scope OfferScope) room.Size {
	size := s.availableIn(led, scope)
	if s.level > reclaimTerminating {
		for _, h := range led.holdings {
			if s.canReclaim(h, scope) {
				size = size.Plus(h.Size)
			}
		}
	}
	return size
}

// mayFit is a quick test that is false only if makeRoom would fail. For preemption under a quota, it is always true.
func (s *search) mayFit(led *ledger, scope OfferScope, size room.Size) bool {
	return s.availableIn(led, scope).Contains(size) || (led.agent == nil && s.level.preempts()) || s.maxAvailable(led, scope).Contains(size)
}

// searchBudget limits how many agents and holdings each stage of a plan looks at, to find work that may end. Once it is
// used up, the remaining jobs of the stage find such work only on the agents of their previous claims.
const searchBudget = 250_000

// scanState is what the searches for work that may end have learned in one stage of a plan. With it, jobs that can
// expect no room leave the budget to later ones.
type scanState struct {
	cost   int // agents and holdings looked at; counts toward searchBudget
	bounds map[boundKey]*roomBound
}

// boundKey identifies the searches that see the same free room.
type boundKey struct {
	OfferScope
	ignoreTTL bool
}

// roomBound has the room that the latest search could expect on each agent. A job that has not waited longer than that
// search's job cannot expect more, because maxRecentAge never shrinks with the wait, and claims only take room away.
type roomBound struct {
	maxRoom  *AmountIndex // unlimited for the agents that no search has looked at
	sinceMs  []int64      // by agent, since when that search's job has waited
	latestMs int64        // no element of sinceMs is later
}

// newRoomBound returns a bound for this many agents that rules out none of them.
func newRoomBound(agents int) *roomBound {
	unknown := room.Size{MilliCores: room.Unlimited, MemMiB: room.Unlimited, GPUs: room.Unlimited}
	return &roomBound{maxRoom: NewAmountIndex(agents, func(int) room.Size { return unknown }), sinceMs: make([]int64, agents)}
}

// record stores what a job that has waited since sinceMs could expect on the agent at a position.
func (b *roomBound) record(agent int, expected room.Size, sinceMs int64) {
	b.maxRoom.Put(agent, expected)
	b.sinceMs[agent] = sinceMs
	b.latestMs = max(b.latestMs, sinceMs)
}

// filter returns the agents of a set on which a job that has waited since sinceMs may find room of this size.
func (b *roomBound) filter(among AgentSet, size room.Size, sinceMs int64) AgentSet {
	agents := b.maxRoom.AtLeast(among, size)
	if sinceMs >= b.latestMs {
		return agents
	}
	// The bound does not hold where it comes from a job that has waited less long.
	for i := range among.All() {
		if sinceMs < b.sinceMs[i] {
			agents.Add(i)
		}
	}
	return agents
}

// agentsWithRecentWork is candidateAgents for the levels at which a job waits for work to end by itself. It visits
// nothing once searchBudget is used up.
func (s *search) agentsWithRecentWork(l *launch, among AgentSet, isFirst bool) iter.Seq[*ledger] {
	return func(yield func(*ledger) bool) {
		if s.scan.cost > searchBudget {
			return
		}
		b := s.boundFor(l.OfferScope)
		if b != nil {
			among = b.filter(among, l.Size, s.job.SinceMs)
		}
		for i := range among.All() {
			led := s.ledgerAt(i)
			expected := s.maxAvailable(led, l.OfferScope)
			s.scan.cost += 1 + len(led.holdings)
			// A job never counts on the end of its own work. So if it has any, it expects less than other jobs can.
			if b != nil && isFirst && s.job.holdsNothing() {
				b.record(i, expected, s.job.SinceMs)
			}
			if expected.Contains(l.Size) && !yield(led) {
				return
			}
		}
	}
}

// boundFor returns the bound that applies to the search, or nil if the search counts on more than recent work.
func (s *search) boundFor(scope OfferScope) *roomBound {
	if s.level != reclaimRecent || s.job.Stage == StageGuaranteed {
		return nil
	}
	if s.scan.bounds == nil {
		s.scan.bounds = make(map[boundKey]*roomBound)
	}
	key := boundKey{scope, s.ignoreTTL}
	if s.scan.bounds[key] == nil {
		s.scan.bounds[key] = newRoomBound(len(s.ledgers))
	}
	return s.scan.bounds[key]
}
