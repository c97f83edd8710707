package planner

import (
	"iter"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/index"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// searchBudget limits how many agents and holdings each stage of a plan looks at, to find work that may end.
const searchBudget = 250_000

// prospects is what the searches for work that may end have learned in one stage of a plan. With it, jobs that can
// expect no room leave the budget to later ones.
type prospects struct {
	looked int // counts toward searchBudget
	bounds map[viewpoint]*bound
}

// viewpoint identifies the searches that see the same free room.
type viewpoint struct {
	OfferScope
	stale bool
}

// bound has what the latest search could expect on each agent. A job that has not waited longer cannot expect more.
type bound struct {
	most     *index.Amounts // unlimited for the agents that no search has looked at
	sinceMs  []int64        // by agent, since when that search's job has waited
	latestMs int64          // none of those times is later
}

func newBound(agents int) *bound {
	unknown := room.Size{MilliCores: room.Unlimited, MemMiB: room.Unlimited, GPUs: room.Unlimited}
	return &bound{most: index.NewAmounts(agents, func(int) room.Size { return unknown }), sinceMs: make([]int64, agents)}
}

func (b *bound) note(agent int, expected room.Size, sinceMs int64) {
	b.most.Put(agent, expected)
	b.sinceMs[agent] = sinceMs
	b.latestMs = max(b.latestMs, sinceMs)
}

// mayHold returns the agents of a set on which a job that has waited since a time may find a size.
func (b *bound) mayHold(among index.Set, size room.Size, sinceMs int64) index.Set {
	agents := b.most.AtLeast(among, size)
	if sinceMs >= b.latestMs {
		return agents
	}
	for i := range among.All() {
		if sinceMs < b.sinceMs[i] {
			agents.Add(i)
		}
	}
	return agents
}

// withEndingWork visits the agents of a set on which the job can expect room for a launch.
func (s *search) withEndingWork(l *launch, among index.Set, first bool) iter.Seq[*pool] {
	return func(yield func(*pool) bool) {
		if s.prospects.looked > searchBudget {
			return
		}
		b := s.boundFor(l.OfferScope)
		if b != nil {
			among = b.mayHold(among, l.Size, s.job.SinceMs)
		}
		for i := range among.All() {
			in := s.agentAt(i)
			expected := s.expected(in, l.OfferScope)
			s.prospects.looked += 1 + len(in.holdings)
			if b != nil && first && s.job.holdsNothing() { // or else it expects less than other jobs can
				b.note(i, expected, s.job.SinceMs)
			}
			if expected.Contains(l.Size) && !yield(in) {
				return
			}
		}
	}
}

// boundFor returns the bound for the search, or nil if it counts on more than the work that ends by itself.
func (s *search) boundFor(to OfferScope) *bound {
	if s.reach != mayEnd || s.job.Stage == StageGuaranteed {
		return nil
	}
	if s.prospects.bounds == nil {
		s.prospects.bounds = make(map[viewpoint]*bound)
	}
	key := viewpoint{to, s.stale}
	if s.prospects.bounds[key] == nil {
		s.prospects.bounds[key] = newBound(len(s.agents))
	}
	return s.prospects.bounds[key]
}
