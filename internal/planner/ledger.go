package planner

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// ledger accounts for the room on one agent or under one Mesos quota, during one plan. A launch needs room in the
// ledger of its agent, and in those of all quotas that limit its role.
//
//	lastKnownFree = what was last seen to be free, less the grants
//	free          = lastKnownFree if that is fresh, and otherwise nothing
//	available     = free - assigned
//
// available is negative where claims count on work that has yet to end. That work is then in releasing.
//
// Invariant: the free room and the holdings are as of the same log entry, and both reflect the grants. So nothing is
// both free and held.
type ledger struct {
	agent *Agent // nil for a quota
	pos   int    // the agent's index in AgentSnapshot.All; -1 if it is not there
	fresh bool   // the free room was seen recently enough to count; see OfferTTL
	offer *offer // nil unless the dispatcher holds offers of the agent
	quota *quota // nil for an agent

	granted   room.Size // taken on an agent by grants that are not in the state yet; see Grant
	assigned  room.Size // given away by the plan's launches and claims
	ports     []uint64  // the ports that the plan has given away
	launching room.Size // the part of assigned that no claim stands for: drivers without one, and tentative grants

	// These are only set after readHoldings.
	ours      room.Size  // held by our work, including what is terminating
	releasing room.Size  // held by work that is terminating or reclaimed
	holdings  []*holding // our work, except for what is terminating

	// Inline storage that saves allocations.
	self        [1]*ledger // backs a list that has only this ledger
	holdingsBuf [4]*holding
}

// lastKnownFree returns what is free for a scope before the plan gives anything away, however long ago that was seen.
func (led *ledger) lastKnownFree(scope OfferScope) room.Size {
	if led.agent == nil {
		return led.quota.limit.Minus(led.quota.foreign).Minus(led.ours)
	}
	free := led.agent.Free(scope).Excess(led.granted)
	// What the dispatcher is being offered is certainly free for the drivers' role.
	if led.offer != nil && scope.Role == "" && (scope.AcceptsGPUs || !led.agent.onlyForGPUs()) {
		free = free.Max(led.offer.size)
	}
	return free
}

// free is like lastKnownFree, but returns nothing if that is too old to count.
func (led *ledger) free(scope OfferScope) room.Size {
	if !led.fresh {
		return room.Size{}
	}
	return led.lastKnownFree(scope)
}

// available returns the free room that the plan has not given away. It may be negative.
func (led *ledger) available(scope OfferScope) room.Size { return led.free(scope).Minus(led.assigned) }

// foreign returns what other frameworks hold. On an agent, that is all room that is neither free nor ours.
func (led *ledger) foreign() room.Size {
	if led.agent == nil {
		return led.quota.foreign
	}
	share := led.agent.maxShare()
	if !led.fresh {
		share.free = room.Size{}
	}
	return share.capacity.Excess(share.free.Excess(led.granted).Plus(led.ours))
}

// ledgerAt returns the ledger of the agent at a position. Ledgers are created on demand, because many plans look at few
// agents.
func (p *planning) ledgerAt(pos int) *ledger {
	if p.ledgers[pos] == nil {
		a := p.Agents.All[pos]
		p.ledgers[pos] = &ledger{agent: a, pos: pos, fresh: p.IgnoreOfferTTL || p.Now.Before(a.freeUntil)}
		p.ledgers[pos].self[0] = p.ledgers[pos]
	}
	return p.ledgers[pos]
}

// ledgerOf returns the ledger of the agent with this ID, or nil if the agent is unknown.
func (p *planning) ledgerOf(id string) *ledger {
	if pos, found := p.Agents.Inventory().positions[id]; found {
		return p.ledgerAt(pos)
	}
	return nil
}

// quotasOf returns the ledgers of the Mesos quotas that limit the launches of a role: the role's own quota, and the
// most specific leftover quota that applies to it. Mesos counts the work of a nested role toward the quota of its
// parent, but does not limit it by that. An empty role is that of the drivers.
func (p *planning) quotasOf(role string) (ledgers []*ledger) {
	var leftover *ledger
	role = cmp.Or(role, p.Role)
	coversRole := func(r string) bool { return roleCovers(r, role) }
	for _, led := range p.quotas {
		switch q := led.quota; {
		case !q.leftover && q.role == role:
			ledgers = append(ledgers, led)
		case !q.leftover:
		case q.role == "" && !slices.ContainsFunc(p.Master.exclusiveRoles, coversRole):
			leftover = led
		case q.appliesTo(role) && (leftover == nil || len(q.role) > len(leftover.quota.role)): // the most specific role wins
			leftover = led
		}
	}
	if leftover != nil {
		ledgers = append(ledgers, leftover)
	}
	return ledgers
}

// reindex updates maxRoom and offerSet.unclaimed after a change to an agent's ledger. A search that calls it for a
// temporary change must call it again once it has undone that change.
func (p *planning) reindex(led *ledger) {
	if led.agent == nil {
		return
	}
	var maxFree room.Size
	if led.fresh {
		maxFree = led.agent.maxShare().free
	}
	if o := led.offer; o != nil {
		maxFree = maxFree.Max(o.size)
		p.offers.unclaimed.Put(o.pos, o.remaining.Min(led.available(p.Agents.DriverScope)).Max(room.Size{}))
	}
	if maxFree = maxFree.Plus(led.releasing).Excess(led.assigned); led.pos >= 0 && maxFree != p.maxRoom().Of(led.pos) {
		p.maxRoom().Put(led.pos, maxFree)
	}
}

// maxRoom returns the index with which searches skip the agents that are too full. For each agent, it has an upper
// bound on the room that any scope can find there without reclaiming anything. The agent's ledger has the last word.
func (p *planning) maxRoom() *AmountIndex {
	if p.roomIndex == nil {
		p.roomIndex = p.Agents.FreeRoom.forAnyScope().Clone()
		for _, o := range p.offers.all {
			if pos := o.ledger.pos; pos >= 0 {
				p.roomIndex.Put(pos, p.roomIndex.Of(pos).Max(o.size))
			}
		}
	}
	return p.roomIndex
}
