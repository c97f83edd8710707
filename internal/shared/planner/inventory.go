package planner

import (
	"iter"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/index"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// AgentSnapshot is what a leader knows of the agents at one time. It is immutable.
//
// Its indexes are computed when they are first needed, and are shared with later snapshots for as long as they are true.
type AgentSnapshot struct {
	All         []*Agent // by id; indexes refer to positions in this list
	DriverScope OfferScope
	Inventory   func() *Inventory
	FreeRoom    *FreeRoomIndex

	listedUntil time.Time
}

// Inventory is the part of Known that launches and ordinary offers don't change.
type Inventory struct {
	Attributes  *index.Attributes
	Capacities  *index.Amounts // for drivers
	ForDrivers  index.Set      // the agents that Mesos is known to offer to them
	Schedulable index.Set      // are not going down for maintenance
	NumUnseen   int            // have not been heard of

	agents    []*Agent
	positions map[string]int // by id
	largest   *index.Amounts // for anybody
	withheld  index.Set
	fitting   index.Memo[shapeFor, bool]
	matched   index.Memo[string, bool]
}

type shapeFor struct {
	shape string
	OfferScope
}

// FreeRoomIndex is the part of Known that depends on the free room.
type FreeRoomIndex struct {
	ForDrivers func() *index.Amounts
	most       func() *index.Amounts // for anybody
}

// Tracker returns a memory that starts with these agents.
func (k *AgentSnapshot) Tracker() *AgentTracker {
	return &AgentTracker{drivers: k.DriverScope, agents: slices.Clone(k.All), listedUntil: k.listedUntil}
}

// Position returns where an agent is in All.
func (k *AgentSnapshot) Position(id string) (int, bool) { return position(k.All, id) }

// position returns where an agent is in a list that is sorted by id, or where it belongs.
func position(agents []*Agent, id string) (int, bool) {
	return slices.BinarySearchFunc(agents, id, func(a *Agent, id string) int { return strings.Compare(a.ID, id) })
}

func newInventory(agents []*Agent, drivers OfferScope) *Inventory {
	all := index.FirstN(len(agents))
	positions := make(map[string]int, len(agents))
	for i, a := range agents {
		positions[a.ID] = i
	}
	return &Inventory{
		agents: agents, positions: positions,
		Attributes:  index.NewAttributes(len(agents), func(i int) []mesos.Attribute { return agents[i].Attributes }),
		Capacities:  index.NewAmounts(len(agents), func(i int) room.Size { return agents[i].Capacity(drivers) }),
		largest:     index.NewAmounts(len(agents), func(i int) room.Size { return agents[i].most().size }),
		ForDrivers:  all.Where(func(i int) bool { return agents[i].Seen && agents[i].isFor(drivers) }),
		Schedulable: all.Where(func(i int) bool { return agents[i].Maintenance == nil && !agents[i].inactive }),
		withheld:    all.Where(func(i int) bool { return agents[i].isWithheld() }),
		NumUnseen:   all.Where(func(i int) bool { return !agents[i].Seen && !agents[i].inactive }).Len(),
	}
}

// isFor reports whether Mesos has anything on the agent for an audience.
func (a *Agent) isFor(to OfferScope) bool {
	return a.Capacity(to) != room.Size{} || !a.inactive && !a.onlyForGPUs() && len(a.reserved) == 0
}

// FeasibleAgents visits the agents of a set that could run a need once everything on them has ended.
func (r *Inventory) FeasibleAgents(n *Need, among index.Set) iter.Seq[*Agent] {
	return func(yield func(*Agent) bool) {
		matching := r.Attributes.Matching(n.Constraints)
		for i := r.largest.Next(matching, 0, n.Size); i >= 0; i = r.largest.Next(matching, i+1, n.Size) {
			if a := r.agents[i]; among.Has(i) && a.Capacity(n.OfferScope).Contains(n.Size) && n.isMet(a, nil) && !yield(a) {
				return
			}
		}
	}
}

// NotWithheld returns the agents of a set that Mesos is not known to withhold.
func (r *Inventory) NotWithheld(among index.Set) index.Set {
	return among.Where(func(i int) bool { return !r.withheld.Has(i) })
}

// CountWithheld counts the agents that have free room for a need, but that Mesos does not offer.
func (r *Inventory) CountWithheld(n *Need) (count int) {
	for i := range r.withheld.All() {
		a := r.agents[i]
		if a.Maintenance == nil && a.unoffered.Min(a.Capacity(n.OfferScope)).Contains(n.Size) && n.Constraints.Match(a.Attributes) && n.isMet(a, nil) {
			count++
		}
	}
	return count
}

// mayFit reports whether some agent may be able to run a need one day.
func (r *Inventory) mayFit(n *Need) bool {
	fits := func() bool {
		for range r.FeasibleAgents(n, r.Schedulable) {
			return true
		}
		return false
	}
	if n.EquivalenceKey == "" {
		return r.NumUnseen > 0 || fits()
	}
	return r.NumUnseen > 0 || r.fitting.Get(shapeFor{n.EquivalenceKey, n.OfferScope}, len(n.EquivalenceKey), fits)
}

// mayMatch reports whether some agent may meet the constraints of a need.
func (r *Inventory) mayMatch(n *Need) bool {
	return r.NumUnseen > 0 || r.matched.Get(n.EquivalenceKey, len(n.EquivalenceKey), func() bool { return r.Attributes.Matching(n.Constraints).Len() > 0 })
}

// agentToSpare returns the agent on which a driver must not run, because its executor fits nowhere else and
// they don't both fit there. It returns "" if there is none, or if the driver has no choice.
func (r *Inventory) agentToSpare(driver, executor *Need) string {
	var only *Agent
	for a := range r.FeasibleAgents(executor, r.Schedulable) {
		if only != nil {
			return ""
		}
		only = a
	}
	if only == nil || only.Capacity(executor.OfferScope).Contains(driver.Plus(executor.Size)) {
		return ""
	}
	if r.NumUnseen > 0 {
		return only.ID
	}
	for a := range r.FeasibleAgents(driver, r.Schedulable) {
		if a != only {
			return only.ID
		}
	}
	return ""
}
