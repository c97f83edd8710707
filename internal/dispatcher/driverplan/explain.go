package driverplan

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file explains which agents could run a driver. It applies the driver's requirements one after the other to the
// set of all agents, and counts how many each of them rules out. A set of agents is a planner.AgentSet of their positions in
// the snapshot.
//
// A long queue has many drivers of few shapes, so the results are cached by Need.Shape, at two levels. What depends
// only on the agents' capacities and attributes lasts as long as their planner.Inventory. What depends on the free room
// lasts until that changes.

// staleOfferAge is the age from which an explanation says how old its offers are.
const staleOfferAge = 30 * time.Second

// Agents is a snapshot of the agents that says which of them could run a driver, and what the others lack.
// AgentCache.ForSnapshot creates it. It is safe for concurrent use.
type Agents struct {
	*planner.AgentSnapshot
	byInventory   func() *inventoryCache // lazy, because it needs the snapshot's Inventory
	byFreeRoom    *freeRoomCache
	oldestByBlock func() []time.Time // the result of oldestOffers, computed on first use
}

// inventoryCache has the results, by shape, that launches and ordinary offers don't change.
type inventoryCache struct {
	feasible   planner.BlockMemo[string, bool]         // some agent could run the shape if it were idle
	infeasible planner.BlockMemo[string, *agentFilter] // what rules out each agent, for shapes that none could run
	executors  planner.BlockMemo[string, string]       // the results of findExecutorProblem, by Need.Key
}

// freeRoomCache has the results that depend on the free room.
type freeRoomCache struct {
	largest   planner.BlockMemo[string, []room.Size] // the maximal free sizes, by agentFilter.constraints
	explained planner.BlockMemo[explanationKey, *explanation]
}

// AgentCache carries the caches of Agents over from one snapshot to the next, for as long as they are true. The zero value
// is ready for use, and it is safe for concurrent use.
type AgentCache struct {
	mu          sync.Mutex // protects the fields below
	latest      *Agents
	inventory   *planner.Inventory // the one that byInventory is valid for
	byInventory *inventoryCache
}

// ForSnapshot returns the Agents for a snapshot. Consecutive calls with the same snapshot return the same value.
func (c *AgentCache) ForSnapshot(snapshot *planner.AgentSnapshot) *Agents {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.latest
	if last != nil && last.AgentSnapshot == snapshot {
		return last
	}
	c.latest = &Agents{
		AgentSnapshot: snapshot, byFreeRoom: new(freeRoomCache),
		byInventory:   sync.OnceValue(func() *inventoryCache { return c.cacheFor(snapshot.Inventory()) }),
		oldestByBlock: sync.OnceValue(func() []time.Time { return oldestOffers(snapshot.All) }),
	}
	if last != nil && last.FreeRoom == snapshot.FreeRoom {
		c.latest.byFreeRoom = last.byFreeRoom
	}
	return c.latest
}

// cacheFor returns the cache for an inventory. Only the latest inventory's cache is kept.
func (c *AgentCache) cacheFor(inv *planner.Inventory) *inventoryCache {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inventory != inv {
		c.inventory, c.byInventory = inv, new(inventoryCache)
	}
	return c.byInventory
}

// oldestOffers returns, for each block of planner.BlockSize agents, the earliest time at which one of them was last seen.
// That lets oldestOffer skip whole blocks.
func oldestOffers(agents []*planner.Agent) []time.Time {
	oldest := make([]time.Time, planner.NumBlocks(len(agents)))
	for i, a := range agents {
		if at := &oldest[i/planner.BlockSize]; a.Seen && (at.IsZero() || a.SeenAt.Before(*at)) {
			*at = a.SeenAt
		}
	}
	return oldest
}

// Never reports whether no agent could ever run a driver. It equals the Never field of Explain's result, at a fraction
// of the cost. It is false while some agent has not been seen, or if no agent is known at all.
func (a *Agents) Never(n *Need) bool {
	inv := a.Inventory()
	return inv.NumUnseen == 0 && !a.byInventory().feasible.Get(n.Shape, len(n.Shape), func() bool {
		need := n.plannerNeed()
		need.OfferScope = a.DriverScope
		for range inv.FeasibleAgents(&need, inv.ForDrivers) {
			return true
		}
		return inv.ForDrivers.Len() == 0
	})
}

// explanationKey identifies a cached explanation: the driver's shape, and the agent and the driver of the offer hold.
type explanationKey struct{ shape, heldAgent, heldFor string }

// explanation is the part of Explain's result that doesn't depend on the time.
type explanation struct {
	api.Placement
	fitting planner.AgentSet // the agents that could run the driver now
}

// Explain says how many agents could run a driver now, and for each of the others the first requirement that it does
// not meet. hold is the current offer hold, if it is for another driver. now is the log time.
func (a *Agents) Explain(n *Need, hold planner.Hold, now time.Time) api.Placement {
	e := a.explanationOf(n, hold)
	out := e.Placement
	out.HeldBack = slices.Clone(out.HeldBack)
	// The limit is a nanosecond short of staleOfferAge, so only a real offer can reach that age.
	limit := now.Add(-staleOfferAge + time.Nanosecond)
	if age := now.Sub(a.oldestOffer(e.fitting, limit)); age >= staleOfferAge {
		out.Reason += "; based on offers up to " + age.Round(time.Second).String() + " old"
	}
	return out
}

// SawRoomSince reports whether any agent that could run a driver has been offered or listed since a time.
func (a *Agents) SawRoomSince(n *Need, hold planner.Hold, since time.Time) bool {
	for i := range a.explanationOf(n, hold).fitting.All() {
		if !a.All[i].SeenAt.Before(since) {
			return true
		}
	}
	return false
}

// explanationOf returns the cached result of explain. It must not be modified.
func (a *Agents) explanationOf(n *Need, hold planner.Hold) *explanation {
	return a.byFreeRoom.explained.Get(explanationKey{n.Shape, hold.AgentID, hold.DriverID}, len(n.Shape), func() *explanation {
		return a.explain(n, hold)
	})
}

// oldestOffer returns the time of the oldest offer of these agents, or limit if that is earlier. It skips the blocks
// of agents whose oldest offer cannot lower the result.
func (a *Agents) oldestOffer(agents planner.AgentSet, limit time.Time) time.Time {
	for b, word := range agents {
		if word == 0 || !a.oldestByBlock()[b].Before(limit) {
			continue
		}
		for i := range agents[b : b+1].All() {
			if at := a.All[b*planner.BlockSize+i].SeenAt; at.Before(limit) {
				limit = at
			}
		}
	}
	return limit
}

// explain computes the explanation for a need, without consulting the cache of explanations; see explanationOf.
func (a *Agents) explain(n *Need, hold planner.Hold) *explanation {
	inv, never := a.Inventory(), a.Never(n)
	var f agentFilter
	if never && len(n.Others()) == 0 { // the free resources don't matter
		f = *a.byInventory().infeasible.Get(n.Shape, len(n.Shape), func() *agentFilter { return a.applyRequirements(n, inv.ForDrivers, never) })
	} else {
		f = *a.applyRequirements(n, inv.ForDrivers, never)
	}
	f.heldBack = slices.Clip(f.heldBack) // the array may be the cache's, so appending must copy it
	f.excludeHeld(a, hold)
	if inv.NumUnseen > 0 {
		f.heldBack = append(f.heldBack, api.HeldBack{Rule: wording.RuleOffer, Agents: inv.NumUnseen})
	}
	largest := ""
	if f.count == 0 {
		largest = largestFor(n, a.byFreeRoom.largest.Get(f.constraints, len(f.constraints), func() []room.Size {
			return a.FreeRoom.ForDrivers().Maximal(f.matching)
		}))
	}
	e := &explanation{wording.Explain(f.count, f.heldBack, largest), f.remaining}
	e.Never = never
	// No agent has offered enough. If some have the room and Mesos withholds it, say that instead.
	if f.count == 0 && !never {
		e.Placement = a.explainWithheld(e.Placement, n, hold)
	}
	return e
}

// explainWithheld returns p, with another Reason and HeldBack if some agents have room for n that Mesos does not offer.
func (a *Agents) explainWithheld(p api.Placement, n *Need, hold planner.Hold) api.Placement {
	inv := a.Inventory()
	need := n.plannerNeed()
	need.OfferScope = a.DriverScope
	count := inv.CountWithheld(&need)
	if count == 0 {
		return p
	}
	p.Reason = fmt.Sprintf("Mesos does not offer the room that is free on %d of %d agents; %s",
		count, p.Agents, planner.WithheldOffersAdvice)
	offered := inv.NotWithheld(inv.ForDrivers)
	notOffered := api.HeldBack{Rule: wording.RuleOffer, Agents: inv.NumUnseen + inv.ForDrivers.Len() - offered.Len()}
	p.HeldBack = append(a.applyRequirements(n, offered, false).excludeHeld(a, hold).heldBack, notOffered)
	return p
}

// agentFilter narrows down a set of agents, one requirement after the other, and records how many each rules out.
type agentFilter struct {
	remaining planner.AgentSet // the agents that have met all requirements so far
	count     int              // the size of remaining
	heldBack  []api.HeldBack   // an entry for each requirement that has ruled out any

	// matching is what remained after the last permanent requirement, such as a constraint, that left any agents. An
	// explanation quotes the largest free room among these. constraints identifies the set in a cache.
	matching    planner.AgentSet
	constraints string
}

// keep narrows the filter to passed, the remaining agents that meet a requirement. rule and needs describe the
// requirement, as in api.HeldBack.
func (f *agentFilter) keep(rule, needs string, passed planner.AgentSet) {
	count := passed.Len()
	if count < f.count {
		f.heldBack = append(f.heldBack, api.HeldBack{Rule: rule, Needs: needs, Agents: f.count - count})
	}
	f.remaining, f.count = passed, count
	if count == 0 {
		f.remaining = nil
	}
}

// excludeHeld rules out the agent that is held for another driver, and returns f.
func (f *agentFilter) excludeHeld(a *Agents, hold planner.Hold) *agentFilter {
	if held, found := a.Position(hold.AgentID); found && f.remaining.Has(held) {
		f.keep(wording.RuleHold, hold.DriverID, f.remaining.Without(held))
	}
	return f
}

// applyRequirements filters the agents in among by the requirements of a need. It compares the amounts with what is
// free or, if never is true, with the agents' capacities, so that the explanation names what no agent will ever have.
func (a *Agents) applyRequirements(n *Need, among planner.AgentSet, never bool) *agentFilter {
	inv, amounts := a.Inventory(), a.FreeRoom.ForDrivers()
	if never {
		amounts = inv.Capacities
	}
	f := &agentFilter{remaining: among, count: among.Len(), matching: among}
	f.keep(wording.RuleMaintenance, wording.NoMaintenance, f.remaining.And(inv.Schedulable))
	for i, req := range n.List() {
		var passed planner.AgentSet
		switch {
		case i < len(n.Constraints): // List starts with the constraints, in order
			passed = f.remaining.And(inv.Attributes.Matching(n.Constraints[i : i+1]))
		case req.Amounts != launch.Amounts{}:
			passed = amounts.AtLeast(f.remaining, sizeOf(req.Amounts))
		default:
			passed = f.remaining.Where(func(i int) bool { return req.Met(launchAgent(a.All[i], a.All[i].Resources)) })
		}
		if never && req.Passing {
			req.Needs = "had " + req.Needs + " so far"
		}
		f.keep(req.Rule, req.Needs, passed)
		if f.count == 0 {
			break
		}
		if !req.Passing {
			f.matching, f.constraints = f.remaining, f.constraints+";"+req.Needs
		}
	}
	return f
}

// largestFor describes the size in free that comes closest to meeting a driver's need, or returns "" if there is none.
func largestFor(n *Need, free []room.Size) string {
	if len(free) == 0 {
		return ""
	}
	size := sizeOf(n.Amounts())
	byCoverage := func(a, b room.Size) int { return cmp.Or(cmp.Compare(a.Coverage(size), b.Coverage(size)), a.Compare(b)) }
	best := slices.MaxFunc(free, byCoverage)
	return describeSize(best, n.GPUs > 0)
}

// describeSize returns a size in words, for users.
func describeSize(s room.Size, withGPUs bool) string {
	return wording.Room(s.Cores(), float64(s.MemMiB), float64(s.GPUs), withGPUs)
}
