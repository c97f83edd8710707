package localmesos

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// The allocator offers the agents' free resources to the frameworks. It runs on one goroutine, which sleeps until
// something may have changed what can be offered. Except for allocateLoop, allocate and wakeAllocator, the methods in
// this file expect Mesos.mu to be held.

// offer is an outstanding offer: its resources are offered to nobody else.
type offer struct {
	id        string
	framework *framework
	agent     *agent
	role      string
	resources mesos.Resources
}

// wakeAllocator requests a round of offers. It never blocks, and several requests may share one round.
func (m *Mesos) wakeAllocator() {
	select {
	case m.wakeup <- struct{}{}:
	default:
	}
}

// allocateLoop runs a round of offers after each wake-up, at least Options.AllocationInterval apart, until the Mesos is
// closed.
func (m *Mesos) allocateLoop() {
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-pause.C:
		}
		select {
		case <-m.ctx.Done():
			return
		case <-m.wakeup:
		}
		m.allocate()
		pause.Reset(m.opts.AllocationInterval)
	}
}

// allocClient is a framework in one of its roles, which is the unit that resources are offered to.
type allocClient struct {
	framework *framework
	role      string
}

// allocate runs one round of offers. It visits the agents in random order. Of the frameworks that may use an agent's
// resources, the one with the lowest share gets them all, as in Mesos' hierarchical allocator without quotas.
//
// It holds mu for only a few agents at a time, so that calls don't wait for a round over thousands. The state may
// therefore change during the round.
func (m *Mesos) allocate() {
	const agentsPerLock = 100
	newOffers := map[*framework][]mesos.Offer{}
	m.mu.Lock()
	defer m.mu.Unlock()
	for order := rand.Perm(len(m.agents)); m.leader != noLeader; {
		n := min(agentsPerLock, len(order))
		m.offerAgents(order[:n], newOffers)
		if order = order[n:]; len(order) == 0 {
			m.sendOffers(newOffers)
			return
		}
		m.mu.Unlock()
		runtime.Gosched()
		m.mu.Lock()
	}
}

// offerAgents makes offers for the agents at these indexes, and adds them to newOffers. It also sends their inverse
// offers.
func (m *Mesos) offerAgents(positions []int, newOffers map[*framework][]mesos.Offer) {
	clients, sorted := m.clients(), false
	for _, i := range positions {
		a := m.agents[i]
		if !a.connected || a.draining || a.deactivated {
			continue
		}
		m.sendInverseOffers(a)
		if len(clients) == 0 {
			continue
		}
		free := a.free()
		// Each offer changes a framework's share, so sort again after an agent that was offered.
		if !sorted {
			slices.SortStableFunc(clients, func(x, y allocClient) int { return compareShare(x.framework, y.framework) })
			sorted = true
		}
		for _, c := range clients {
			if len(free) == 0 {
				break
			}
			if rs := m.offerable(free, a, c); rs != nil {
				newOffers[c.framework] = append(newOffers[c.framework], m.makeOffer(a, c, rs))
				free = free.Minus(rs...)
				sorted = false
			}
		}
	}
}

// sendOffers sends the offers of a round in one event per framework, except those that were removed during the round.
func (m *Mesos) sendOffers(newOffers map[*framework][]mesos.Offer) {
	for f, offers := range newOffers {
		offers = slices.DeleteFunc(offers, func(o mesos.Offer) bool { return m.master.offers[o.ID.Value] == nil })
		if len(offers) > 0 {
			m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_OFFERS, Offers: &scheduler.Event_Offers{Offers: offers}})
		}
	}
}

// clients returns the connected frameworks in each role that they have not suppressed. They are sorted by ID and role,
// so that ties do not depend on the order of a map.
func (m *Mesos) clients() (all []allocClient) {
	for _, f := range m.master.frameworks {
		if f.stream == nil || !f.stream.isOpen() {
			continue
		}
		for _, role := range f.roles() {
			if !f.suppressed[role] {
				all = append(all, allocClient{f, role})
			}
		}
	}
	slices.SortFunc(all, func(x, y allocClient) int {
		return strings.Compare(x.framework.id+x.role, y.framework.id+y.role)
	})
	return all
}

// compareShare orders frameworks by their dominant share, lowest first. It approximates the cluster's totals with a
// fixed ratio of 4096 MiB per CPU, and ignores other resources.
func compareShare(x, y *framework) int {
	share := func(f *framework) float64 { return max(f.cpus, f.memory/4096) }
	if math.Abs(share(x)-share(y)) < 1e-9 {
		return 0
	}
	return cmp.Compare(share(x), share(y))
}

// offerable returns the part of free that may be offered to c now: what is unreserved or reserved for its role. It
// returns nil if that is too little for an offer, or if c has declined it.
func (m *Mesos) offerable(free mesos.Resources, a *agent, c allocClient) mesos.Resources {
	if scalarOf(a.total, "gpus") > 0 && !hasCapability(c.framework.info, mesos.FrameworkInfo_Capability_GPU_RESOURCES) {
		return nil // Mesos keeps agents with GPUs for frameworks that can use them
	}
	var rs mesos.Resources
	for i := range free {
		if free[i].IsAllocatableTo(c.role) {
			rs.Add1(free[i])
		}
	}
	if !isAllocatable(rs) || c.framework.isFiltered(a, c.role, rs) {
		return nil
	}
	return rs
}

// makeOffer records an offer of rs to c, and returns it in the form that the framework expects. It does not send the
// offer.
func (m *Mesos) makeOffer(a *agent, c allocClient, rs mesos.Resources) mesos.Offer {
	o := &offer{
		id:        fmt.Sprintf("%s-O%d", m.master.id, m.master.nextOffer),
		framework: c.framework, agent: a, role: c.role, resources: rs,
	}
	m.master.nextOffer++
	m.master.offers[o.id] = o
	a.offered.Add(rs...)
	c.framework.addToShare(rs)
	out := mesos.Offer{
		ID: mesos.OfferID{Value: o.id}, FrameworkID: mesos.FrameworkID{Value: c.framework.id},
		AgentID: mesos.AgentID{Value: a.id}, Hostname: a.hostname, URL: a.url(),
		Resources: forFramework(rs, c.framework, c.role), Attributes: a.attributes,
		ExecutorIDs: a.executorIDs(c.framework.id), Unavailability: a.unavailability,
	}
	if hasCapability(c.framework.info, mesos.FrameworkInfo_Capability_MULTI_ROLE) {
		out.AllocationInfo = &mesos.Resource_AllocationInfo{Role: &c.role}
	}
	return out
}

// addToShare adds rs to the resources that determine the framework's share.
func (f *framework) addToShare(rs mesos.Resources) {
	f.cpus += scalarOf(rs, "cpus")
	f.memory += scalarOf(rs, "mem")
}

// subtractFromShare undoes addToShare.
func (f *framework) subtractFromShare(rs mesos.Resources) {
	f.cpus -= scalarOf(rs, "cpus")
	f.memory -= scalarOf(rs, "mem")
}

// removeOffer ends an offer and frees its resources, without notifying the
// framework.
func (m *Mesos) removeOffer(o *offer) {
	delete(m.master.offers, o.id)
	o.agent.offered.Subtract(o.resources...)
	o.framework.subtractFromShare(o.resources)
	m.wakeAllocator()
}

// rescind ends an offer and notifies its framework.
func (m *Mesos) rescind(o *offer) {
	m.removeOffer(o)
	m.sendEvent(o.framework, &scheduler.Event{Type: scheduler.Event_RESCIND,
		Rescind: &scheduler.Event_Rescind{OfferID: mesos.OfferID{Value: o.id}}})
}

// rescindAll rescinds every outstanding offer of an agent.
func (m *Mesos) rescindAll(a *agent) {
	for _, o := range m.master.offers {
		if o.agent == a {
			m.rescind(o)
		}
	}
}
