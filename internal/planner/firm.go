package planner

import (
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file keeps firm guarantees. Preemption cannot take room back from drivers, from an application's last executor,
// or from the Mesos executors of fine-grained tasks. So such non-preemptible work must fit in the room outside the firm
// guarantees of other queues, which a plan treats as one more limit (planning.firmLimit):
//
//	quota = the room that the drivers' role can have - the sum of the firm guarantees
//	used  = the sum, over all queues, of the non-preemptible work beyond the queue's own firm guarantee
//
// For example, with 12 cores of which etl is firmly guaranteed 6, the drivers and first executors of other queues may
// take 6 cores. Their further executors may borrow the rest, because those can be preempted.

// readFirmRoom sets firmLimit, if any guarantee is firm.
func (p *planning) readFirmRoom() {
	var firm room.Size
	for _, g := range p.guarantees {
		firm = firm.Plus(g.firmSize)
	}
	if firm == (room.Size{}) {
		return
	}
	p.readHoldings()
	var capacity, used room.Size
	for i, a := range p.Agents.All {
		led := p.ledgerAt(i)
		free := led.lastKnownFree(p.Agents.DriverScope)
		// The agent has not been offered yet. Mesos may never offer it, and what is lent by mistake cannot be taken back.
		if a.Resources == nil && free != (room.Size{}) {
			free = room.Size{}
			p.out.WantsOffers = true
		}
		if a.Maintenance == nil { // what other frameworks hold does not count
			capacity = capacity.Plus(free.Plus(led.ours).Min(a.Capacity(p.Agents.DriverScope)))
		}
	}
	for _, led := range p.quotasOf("") {
		capacity = capacity.Min(led.quota.limit.Minus(led.quota.foreign))
	}
	for queue, size := range p.nonPreemptibleByQueue() {
		used = used.Plus(size.Excess(p.guarantees[queue].firmSize))
	}
	p.firmLimit = &limit{quota: restrictTo(capacity.Minus(firm), firm).Quota(), used: used.Usage()}
	p.firstExecutorMax = make(map[string]room.Size)
	p.out.WantsAgents = true // only the master's list shows that an agent has been drained
}

// nonPreemptibleByQueue returns how much of the drivers' room each queue holds with work that is never preempted. It
// includes the first executors that launched drivers have yet to get.
func (p *planning) nonPreemptibleByQueue() map[string]room.Size {
	sizes, hasExecutorWork := make(map[string]room.Size), make(map[string]bool)
	onDedicated := make(map[[2]string]room.Size) // how much has been counted so far, by agent and role
	for _, h := range p.holdings {
		// Work that may be on its role's reservation is not preempted for other roles either; see search.canReclaim.
		if !h.nonPreemptible && (!h.onReservation || h.role == "") {
			continue
		}
		size := h.Size
		if led := p.ledgerOf(h.agent); led != nil && h.kind != kindDriver {
			key := [2]string{h.agent, h.role}
			// The work is taken to fill its role's dedicated room first. Only the rest is the drivers' room.
			dedicated := led.agent.Capacity(OfferScope{Role: h.role, AcceptsGPUs: true}).Excess(led.agent.Capacity(p.Agents.DriverScope))
			size = size.Excess(dedicated.Excess(onDedicated[key]))
			onDedicated[key] = onDedicated[key].Plus(h.Size)
		}
		sizes[h.queue] = sizes[h.queue].Plus(size)
		hasExecutorWork[h.job] = hasExecutorWork[h.job] || h.kind != kindDriver
	}
	dedicatedJobs := make(map[string]bool)
	for _, c := range p.PreviousJobs {
		dedicatedJobs[c.Driver] = dedicatedJobs[c.Driver] || c.dedicated
	}
	for _, d := range p.launchedDrivers().withExecutors {
		// The driver was launched with room for an executor, and may ask for that at any time.
		if !hasExecutorWork[d.job] && !dedicatedJobs[d.job] {
			sizes[d.queue] = sizes[d.queue].Plus(d.executor.Size)
		}
	}
	p.addTentativeNonPreemptible(sizes)
	return sizes
}

// isUnreclaimable reports whether a role's work on an agent could hold room of a firm guarantee, and yet is never
// preempted for it.
//
// Invariant: room is only lent where it can be taken back. So isUnreclaimable and search.canReclaim both go by
// Agent.reservesFor.
func (p *planning) isUnreclaimable(agent, role string) bool {
	i, found := p.Agents.Position(agent)
	if !found || role == "" {
		return false
	}
	a := p.Agents.All[i]
	return a.reservesFor(role) && a.Capacity(p.Agents.DriverScope) != room.Size{}
}

// dedicatedRoom returns the unclaimed room on an agent that a scope can have, and the drivers cannot: a reservation, or
// an agent with GPUs. Such room is outside every guarantee.
func (p *planning) dedicatedRoom(led *ledger, scope OfferScope) room.Size {
	return led.available(scope).Excess(led.available(p.Agents.DriverScope).Max(room.Size{}))
}

// fitsDedicatedRoom reports whether some agent has enough dedicated room for a first executor. That only matters under
// a firm guarantee, so it is false without one.
func (p *planning) fitsDedicatedRoom(l *launch) bool {
	if p.firmLimit == nil || (l.Role == "" && l.GPUs == 0) {
		return false
	}
	for a := range p.Agents.Inventory().FeasibleAgents(&l.Need, p.Agents.Inventory().Schedulable) {
		if p.dedicatedRoom(p.ledgerOf(a.ID), l.OfferScope).Contains(l.Size) {
			return true
		}
	}
	return false
}

// hadDedicatedRoom reports whether the last plan had dedicated room for the first executor of the job with any of these
// IDs.
func (p *planning) hadDedicatedRoom(ids ...string) bool {
	return slices.ContainsFunc(ids, func(id string) bool { return p.PreviousJobs[id] != nil && p.PreviousJobs[id].dedicated })
}

// isExecutorCounted reports whether nonPreemptibleByQueue has counted the first executor of a running job already,
// because its driver was launched with room for it.
func (p *planning) isExecutorCounted(j *job) bool {
	return j.queued == nil && j.Driver != "" && p.Driver != nil && !p.hadDedicatedRoom(j.Driver, j.App)
}

// outsideGuarantee returns how much of what a job needs must fit outside the firm guarantees: the part that is not
// preemptible, not counted already, and not covered by a firm guarantee of the job's own queue.
func (p *planning) outsideGuarantee(j *job, needs fsm.Usage) fsm.Usage {
	size := room.OfUsage(needs)
	switch {
	case j.app != nil && j.app.FineGrained && len(j.app.AgentExecutors) > 0: // tasks may borrow, but not their executors
		size = size.Excess(j.settings.Task)
	case len(j.required) == 0 || len(j.placements) > 0: // further executors may borrow
		return fsm.Usage{}
	case j.required[len(j.required)-1].dedicated, p.isExecutorCounted(j):
		size = size.Excess(j.required[len(j.required)-1].Size)
	}
	if g := p.guarantees[j.queue]; g.firm {
		queue := p.limitOf(fsm.Account{Queue: j.queue})
		size = size.Excess(g.firmSize.Excess(room.OfUsage(queue.used.Plus(queue.claimed))))
	}
	return size.Usage()
}

// maxNonPreemptibleFor returns Allowance.MaxNonPreemptible for an application. firstExecutorMax is what the plan allows
// its first executor, and outside is the room outside the other queues' firm guarantees. A first executor must be in the
// plan, or several applications could take the same room. An agent's dedicated room is allowed in any case.
func (p *Plan) maxNonPreemptibleFor(
	v *fsm.View, a *fsm.App, role string, firstExecutorMax, outside room.Size,
) func(agent string) room.Size {
	allowed := firstExecutorMax
	switch {
	case len(a.AgentExecutors) > 0: // further Mesos executors of fine-grained tasks
		allowed = outside
	case hasExecutor(v, a): // further coarse-grained executors can be preempted
		return nil
	}
	agents := p.planning.Agents
	return func(id string) room.Size {
		if i, found := agents.Position(id); found {
			return allowed.Max(agents.All[i].Free(OfferScope{Role: role, AcceptsGPUs: true}).Excess(agents.All[i].Free(agents.DriverScope)))
		}
		return allowed
	}
}

// hasExecutor reports whether an application has a live executor that is not being killed.
func hasExecutor(v *fsm.View, a *fsm.App) (found bool) {
	v.Live(a.ID, func(e *fsm.Executor) bool {
		found = e.State != fsm.ExecutorDraining
		return !found
	})
	return found
}

// FirmWait returns the wait of an application that firm guarantees hold back, or else a zero Wait. agents are those
// whose free room the application has not been allowed, and enough reports whether a size would be of use to it.
func (p *Plan) FirmWait(a *fsm.App, allowed Allowance, agents []string, enough func(room.Size) bool) Wait {
	w := Wait{Cause: FirmGuarantee, firmQueues: p.planning.firmQueues()}
	needsNewExecutor := func(agent string) bool {
		return len(a.AgentExecutors) > 0 && a.OnAgent(agent) == nil && allowed.MaxNonPreemptible != nil
	}
	isNotLent := func(agent string) bool { return !enough(allowed.MaxBorrowable(agent, nil, fsm.Usage{})) }
	switch c := p.Jobs[a.ID]; {
	case c != nil && c.problem == problemFirm, slices.ContainsFunc(agents, needsNewExecutor): // w needs no detail
	case slices.ContainsFunc(agents, isNotLent):
		w.notLent = true
	default:
		return Wait{}
	}
	return w
}

// firmQueues returns the names of the queues with firm guarantees, for a message.
func (p *planning) firmQueues() string {
	var names []string
	for queue, g := range p.guarantees {
		if g.firm {
			names = append(names, fsm.Account{Queue: queue}.String())
		}
	}
	slices.Sort(names)
	return strings.Join(names, " and ")
}
