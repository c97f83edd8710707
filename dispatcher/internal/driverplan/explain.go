package driverplan

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/index"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
)

// oldOffer is the age from which an explanation says how old its offers are.
const oldOffer = 30 * time.Second

// Agents says which agents could run a driver, and what the others lack. It is safe for concurrent use.
type Agents struct {
	*planner.AgentSnapshot
	lasting func() *lasting
	current *current
	oldest  func() []time.Time // the earliest offer in each block of agents
}

// lasting has the answers, by shape, that launches and ordinary offers don't change.
type lasting struct {
	hosted  index.Memo[string, bool]
	refused index.Memo[string, *filter] // for those that no agent could run
}

// current has the answers that depend on the free room.
type current struct {
	largest   index.Memo[string, []room.Size] // by filter.constraints
	explained index.Memo[question, *explanation]
}

// Answers shares the answers about agents between snapshots, for as long as they are true. The zero value is ready for
// use, and it is safe for concurrent use.
type Answers struct {
	mu        sync.Mutex
	latest    *Agents
	inventory *planner.Inventory
	lasting   *lasting
}

// About returns the answers for a snapshot.
func (c *Answers) About(k *planner.AgentSnapshot) *Agents {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.latest
	if last != nil && last.AgentSnapshot == k {
		return last
	}
	c.latest = &Agents{
		AgentSnapshot: k, current: new(current), lasting: sync.OnceValue(func() *lasting { return c.lastingFor(k.Inventory()) }),
		oldest: sync.OnceValue(func() []time.Time { return oldestOffers(k.All) }),
	}
	if last != nil && last.FreeRoom == k.FreeRoom {
		c.latest.current = last.current
	}
	return c.latest
}

func (c *Answers) lastingFor(r *planner.Inventory) *lasting {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inventory != r {
		c.inventory, c.lasting = r, new(lasting)
	}
	return c.lasting
}

func oldestOffers(agents []*planner.Agent) []time.Time {
	oldest := make([]time.Time, index.NumBlocks(len(agents)))
	for i, a := range agents {
		if at := &oldest[i/index.BlockSize]; a.Seen && (at.IsZero() || a.SeenAt.Before(*at)) {
			*at = a.SeenAt
		}
	}
	return oldest
}

// Never reports whether no agent could ever run a driver. It is the Never of an explanation, at a fraction of the cost.
func (k *Agents) Never(n Need) bool {
	r := k.Inventory()
	return r.NumUnseen == 0 && !k.lasting().hosted.Get(n.Shape, len(n.Shape), func() bool {
		need := n.In("")
		need.OfferScope = k.DriverScope
		for range r.FeasibleAgents(&need, r.ForDrivers) {
			return true
		}
		return r.ForDrivers.Len() == 0
	})
}

type question struct{ shape, heldAgent, heldFor string }

// explanation is the part of an explanation that doesn't depend on the time.
type explanation struct {
	api.Placement
	fitting index.Set
}

// Explain says how many agents could run a driver now, and for each of the others the first requirement that it does
// not meet. hold is the current hold, if it is for another driver.
func (k *Agents) Explain(n Need, hold planner.Hold, now time.Time) api.Placement {
	e := k.explanationOf(n, hold)
	out := e.Placement
	out.HeldBack = slices.Clone(out.HeldBack)
	if age := now.Sub(k.oldestOffer(e.fitting, now.Add(1-oldOffer))); age >= oldOffer {
		out.Reason += "; based on offers up to " + age.Round(time.Second).String() + " old"
	}
	return out
}

// SawRoomSince reports whether any agent that could run a driver has been offered or listed since a time.
func (k *Agents) SawRoomSince(n Need, hold planner.Hold, since time.Time) bool {
	for i := range k.explanationOf(n, hold).fitting.All() {
		if !k.All[i].SeenAt.Before(since) {
			return true
		}
	}
	return false
}

func (k *Agents) explanationOf(n Need, hold planner.Hold) *explanation {
	return k.current.explained.Get(question{n.Shape, hold.AgentID, hold.DriverID}, len(n.Shape), func() *explanation {
		return k.explain(n, hold)
	})
}

// oldestOffer returns the time of the oldest offer of these agents, or limit if that is earlier.
func (k *Agents) oldestOffer(agents index.Set, limit time.Time) time.Time {
	for b, word := range agents {
		if word == 0 || !k.oldest()[b].Before(limit) {
			continue
		}
		for i := range agents[b : b+1].All() {
			if at := k.All[b*index.BlockSize+i].SeenAt; at.Before(limit) {
				limit = at
			}
		}
	}
	return limit
}

func (k *Agents) explain(n Need, hold planner.Hold) *explanation {
	r, never := k.Inventory(), k.Never(n)
	var s filter
	if never && len(n.Others()) == 0 { // the free resources don't matter
		s = *k.lasting().refused.Get(n.Shape, len(n.Shape), func() *filter { return k.applyRequirements(n, r.ForDrivers, never) })
	} else {
		s = *k.applyRequirements(n, r.ForDrivers, never)
	}
	s.heldBack = slices.Clip(s.heldBack)
	s.besides(k, hold)
	if r.NumUnseen > 0 {
		s.heldBack = append(s.heldBack, api.HeldBack{Rule: wording.RuleOffer, Agents: r.NumUnseen})
	}
	largest := ""
	if s.count == 0 {
		largest = largestFor(n, k.current.largest.Get(s.constraints, len(s.constraints), func() []room.Size {
			return k.FreeRoom.ForDrivers().Maximal(s.matching)
		}))
	}
	e := &explanation{wording.Explain(s.count, s.heldBack, largest), s.left}
	e.Never = never
	if s.count == 0 && !never {
		need := n.In("")
		need.OfferScope = k.DriverScope
		if count := r.CountWithheld(&need); count > 0 {
			e.Reason = fmt.Sprintf("Mesos does not offer the room that is free on %d of %d agents; %s", count, e.Agents, planner.WithheldOffersAdvice)
			offered := r.NotWithheld(r.ForDrivers)
			silent := api.HeldBack{Rule: wording.RuleOffer, Agents: r.NumUnseen + r.ForDrivers.Len() - offered.Len()}
			e.HeldBack = append(k.applyRequirements(n, offered, false).besides(k, hold).heldBack, silent)
		}
	}
	return e
}

// filter narrows down the agents, one requirement after the other.
type filter struct {
	left     index.Set
	count    int // of left
	heldBack []api.HeldBack

	matching    index.Set // what was left after the last lasting requirement that left any
	constraints string    // identifies matching
}

func (s *filter) keep(rule, needs string, left index.Set) {
	count := left.Len()
	if count < s.count {
		s.heldBack = append(s.heldBack, api.HeldBack{Rule: rule, Needs: needs, Agents: s.count - count})
	}
	if s.left, s.count = left, count; count == 0 {
		s.left = nil
	}
}

// besides takes the agent that is held for another driver out of the filter, which it returns.
func (s *filter) besides(k *Agents, hold planner.Hold) *filter {
	if held, found := k.Position(hold.AgentID); found && s.left.Has(held) {
		s.keep(wording.RuleHold, hold.DriverID, s.left.Without(held))
	}
	return s
}

// applyRequirements applies the requirements of a need: to the sizes of the agents if it can never run, and otherwise to what
// is free.
func (k *Agents) applyRequirements(n Need, among index.Set, never bool) *filter {
	r, amounts := k.Inventory(), k.FreeRoom.ForDrivers()
	if never {
		amounts = r.Capacities
	}
	s := &filter{left: among, count: among.Len(), matching: among}
	s.keep(wording.RuleMaintenance, wording.NoMaintenance, s.left.And(r.Schedulable))
	for i, req := range n.List() {
		var left index.Set
		switch {
		case i < len(n.Constraints):
			left = s.left.And(r.Attributes.Matching(n.Constraints[i : i+1]))
		case req.Amounts != launch.Amounts{}:
			left = amounts.AtLeast(s.left, sizeOf(req.Amounts))
		default:
			left = s.left.Where(func(i int) bool { return req.Met(forLaunch(k.All[i], k.All[i].Resources)) })
		}
		if never && req.Passing {
			req.Needs = "had " + req.Needs + " so far"
		}
		if s.keep(req.Rule, req.Needs, left); s.count == 0 {
			break
		}
		if !req.Passing {
			s.matching, s.constraints = s.left, s.constraints+";"+req.Needs
		}
	}
	return s
}

// largestFor describes the free resources that come closest to meeting a driver's need.
func largestFor(n Need, free []room.Size) string {
	if len(free) == 0 {
		return ""
	}
	size := sizeOf(n.Amounts())
	most := slices.MaxFunc(free, func(a, b room.Size) int { return cmp.Or(cmp.Compare(a.Coverage(size), b.Coverage(size)), a.Compare(b)) })
	return describe(most, n.GPUs > 0)
}

func describe(s room.Size, withGPUs bool) string {
	return wording.Room(s.Cores(), float64(s.MemMiB), float64(s.GPUs), withGPUs)
}
