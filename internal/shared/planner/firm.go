package planner

import (
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// readFirmRoom makes a limit of the room outside the firm guarantees. It holds the work that is never preempted.
func (p *planning) readFirmRoom() {
	var firm room.Size
	for _, g := range p.guarantees {
		firm = firm.Plus(g.kept)
	}
	if firm == (room.Size{}) {
		return
	}
	p.readHoldings()
	var all, used room.Size
	for i, a := range p.Agents.All {
		in := p.agentAt(i)
		free := in.known(p.Agents.DriverScope)
		// Mesos may never offer it, and what is lent by mistake cannot be taken back.
		if a.Resources == nil && free != (room.Size{}) {
			free, p.out.WantsOffers = room.Size{}, true
		}
		if a.Maintenance == nil {
			all = all.Plus(free.Plus(in.ours).Min(a.Capacity(p.Agents.DriverScope)))
		}
	}
	for _, in := range p.quotasOf("") {
		all = all.Min(in.quota.limit.Minus(in.quota.others))
	}
	for queue, size := range p.fixedByQueue() {
		used = used.Plus(size.Excess(p.guarantees[queue].kept))
	}
	p.firm = &limit{quota: onlyOf(all.Minus(firm), firm).Quota(), used: used.Usage()}
	p.first = make(map[string]room.Size)
	p.out.WantsAgents = true // no offer says that an agent has been drained, and a first executor cannot be taken back
}

// fixedByQueue returns how much of the drivers' room each queue holds with work that is never preempted.
func (p *planning) fixedByQueue() map[string]room.Size {
	fixed, served := make(map[string]room.Size), make(map[string]bool)
	apart := make(map[[2]string]room.Size) // by agent and role
	for _, h := range p.holdings {
		if !h.fixed && (!h.onReservation || h.role == "") { // see mayTake
			continue
		}
		size := h.Size
		if in := p.agentByID(h.agent); in != nil && h.kind != aDriver {
			key := [2]string{h.agent, h.role}
			size = size.Excess(in.agent.Capacity(OfferScope{h.role, true}).Excess(in.agent.Capacity(p.Agents.DriverScope)).Excess(apart[key]))
			apart[key] = apart[key].Plus(h.Size)
		}
		fixed[h.queue], served[h.job] = fixed[h.queue].Plus(size), served[h.job] || h.kind != aDriver
	}
	apartJobs := make(map[string]bool)
	for _, c := range p.PreviousJobs {
		apartJobs[c.Driver] = apartJobs[c.Driver] || c.apart
	}
	for _, d := range p.launchedDrivers().withExecutors {
		if !served[d.job] && !apartJobs[d.job] { // it was launched with room for an executor, and may ask for that at any time
			fixed[d.queue] = fixed[d.queue].Plus(d.executor.Size)
		}
	}
	p.addTentativeFixed(fixed)
	return fixed
}

// cannotTakeBack reports whether a role's work on an agent could hold room of a firm guarantee, and yet is never preempted for it.
//
// Invariant: room is only lent where it can be taken back. So this and search.mayTake both go by Agent.reservesFor.
func (p *planning) cannotTakeBack(agent, role string) bool {
	i, found := p.Agents.Position(agent)
	if !found || role == "" {
		return false
	}
	a := p.Agents.All[i]
	return a.reservesFor(role) && a.Capacity(p.Agents.DriverScope) != room.Size{}
}

// apart returns the unclaimed room on an agent that an audience can have, and the drivers cannot: a reservation, or an
// agent with GPUs. Such room is outside every guarantee.
func (p *planning) apart(in *pool, to OfferScope) room.Size {
	return in.vacant(to).Excess(in.vacant(p.Agents.DriverScope).Max(room.Size{}))
}

// canRunApart reports whether a queued driver's executor has such room.
func (p *planning) canRunApart(l *launch) bool {
	if p.firm == nil || l.Role == "" && l.GPUs == 0 {
		return false
	}
	for a := range p.Agents.Inventory().FeasibleAgents(&l.Need, p.Agents.Inventory().Schedulable) {
		if p.apart(p.agentByID(a.ID), l.OfferScope).Contains(l.Size) {
			return true
		}
	}
	return false
}

// wasApart reports whether the last plan had such room for a job's first executor.
func (p *planning) wasApart(ids ...string) bool {
	return slices.ContainsFunc(ids, func(id string) bool { return p.PreviousJobs[id] != nil && p.PreviousJobs[id].apart })
}

// isCharged reports whether the launch of a running job's driver has counted its first executor as fixed work.
func (p *planning) isCharged(j *job) bool {
	return j.queued == nil && j.Driver != "" && p.Driver != nil && !p.wasApart(j.Driver, j.App)
}

// outsideGuarantee returns how much of what a job needs must fit outside the firm guarantees.
func (p *planning) outsideGuarantee(j *job, needs fsm.Usage) fsm.Usage {
	size := room.OfUsage(needs)
	switch {
	case j.app != nil && j.app.FineGrained && len(j.app.AgentExecutors) > 0: // tasks may borrow, but not their executors
		size = size.Excess(j.settings.Task)
	case len(j.start) == 0 || len(j.spots) > 0: // further executors may borrow
		return fsm.Usage{}
	case j.start[len(j.start)-1].apart, p.isCharged(j):
		size = size.Excess(j.start[len(j.start)-1].Size)
	}
	if g := p.guarantees[j.queue]; g.firm {
		queue := p.limitOf(fsm.Account{Queue: j.queue})
		size = size.Excess(g.kept.Excess(room.OfUsage(queue.used.Plus(queue.claimed))))
	}
	return size.Usage()
}

// fixedFor returns Allowance.Fixed. A first executor must be in the plan, or several applications could take the same room.
func (p *Plan) fixedFor(v *fsm.View, a *fsm.App, role string, first, outside room.Size) func(agent string) room.Size {
	most := first
	switch {
	case len(a.AgentExecutors) > 0:
		most = outside
	case hasExecutor(v, a):
		return nil
	}
	agents := p.planning.Agents
	return func(id string) room.Size {
		if i, found := agents.Position(id); found {
			return most.Max(agents.All[i].Free(OfferScope{role, true}).Excess(agents.All[i].Free(agents.DriverScope)))
		}
		return most
	}
}

func hasExecutor(v *fsm.View, a *fsm.App) (found bool) {
	v.Live(a.ID, func(e *fsm.Executor) bool {
		found = e.State != fsm.ExecutorDraining
		return !found
	})
	return found
}

// FirmWait returns the wait of an application that firm guarantees hold back, or else zero. left has the agents whose free
// room it has not been allowed, and enough reports whether a size would be of use to it.
func (p *Plan) FirmWait(a *fsm.App, allowed Allowance, left []string, enough func(room.Size) bool) Wait {
	w := Wait{Cause: FirmGuarantee, firm: p.planning.firmQueues()}
	isOutside := func(agent string) bool {
		return len(a.AgentExecutors) > 0 && a.OnAgent(agent) == nil && allowed.MaxNonPreemptible != nil
	}
	isNotLent := func(agent string) bool { return !enough(allowed.MaxBorrowable(agent, nil, fsm.Usage{})) }
	switch c := p.Jobs[a.ID]; {
	case c != nil && c.problem == outside, slices.ContainsFunc(left, isOutside):
	case slices.ContainsFunc(left, isNotLent):
		w.notLent = true
	default:
		return Wait{}
	}
	return w
}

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
