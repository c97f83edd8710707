package planner

import (
	"iter"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// AgentSnapshot is what a leader knows of the agents at one time. It is immutable, and safe for concurrent use.
//
// Its indexes are computed when they are first needed, and are shared with later snapshots for as long as they are
// valid. There are two sets of them, because the free room changes with every launch, and the rest rarely.
type AgentSnapshot struct {
	All         []*Agent   // sorted by ID; the indexes refer to positions in this list
	DriverScope OfferScope // the scope of the dispatcher's framework
	Inventory   func() *Inventory
	FreeRoom    *FreeRoomIndex

	listedUntil time.Time // see AgentTracker.listedUntil
	departures  []departure
}

// Inventory has the indexes of an AgentSnapshot that launches and ordinary offers don't change: which agents there are,
// how large they are, and which attributes they have. It tells whether a launch could ever run, whatever is free now.
type Inventory struct {
	Attributes  *AttributeIndex
	Capacities  *AmountIndex // the capacity of each agent for drivers
	ForDrivers  AgentSet     // the agents that Mesos is known to offer to drivers
	Schedulable AgentSet     // the agents that are active, and not going down for maintenance
	NumUnseen   int          // how many agents are known only because they run our work; see Agent.Seen

	total         room.Size               // the capacity of all agents together
	agents        []*Agent                // as of when it was built, so their free room may be out of date
	positions     map[string]int          // by ID
	maxCapacities *AmountIndex            // the largest capacity of each agent for any scope
	withheld      AgentSet                // see withheld.go
	fitMemo       BlockMemo[fitKey, bool] // the results of mayFit
	matchMemo     BlockMemo[string, bool] // the results of mayMatch, by Need.EquivalenceKey
}

// fitKey identifies the needs for which mayFit has the same result.
type fitKey struct {
	needKey string // Need.EquivalenceKey
	OfferScope
}

// FreeRoomIndex has the indexes of an AgentSnapshot that depend on the free room. They include free room that has
// expired, and must not be modified.
type FreeRoomIndex struct {
	ForDrivers  func() *AmountIndex // the free room of each agent for drivers
	forAnyScope func() *AmountIndex // the most that is free for any scope
}

// Tracker returns a new tracker that starts with the agents of the snapshot. Changing it does not affect the snapshot.
func (s *AgentSnapshot) Tracker() *AgentTracker {
	return &AgentTracker{driverScope: s.DriverScope, agents: slices.Clone(s.All), listedUntil: s.listedUntil}
}

// WasListed reports whether the master has listed the agents to this leader. Until then, their capacities are lower bounds.
func (s *AgentSnapshot) WasListed() bool { return !s.listedUntil.IsZero() }

// Position returns the index of an agent in All, and whether the agent is there.
func (s *AgentSnapshot) Position(id string) (int, bool) { return position(s.All, id) }

// position returns the index of an agent in a list that is sorted by ID, or the index at which it belongs.
func position(agents []*Agent, id string) (int, bool) {
	return slices.BinarySearchFunc(agents, id, func(a *Agent, id string) int { return strings.Compare(a.ID, id) })
}

// newInventory indexes agents, which must be sorted by ID. drivers is the scope of the dispatcher's framework.
func newInventory(agents []*Agent, drivers OfferScope) *Inventory {
	all := FirstAgents(len(agents))
	positions := make(map[string]int, len(agents))
	var total room.Size
	for i, a := range agents {
		positions[a.ID] = i
		total = total.Plus(a.maxShare().capacity)
	}
	return &Inventory{
		agents: agents, positions: positions, total: total,
		Attributes:    NewAttributeIndex(len(agents), func(i int) []mesos.Attribute { return agents[i].Attributes }),
		Capacities:    NewAmountIndex(len(agents), func(i int) room.Size { return agents[i].Capacity(drivers) }),
		maxCapacities: NewAmountIndex(len(agents), func(i int) room.Size { return agents[i].maxShare().capacity }),
		ForDrivers:    all.Where(func(i int) bool { return agents[i].Seen && agents[i].isOfferedTo(drivers) }),
		Schedulable:   all.Where(func(i int) bool { return agents[i].Maintenance == nil && !agents[i].inactive }),
		withheld:      all.Where(func(i int) bool { return agents[i].isWithheld() }),
		NumUnseen:     all.Where(func(i int) bool { return !agents[i].Seen && !agents[i].inactive }).Len(),
	}
}

// isOfferedTo reports whether Mesos has anything on the agent for a scope. An agent whose capacity is still unknown
// counts, unless it is known to be kept for others.
func (a *Agent) isOfferedTo(scope OfferScope) bool {
	return a.Capacity(scope) != room.Size{} || (!a.inactive && !a.onlyForGPUs() && len(a.reserved) == 0)
}

// FeasibleAgents visits the agents of a set that could run a need once everything on them has ended.
func (inv *Inventory) FeasibleAgents(n *Need, among AgentSet) iter.Seq[*Agent] {
	return func(yield func(*Agent) bool) {
		matching := inv.Attributes.Matching(n.Constraints)
		for i := inv.maxCapacities.Next(matching, 0, n.Size); i >= 0; i = inv.maxCapacities.Next(matching, i+1, n.Size) {
			if a := inv.agents[i]; among.Has(i) && a.Capacity(n.OfferScope).Contains(n.Size) && n.isMet(a, nil) && !yield(a) {
				return
			}
		}
	}
}

// HasFeasibleAgent reports whether any schedulable agent could run a need once everything on it has ended.
func (inv *Inventory) HasFeasibleAgent(n *Need) bool {
	for range inv.FeasibleAgents(n, inv.Schedulable) {
		return true
	}
	return false
}

// NotWithheld returns the agents of a set that Mesos is not known to withhold.
func (inv *Inventory) NotWithheld(among AgentSet) AgentSet {
	return among.Where(func(i int) bool { return !inv.withheld.Has(i) })
}

// CountWithheld counts the agents that have free room for a need, but that Mesos does not offer.
func (inv *Inventory) CountWithheld(n *Need) (count int) {
	for i := range inv.withheld.All() {
		a := inv.agents[i]
		free := a.withheld.Min(a.Capacity(n.OfferScope))
		if a.Maintenance == nil && free.Contains(n.Size) && n.Constraints.Match(a.Attributes) && n.isMet(a, nil) {
			count++
		}
	}
	return count
}

// mayFit reports whether some agent may be able to run a need one day. An unseen agent may have any size and
// attributes, so the result is true while there is one.
func (inv *Inventory) mayFit(n *Need) bool {
	fits := func() bool { return inv.HasFeasibleAgent(n) }
	if n.EquivalenceKey == "" {
		return inv.NumUnseen > 0 || fits()
	}
	return inv.NumUnseen > 0 || inv.fitMemo.Get(fitKey{n.EquivalenceKey, n.OfferScope}, len(n.EquivalenceKey), fits)
}

// mayMatch is like mayFit, but considers only the constraints of a need, which must have an EquivalenceKey.
func (inv *Inventory) mayMatch(n *Need) bool {
	matches := func() bool { return inv.Attributes.Matching(n.Constraints).Len() > 0 }
	return inv.NumUnseen > 0 || inv.matchMemo.Get(n.EquivalenceKey, len(n.EquivalenceKey), matches)
}

// agentToAvoid returns the ID of the agent on which a driver must not run, because its executor fits nowhere else and
// they don't both fit there. It returns "" if there is no such agent, or if the driver has no other choice.
func (inv *Inventory) agentToAvoid(driver, executor *Need) string {
	var only *Agent
	for a := range inv.FeasibleAgents(executor, inv.Schedulable) {
		if only != nil {
			return ""
		}
		only = a
	}
	if only == nil || only.Capacity(executor.OfferScope).Contains(driver.Plus(executor.Size)) {
		return ""
	}
	if inv.NumUnseen > 0 {
		return only.ID
	}
	for a := range inv.FeasibleAgents(driver, inv.Schedulable) {
		if a != only {
			return only.ID
		}
	}
	return ""
}
