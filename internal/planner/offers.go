package planner

import (
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file handles the offers of a round. Mesos lets one ACCEPT use several offers of the same agent, so they are
// merged into one offer per agent. The plan places drivers on those, and finally declines the rest, except for an offer
// hold.

// Accept is one ACCEPT call: all offers of one agent, and the drivers to launch on them.
type Accept struct {
	AgentID, Host  string
	OfferIDs       []string
	Resources      []mesos.Resource // the resources of all offers in OfferIDs
	Drivers        []*fsm.Driver
	ExecutorAgents []string // for each driver, the agent with room for its first executor, or ""
}

// offer is the merged offers of one agent during a plan. It becomes an Accept if any driver is launched on it.
type offer struct {
	Accept
	attributes  []mesos.Attribute
	maintenance *mesos.Unavailability

	pos             int       // the index in offerSet.all
	ledger          *ledger   // the agent's ledger
	size, remaining room.Size // before and after the drivers of the plan
	ports           []uint64  // taken by those drivers
}

// fits reports whether a driver can be launched on the offer, beside those that the plan launches there already. It
// ignores claims. o may be nil.
func (o *offer) fits(n *Need) bool {
	return o != nil && o.remaining.Contains(n.Size) && !portsOverlap(n.Ports, o.ports) && n.isMet(o.ledger.agent, o.Resources)
}

// portsOverlap reports whether a and b have a port in common.
func portsOverlap(a, b []uint64) bool {
	return slices.ContainsFunc(a, func(port uint64) bool { return slices.Contains(b, port) })
}

// mergeOffers combines the offers of each agent, and returns them in the order of each agent's first offer.
func mergeOffers(offers []mesos.Offer) []*offer {
	all, byID := make([]*offer, 0, len(offers)), make(map[string]*offer, len(offers))
	storage, ids := make([]offer, len(offers)), make([]string, len(offers)) // saves two allocations for each offer
	for i := range offers {
		o := &offers[i]
		if merged := byID[o.AgentID.Value]; merged != nil {
			merged.OfferIDs = append(merged.OfferIDs, o.ID.Value)
			merged.Resources = append(merged.Resources, o.Resources...)
			continue
		}
		ids[i] = o.ID.Value
		merged := &storage[i]
		merged.Accept = Accept{
			AgentID: o.AgentID.Value, Host: o.Hostname, OfferIDs: ids[i : i+1 : i+1], Resources: slices.Clip(o.Resources),
		}
		merged.attributes, merged.maintenance = o.Attributes, o.Unavailability
		merged.pos = len(all)
		all = append(all, merged)
		byID[merged.AgentID] = merged
	}
	return all
}

// offerSet has the offers of a round, with indexes by position in all.
type offerSet struct {
	all        []*offer
	attributes *AttributeIndex
	remaining  *AmountIndex // what the drivers of the plan leave of each offer
	unclaimed  *AmountIndex // what its claims leave of that
}

// readOffers merges and indexes the offers of the round, and links each with the ledger of its agent. An offer is proof
// of free room, so that ledger is fresh.
func (p *planning) readOffers() {
	all := mergeOffers(p.Offers)
	for _, o := range all {
		o.size = room.OfResources(o.Resources)
		o.remaining = o.size
		o.ledger = p.ledgerOf(o.AgentID)
		if o.ledger == nil { // the agent has been lost since, or is beyond maxAgents
			o.ledger = &ledger{agent: &Agent{ID: o.AgentID, Host: o.Host}, pos: -1}
		}
		o.ledger.offer, o.ledger.fresh = o, true
	}
	p.offers.all = all
	p.offers.attributes = NewAttributeIndex(len(all), func(i int) []mesos.Attribute { return all[i].attributes })
	p.offers.remaining = NewAmountIndex(len(all), func(i int) room.Size { return all[i].size })
	p.offers.unclaimed = p.offers.remaining.Clone()
}

// isOffered reports whether any offer has room for a driver, whether or not that room is claimed.
func (p *planning) isOffered(n *Need) bool {
	among := p.offers.attributes.Matching(n.Constraints)
	for i := p.offers.remaining.Next(among, 0, n.Size); i >= 0; i = p.offers.remaining.Next(among, i+1, n.Size) {
		if n.isFeasibleOn(p.offers.all[i].ledger) {
			return true
		}
	}
	return false
}

// decideOffers sorts the offers into accepts and declines. An unused offer is kept if it is held, or if the plan has
// stopped at MaxLaunches.
func (p *planning) decideOffers() {
	held := p.holdOffers()
	for _, o := range p.offers.all {
		switch {
		case len(o.Drivers) > 0:
			p.out.Accepts = append(p.out.Accepts, o.Accept)
		case !p.out.More && o != held:
			p.out.Declines = append(p.out.Declines, o.OfferIDs...)
		}
	}
}

// Hold is an offer hold: the dispatcher keeps the offers of one agent while a driver's claim there is not met. Other
// frameworks know nothing of claims, and would otherwise take whatever becomes free. A hold lasts for Rules.HoldFor at
// most, and the other frameworks then get the offers for as long before the next one begins.
type Hold struct {
	DriverID string
	AgentID  string    // empty if no offers are kept at the moment
	Until    time.Time // in log time
}

// holdOffers decides the plan's offer hold, which is for the first queued driver among agentClaimants. It returns the offer to
// keep, or nil.
func (p *planning) holdOffers() *offer {
	first := slices.IndexFunc(p.agentClaimants, func(j *job) bool { return j.queued != nil })
	if first < 0 {
		return nil
	}
	j := p.agentClaimants[first]
	if underQuota := len(j.placements[0].ledgers) > 1; underQuota { // held offers would count toward the Mesos quota
		return nil
	}
	p.out.Hold = p.Hold
	if !p.Now.Before(p.Hold.Until) && p.Now.Before(p.Hold.Until.Add(p.HoldFor)) { // the pause after a hold
		return nil
	}
	led, claimed := j.placements[0].agent, room.Size{}
	for i := range j.placements {
		if j.placements[i].agent == led {
			claimed = claimed.Plus(j.placements[i].Size)
		}
	}
	// Keep no offers that an earlier job needs too, or that are large enough for the driver already.
	if led.offer == nil || led.assigned != claimed || led.offer.size.Contains(j.placements[0].Size) {
		p.out.Hold.AgentID = ""
		return nil
	}
	p.out.Hold.DriverID, p.out.Hold.AgentID = j.Driver, led.agent.ID
	if !p.Now.Before(p.Hold.Until) {
		p.out.Hold.Until = p.Now.Add(p.HoldFor)
	}
	p.replanAt(p.out.Hold.Until.UnixMilli() + 1)
	p.out.HeldRoom = led.offer.size
	return led.offer
}
