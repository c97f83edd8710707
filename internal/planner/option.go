package planner

import (
	"slices"
)

// This file has the result of a search (search.go), and the operations that enter it in the ledgers of a plan and take
// it out again.

// option is the result of a search: where its launches go, and which work must end before they fit.
type option struct {
	placements []placement // in the order of the launches
	reclaimed  []*holding
}

// placement is a launch together with the place in which it has room.
type placement struct {
	launch
	agent   *ledger   // nil if launch.agentsUnknown, or if the launch has room only under limits
	ledgers []*ledger // that of its agent, if any, and then those of its quotas
}

// driverPlacement returns the placement of the driver, or nil.
func (o *option) driverPlacement() *placement {
	return first(o.placements, func(pl *placement) bool { return pl.driver })
}

// executorPlacement returns the placement of the first executor or task, or nil.
func (o *option) executorPlacement() *placement {
	return first(o.placements, func(pl *placement) bool { return !pl.driver })
}

// first returns the first element that matches, or nil.
func first[T any](list []T, match func(*T) bool) *T {
	for i := range list {
		if match(&list[i]) {
			return &list[i]
		}
	}
	return nil
}

// placeOn returns the placement of a launch on a given agent. It does not check that there is room.
func (p *planning) placeOn(agent string, l *launch) placement {
	led := p.ledgerOf(agent)
	if led == nil { // the agent is full of other frameworks' work, or has not been seen yet
		led = &ledger{agent: &Agent{ID: agent}, pos: -1}
	}
	pl := placement{launch: *l, ledgers: p.quotasOf(l.Role)}
	pl.setAgent(led)
	return pl
}

// setAgent puts a placement that has only its quotas on an agent.
func (pl *placement) setAgent(led *ledger) {
	pl.agent = led
	if len(pl.ledgers) == 0 && led.self[0] != nil { // self saves an allocation, but only ledgerAt fills it in
		pl.ledgers = led.self[:]
	} else {
		pl.ledgers = slices.Insert(pl.ledgers, 0, led)
	}
}

// assign gives the room and the ports of a placement away in all its ledgers.
func (pl *placement) assign() {
	for _, led := range pl.ledgers {
		led.assigned = led.assigned.Plus(pl.Size)
	}
	if led := pl.agent; led != nil {
		led.ports = append(led.ports, pl.Ports...)
	}
}

// unassign undoes assign.
func (pl *placement) unassign() {
	for _, led := range pl.ledgers {
		led.assigned = led.assigned.Minus(pl.Size)
	}
	if led := pl.agent; led != nil {
		for _, port := range pl.Ports {
			i := slices.Index(led.ports, port)
			led.ports = slices.Delete(led.ports, i, i+1)
		}
	}
}

// apply reclaims the holdings of an option and assigns its placements. It does not update the indexes; see reindexAll.
func (p *planning) apply(o *option) {
	p.reclaim(o.reclaimed...)
	for i := range o.placements {
		o.placements[i].assign()
	}
}

// unapply undoes apply. It does not update the indexes either.
func (p *planning) unapply(o *option) {
	p.unreclaim(o.reclaimed...)
	for i := range o.placements {
		o.placements[i].unassign()
	}
}

// reindexAll calls reindex for each agent that an option affects.
func (p *planning) reindexAll(o *option) {
	for i := range o.placements {
		if led := o.placements[i].agent; led != nil {
			p.reindex(led)
		}
	}
	p.reindexHoldings(o.reclaimed)
}

// reindexHoldings calls reindex for each ledger in which one of the holdings has room.
func (p *planning) reindexHoldings(holdings []*holding) {
	for _, h := range holdings {
		for _, led := range h.ledgers {
			p.reindex(led)
		}
	}
}
