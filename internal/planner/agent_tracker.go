package planner

import (
	"cmp"
	"slices"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file tracks the free room on the agents. Mesos never reports that directly, so AgentTracker combines three
// sources: the offers to any of our frameworks, the master's list of agents (master.go), and the launches and ends of
// our own work in the log.
//
// Offers and the log race. Mesos may offer the room of ended work before that end is committed, and the room must then
// not be added a second time (Agent.earlyGain). An offer just after an end may have only a part of the free room, and
// must not lower it (Agent.partialUntil).

// AgentTracker remembers the free room on the agents. It learns that from offers and from the master, and follows the
// launches and ends of our work in between. It is not safe for concurrent use, but the results of Snapshot are.
type AgentTracker struct {
	// HeldAgent is the ID of the agent whose offers the dispatcher keeps. Other offers show only the rest of its free room.
	HeldAgent string

	driverScope      OfferScope
	agents           []*Agent       // sorted by ID
	positions        map[string]int // where each agent was last found in agents; only a hint
	now              time.Time      // the log time of the latest observation
	listedUntil      time.Time      // until then, the master's list takes precedence over offers
	numInMaintenance int            // the agents whose Maintenance is set
	departures       []departure    // oldest first
	offerRequests

	// The latest snapshot and its indexes. Each is nil if it is out of date; see put.
	snapshot  *AgentSnapshot
	inventory func() *Inventory
	freeIndex *FreeRoomIndex
}

// NewAgentTracker returns a tracker that initially knows the agents that run our work in v, because a full agent sends
// no offers to a new leader. drivers is the scope of the dispatcher's framework.
func NewAgentTracker(v *fsm.View, drivers OfferScope) *AgentTracker {
	t := &AgentTracker{driverScope: drivers}
	for h := range holdingsIn(&Snapshot{View: v}) {
		t.recordLaunch(h.agent, h.host, h.Size)
	}
	return t
}

// position returns the index of an agent in t.agents, or the index at which it belongs. It tries the last known index
// before a binary search, because a round of offers looks up every agent, and they rarely move.
func (t *AgentTracker) position(id string) (int, bool) {
	if i := t.positions[id]; i < len(t.agents) && t.agents[i].ID == id {
		return i, true
	}
	i, found := position(t.agents, id)
	if found {
		if t.positions == nil {
			t.positions = make(map[string]int)
		}
		t.positions[t.agents[i].ID] = i
	}
	return i, found
}

// edit returns a copy of an agent's record, or a new one, to be changed and passed to put.
func (t *AgentTracker) edit(id string) *Agent {
	a := Agent{ID: id}
	if i, found := t.position(id); found {
		a = *t.agents[i]
		a.reserved = slices.Clone(a.reserved)
	}
	return &a
}

// put stores an agent's record, and discards the snapshot and the indexes that the change invalidates. It ignores a new
// agent if there are maxAgents already.
func (t *AgentTracker) put(a *Agent) {
	i, found := t.position(a.ID)
	switch {
	case found:
		old := t.agents[i]
		if a.inactive {
			t.recordDeparture(old)
		}
		if old.Maintenance != nil {
			t.numInMaintenance--
		}
		if !sameInInventory(old, a) {
			t.inventory, t.freeIndex = nil, nil
		} else if t.freeIndex != nil && !sameFreeRoom(old, a) {
			t.freeIndex = nil
		}
		t.agents[i] = a
	case len(t.agents) < maxAgents:
		t.agents = slices.Insert(t.agents, i, a)
		t.inventory, t.freeIndex = nil, nil
	default:
		return
	}
	t.snapshot = nil
	if a.Maintenance != nil {
		t.numInMaintenance++
	}
}

// ObserveOffers records the offers that a framework with this scope holds. They must include all that it holds of each
// agent, because their sum is taken to be the agent's free room. now is the log time.
func (t *AgentTracker) ObserveOffers(scope OfferScope, offers []mesos.Offer, now time.Time) {
	t.now = now
	for _, o := range mergeOffers(offers) {
		a := t.edit(o.AgentID)
		// While the master's list is current, an offer does not change the free room, unless it proves the list wrong.
		listPrevails := a.Seen && !a.inactive && !a.isWithheld() && now.Before(t.listedUntil)
		a.Host, a.Attributes = o.Host, o.attributes
		a.Resources = o.Resources
		a.Maintenance = o.maintenance
		a.hasGPUs = a.hasGPUs || room.OfResources(o.Resources).GPUs > 0
		a.offeredToAll = a.offeredToAll || !scope.AcceptsGPUs
		if !listPrevails {
			before := a.maxShare().free
			partial := a.ID == t.HeldAgent || now.Before(a.partialUntil)
			a.applyOffer(scope.Role, partial)
			a.recordGain(a.maxShare().free.Excess(before), now)
		}
		a.Seen, a.SeenAt = true, now
		a.freeUntil = laterOf(a.freeUntil, now.Add(OfferTTL))
		// The offer proves that the agent is active, and that Mesos does not withhold it.
		a.inactive = false
		a.withheld = room.Size{}
		a.unofferedSince = now
		t.put(a)
	}
	if len(offers) > 0 {
		t.observeRequest(offers[0].FrameworkID.Value, scope)
	}
}

// ObserveLaunch records a launch of this size that ObserveChange does not follow, such as that of a driver. It ignores
// an unknown agent.
func (t *AgentTracker) ObserveLaunch(id string, size room.Size) {
	if _, found := t.position(id); found {
		t.recordLaunch(id, "", size)
	}
}

// ObserveChange follows a committed change: the end of any of our work, or the launch of an executor or a task. now is
// the log time, or zero if it is unknown.
func (t *AgentTracker) ObserveChange(c *fsm.Change, now time.Time) {
	t.now = laterOf(t.now, now)
	t.observeNewJob(c)
	switch e, d := c.Executor, c.Driver; {
	case e != nil && c.Event == fsm.EventLaunch:
		t.recordLaunch(e.AgentID, e.Host, SizeOfExecutor(e))
	case e != nil && e.State.Terminal():
		t.recordEnd(e.AgentID, SizeOfExecutor(e), now)
	case d != nil && fsm.DriverState(c.From).Active() && !d.State.Active():
		t.recordEnd(d.Current().AgentID, SizeOfDriver(d), now)
	}
}

// recordLaunch takes a launch off the free room of an agent. It adds the agent if that is unknown.
func (t *AgentTracker) recordLaunch(id, host string, size room.Size) {
	a := t.edit(id)
	if !a.Seen {
		a.Host = cmp.Or(host, a.Host)
	}
	a.addFree(size.Times(-1))
	t.put(a)
}

// recordEnd adds the room of ended work to the free room of a known agent, which then counts for another OfferTTL.
func (t *AgentTracker) recordEnd(id string, size room.Size, now time.Time) {
	if _, found := t.position(id); found {
		a := t.edit(id)
		if a.Seen && !now.IsZero() && now.Before(a.earlyGainUntil) { // an offer may have shown this end already
			a.skippedEnds = a.skippedEnds.Plus(size.Min(a.earlyGain))
			size, a.earlyGain = size.Excess(a.earlyGain), a.earlyGain.Excess(size)
		}
		a.addFree(size)
		a.freeUntil = laterOf(a.freeUntil, t.now.Add(OfferTTL))
		a.partialUntil = now.Add(offerRaceWindow)
		t.put(a)
	}
}

// EndMaintenance forgets the maintenance windows that are over. now is the time of day, not the log time.
func (t *AgentTracker) EndMaintenance(now time.Time) {
	if t.numInMaintenance == 0 {
		return
	}
	for _, a := range t.agents {
		if a.Maintenance != nil && !mesosutil.InMaintenance(a.Maintenance, now) {
			updated := *a
			updated.Maintenance = nil
			t.put(&updated)
		}
	}
}

// ObserveLoss is Forget for an agent that Mesos has lost at the log time now.
func (t *AgentTracker) ObserveLoss(id string, now time.Time) (host string) {
	t.now = laterOf(t.now, now)
	return t.Forget(id)
}

// Forget removes an agent from the tracker, and returns its host if that was known.
func (t *AgentTracker) Forget(id string) (host string) {
	i, found := t.position(id)
	if !found {
		return ""
	}
	a := t.agents[i]
	t.recordDeparture(a)
	if a.Maintenance != nil {
		t.numInMaintenance--
	}
	t.agents = slices.Delete(t.agents, i, i+1)
	delete(t.positions, id)
	t.snapshot = nil
	t.inventory, t.freeIndex = nil, nil
	return a.Host
}

// Snapshot returns a snapshot of the agents. It returns the previous one if nothing has changed, and otherwise copies a
// pointer for each agent.
func (t *AgentTracker) Snapshot() *AgentSnapshot {
	if t.snapshot != nil {
		return t.snapshot
	}
	agents, drivers := slices.Clone(t.agents), t.driverScope
	if t.inventory == nil {
		t.inventory = sync.OnceValue(func() *Inventory { return newInventory(agents, drivers) })
	}
	if t.freeIndex == nil {
		indexOf := func(free func(*Agent) room.Size) func() *AmountIndex {
			return sync.OnceValue(func() *AmountIndex {
				return NewAmountIndex(len(agents), func(i int) room.Size { return free(agents[i]) })
			})
		}
		t.freeIndex = &FreeRoomIndex{
			ForDrivers:  indexOf(func(a *Agent) room.Size { return a.Free(drivers) }),
			forAnyScope: indexOf(func(a *Agent) room.Size { return a.maxShare().free }),
		}
	}
	t.snapshot = &AgentSnapshot{agents, drivers, t.inventory, t.freeIndex, t.listedUntil, t.departures}
	return t.snapshot
}

// sameInInventory reports whether two records of an agent agree in everything from which an Inventory is built.
func sameInInventory(a, b *Agent) bool {
	sameCapacity := func(x, y roleShare) bool { return x.capacity == y.capacity }
	same := sameCapacity(a.unreserved, b.unreserved) && slices.EqualFunc(a.reserved, b.reserved, sameCapacity) &&
		a.Seen == b.Seen && a.onlyForGPUs() == b.onlyForGPUs() && a.inactive == b.inactive && a.withheld == b.withheld &&
		(a.Maintenance == nil) == (b.Maintenance == nil) && a.Host == b.Host && len(a.Attributes) == len(b.Attributes)
	for i := 0; same && i < len(a.Attributes); i++ {
		same = a.Attributes[i].Equal(&b.Attributes[i])
	}
	return same
}

// sameFreeRoom reports whether two records of an agent have the same shares and offered resources.
func sameFreeRoom(a, b *Agent) bool {
	same := a.unreserved == b.unreserved && slices.Equal(a.reserved, b.reserved) && len(a.Resources) == len(b.Resources)
	for i := 0; same && i < len(a.Resources); i++ {
		same = a.Resources[i].Equal(&b.Resources[i])
	}
	return same
}

// laterOf returns the later of two times.
func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
