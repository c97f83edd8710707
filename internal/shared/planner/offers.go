package planner

import (
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/index"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// Accept is all offers of one agent, which Mesos allows in one ACCEPT, and the drivers to launch on them.
type Accept struct {
	AgentID, Host  string
	OfferIDs       []string
	Resources      []mesos.Resource
	Drivers        []*fsm.Driver
	ExecutorAgents []string // for each driver, the agent with room for its first executor, or ""
}

// offer is an Accept in the making.
type offer struct {
	Accept
	attributes []mesos.Attribute
	window     *mesos.Unavailability

	place      int // in offers.all
	pool       *pool
	size, left room.Size
	ports      []uint64 // of its drivers
}

// holds reports whether a driver can be launched on an offer, beside those of the plan. o may be nil.
func (o *offer) holds(n *Need) bool {
	return o != nil && o.left.Contains(n.Size) && !overlap(n.Ports, o.ports) && n.isMet(o.pool.agent, o.Resources)
}

func overlap(a, b []uint64) bool {
	return slices.ContainsFunc(a, func(port uint64) bool { return slices.Contains(b, port) })
}

// merge combines the offers of each agent, in the order of their first.
func merge(offers []mesos.Offer) []*offer {
	all, byID := make([]*offer, 0, len(offers)), make(map[string]*offer, len(offers))
	storage, ids := make([]offer, len(offers)), make([]string, len(offers)) // saves two allocations for each
	for i := range offers {
		o := &offers[i]
		if m := byID[o.AgentID.Value]; m != nil {
			m.OfferIDs, m.Resources = append(m.OfferIDs, o.ID.Value), append(m.Resources, o.Resources...)
			continue
		}
		ids[i] = o.ID.Value
		m := &storage[i]
		m.Accept = Accept{AgentID: o.AgentID.Value, Host: o.Hostname, OfferIDs: ids[i : i+1 : i+1], Resources: slices.Clip(o.Resources)}
		m.attributes, m.window = o.Attributes, o.Unavailability
		m.place = len(all)
		all, byID[m.AgentID] = append(all, m), m
	}
	return all
}

// offers are those that the dispatcher holds.
type offers struct {
	all        []*offer
	attributes *index.Attributes
	left       *index.Amounts // what the drivers of the plan leave
	usable     *index.Amounts // what its claims leave of that
}

// readOffers connects the offers with their agents.
func (p *planning) readOffers() {
	all := merge(p.Offers)
	for _, o := range all {
		o.size = room.OfResources(o.Resources)
		o.left, o.pool = o.size, p.agentByID(o.AgentID)
		if o.pool == nil { // it has been lost since, or there are too many
			o.pool = &pool{agent: &Agent{ID: o.AgentID, Host: o.Host}, place: -1}
		}
		o.pool.offer, o.pool.fresh = o, true
	}
	p.offers.all = all
	p.offers.attributes = index.NewAttributes(len(all), func(i int) []mesos.Attribute { return all[i].attributes })
	p.offers.left = index.NewAmounts(len(all), func(i int) room.Size { return all[i].size })
	p.offers.usable = p.offers.left.Clone()
}

// isOffered reports whether an offer has room for a driver, claimed or not.
func (p *planning) isOffered(n *Need) bool {
	among := p.offers.attributes.Matching(n.Constraints)
	for i := p.offers.left.Next(among, 0, n.Size); i >= 0; i = p.offers.left.Next(among, i+1, n.Size) {
		if n.suits(p.offers.all[i].pool) {
			return true
		}
	}
	return false
}

// answerOffers sorts the offers into accepts and declines.
func (p *planning) answerOffers() {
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

// Hold is the agent whose offers the dispatcher keeps while a driver's claim there is not met. Other frameworks know
// nothing of claims, and would otherwise take whatever becomes free. It ends after HoldFor at the latest, and the other
// frameworks then get the offers for as long.
type Hold struct {
	DriverID string
	AgentID  string
	Until    time.Time
}

// holdOffers returns the offers that are kept, or nil.
func (p *planning) holdOffers() *offer {
	j := p.onAgents
	if j == nil || len(j.spots[0].pools) > 1 { // offers count toward a quota
		return nil
	}
	p.out.Hold = p.Hold
	if !p.Now.Before(p.Hold.Until) && p.Now.Before(p.Hold.Until.Add(p.HoldFor)) {
		return nil
	}
	in, own := j.spots[0].agent, room.Size{}
	for i := range j.spots {
		if j.spots[i].agent == in {
			own = own.Plus(j.spots[i].Size)
		}
	}
	if in.offer == nil || in.reserved != own || in.offer.size.Contains(j.spots[0].Size) { // an earlier job needs them, or they suffice
		p.out.Hold.AgentID = ""
		return nil
	}
	p.out.Hold.DriverID, p.out.Hold.AgentID = j.Driver, in.agent.ID
	if !p.Now.Before(p.Hold.Until) {
		p.out.Hold.Until = p.Now.Add(p.HoldFor)
	}
	p.wakeAt(p.out.Hold.Until.UnixMilli() + 1)
	p.out.HeldRoom = in.offer.size
	return in.offer
}

// holdInTurn finds an agent to hold for a driver, whatever runs there; see Round.RotateHolds.
func (p *planning) holdInTurn(j *job) *option {
	own, lasts := j.Driver == p.Hold.DriverID, p.Now.Before(p.Hold.Until)
	next := p.Hold.Until.Add(p.HoldFor)
	if own {
		p.out.Hold, next = p.Hold, next.Add(p.HoldFor) // other drivers go first
	}
	s := search{planning: p, job: j, reach: everything}
	switch {
	case own && lasts:
		j.previous = []Room{{Agent: p.Hold.AgentID, Driver: true}}
	case p.Now.Before(next):
		return nil
	default:
		j.previous, s.avoid = nil, p.Hold.AgentID
		if o := s.best(j.start[:1]); o != nil {
			return o
		}
		s.avoid = ""
	}
	return s.best(j.start[:1])
}
