package planner

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/index"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// pool is the room on an agent or under a Mesos quota, during one plan.
//
// Invariant: the free room and the holdings are as of the same log entry, and both reflect the grants. So nothing is both free and held.
type pool struct {
	agent *Agent // nil for a quota
	place int    // of the agent in Known.All
	fresh bool   // its free room still counts
	offer *offer // nil unless the dispatcher holds one
	quota *quota

	granted  room.Size // on an agent; see Grant
	reserved room.Size // by the plan's launches and claims
	ports    []uint64  // likewise
	started  room.Size // the part of reserved that drivers take which are launched without a claim
	lent     room.Size // the part of reserved that plain drivers may take; see Rules.LendsToPlainDrivers

	// Only set after readHoldings.
	ours     room.Size
	gone     room.Size // the part of ours that is leaving or taken
	holdings []*holding

	// Storage that saves allocations.
	alone [1]*pool
	few   [4]*holding
}

// known returns what is free in a pool before the plan, however long ago that was seen.
func (in *pool) known(to OfferScope) room.Size {
	if in.agent == nil {
		return in.quota.limit.Minus(in.quota.others).Minus(in.ours)
	}
	free := in.agent.Free(to).Excess(in.granted)
	if in.offer != nil && to.Role == "" && (to.AcceptsGPUs || !in.agent.onlyForGPUs()) {
		free = free.Max(in.offer.size)
	}
	return free
}

// free is like known, but counts only what has been seen lately.
func (in *pool) free(to OfferScope) room.Size {
	if !in.fresh {
		return room.Size{}
	}
	return in.known(to)
}

// vacant returns the free room that the plan has not given away.
func (in *pool) vacant(to OfferScope) room.Size { return in.free(to).Minus(in.reserved) }

// others returns what other frameworks hold.
func (in *pool) others() room.Size {
	if in.agent == nil {
		return in.quota.others
	}
	most := in.agent.most()
	if !in.fresh {
		most.free = room.Size{}
	}
	return most.size.Excess(most.free.Excess(in.granted).Plus(in.ours))
}

// agentAt returns the pool of the agent at a position.
func (p *planning) agentAt(place int) *pool {
	if p.agents[place] == nil {
		a := p.Agents.All[place]
		p.agents[place] = &pool{agent: a, place: place, fresh: p.IgnoreOfferTTL || p.Now.Before(a.until)}
		p.agents[place].alone[0] = p.agents[place]
	}
	return p.agents[place]
}

// agentByID returns the pool of an agent, or nil if it is unknown.
func (p *planning) agentByID(id string) *pool {
	if place, found := p.Agents.Inventory().positions[id]; found {
		return p.agentAt(place)
	}
	return nil
}

// quotasOf returns the Mesos quotas that limit the launches of a role. Mesos counts the work of a nested role toward
// the quota of its parent, but does not limit it by that.
func (p *planning) quotasOf(role string) (all []*pool) {
	var leftover *pool
	role = cmp.Or(role, p.Role)
	for _, in := range p.quotas {
		switch q := in.quota; {
		case !q.leftover && q.role == role:
			all = append(all, in)
		case !q.leftover:
		case q.role == "" && !slices.ContainsFunc(p.Master.exclusive, func(r string) bool { return covers(r, role) }),
			q.isLeftTo(role) && (leftover == nil || len(q.role) > len(leftover.quota.role)):
			leftover = in
		}
	}
	if leftover != nil {
		all = append(all, leftover)
	}
	return all
}

// reindex tells the indexes the most that any search can find on an agent without taking anything. No search may be
// under way.
func (p *planning) reindex(in *pool) {
	if in.agent == nil {
		return
	}
	var most room.Size
	if in.fresh {
		most = in.agent.most().free
	}
	if o := in.offer; o != nil {
		most = most.Max(o.size)
		p.offers.usable.Put(o.place, o.left.Min(in.vacant(p.Agents.DriverScope)).Max(room.Size{}))
	}
	if most = most.Plus(in.gone).Excess(in.reserved); in.place >= 0 && most != p.roomy().Of(in.place) {
		p.roomy().Put(in.place, most)
	}
}

// roomy returns the index of the room on all agents. It may overstate that.
func (p *planning) roomy() *index.Amounts {
	if p.index == nil {
		p.index = p.Agents.FreeRoom.most().Clone()
		for _, o := range p.offers.all {
			if place := o.pool.place; place >= 0 {
				p.index.Put(place, p.index.Of(place).Max(o.size))
			}
		}
	}
	return p.index
}
