package backend

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// spreadAfter is how long room under a limit must stay unused before it goes to a further executor.
// Executors stay, so they would otherwise take more and more of the limit away from tasks, whenever another
// agent happens to be offered first.
const spreadAfter = 2 * time.Second

// taskSize returns the least that the scheduler must be offered for a task, with or without a new executor.
func (s *Settings) taskSize(first bool) fsm.Usage {
	return s.sizeOf(int(s.TaskCPUs), first)
}

func (s *Settings) sizeOf(cores int, first bool) fsm.Usage {
	size := fsm.UsageOf(float64(cores), 0)
	if first {
		size = size.Plus(fsm.UsageOf(s.AgentExecutorCores, s.MemoryMiB))
	}
	return size
}

// want returns what the application needs for its next task.
func (f *finePolicy) want() board.Request {
	a, found := f.fine.app()
	if !found || a.Stopped || f.fine.member.Load() == nil {
		return board.Request{}
	}
	w := board.Request{App: a, Sizes: []fsm.Usage{f.fine.settings.taskSize(true)}, Idle: true}
	if len(a.AgentExecutors) > 0 {
		w.Sizes = append(w.Sizes, f.fine.settings.taskSize(false))
	}
	f.fine.cfg.State.View().Live(a.ID, func(*fsm.Executor) bool {
		w.Idle = false
		return false
	})
	return w
}

// planLimits is what finePlan.applyLimits depends on.
type planLimits struct {
	allowed planner.Allowance
	spread  bool              // new executors may be started although the limits don't allow all offers
	unused  map[string]uint64 // agents for which the scheduler had no task; higher if more recently
}

// applyLimits cuts the usable offers down to what the application may launch in total. If the limits don't allow
// all, agents with an executor come first, unless the scheduler has no use for them. It returns what the
// remaining offers add up to. Its only side effect is on the plan.
func (p *finePlan) applyLimits(set *Settings, r planLimits) (sum fsm.Usage) {
	refuse := fineRefuse
	var executors fsm.Usage // that would be started
	p.usable = slices.DeleteFunc(p.usable, func(g *agentOffers) bool {
		kept, _ := r.allowed.ClaimedByOthers(g.agentID, g.left)
		g.most = int(math.Floor(g.cpus(set) - kept.Cores() + 1e-9))
		if mem := float64(kept.MemMiB); g.most < int(set.TaskCPUs) ||
			mem > 0 && g.executor == nil && mesosutil.ScalarSum(g.left, "mem")-mem < float64(set.MemoryMiB) {
			p.decline(g, reasonClaimed, &refuse)
			return true
		}
		lent := r.allowed.MaxBorrowable(g.agentID, g.left, sum).Excess(room.OfUsage(set.sizeOf(0, g.executor == nil)))
		g.most = min(g.most, int(lent.Cores()))
		if g.most < int(set.TaskCPUs) {
			p.decline(g, reasonFirm, &refuse)
			return true
		}
		if g.executor == nil {
			if executors = executors.Plus(set.sizeOf(0, true)); !r.allowed.AllowsNonPreemptible(g.agentID, executors) {
				p.decline(g, reasonFirm, &refuse)
				return true
			}
		}
		sum = sum.Plus(set.sizeOf(g.most, g.executor == nil))
		return false
	})
	if r.allowed.Allows(sum) {
		return sum
	}
	sum = fsm.Usage{}
	executorCost := func(g *agentOffers) int64 { return set.sizeOf(0, g.executor == nil).TotalMemMiB }
	for _, g := range slices.SortedStableFunc(slices.Values(p.usable), func(a, b *agentOffers) int {
		return cmp.Or(cmp.Compare(r.unused[a.agentID], r.unused[b.agentID]), cmp.Compare(executorCost(a), executorCost(b)), cmp.Compare(b.most, a.most))
	}) {
		first := g.executor == nil
		if first && !r.spread || !r.allowed.Allows(sum.Plus(set.taskSize(first))) {
			g.most = 0
			p.decline(g, reasonTotals, nil)
			continue
		}
		cores := min(int64(g.most), r.allowed.MaxCores(sum.Plus(set.sizeOf(0, first))))
		tasks := math.Floor(float64(cores)/set.taskCPUs + 1e-9)
		g.most = int(math.Ceil(tasks*set.taskCPUs - 1e-9)) // what no task can use is left to the next agent
		sum = sum.Plus(set.sizeOf(g.most, first))
	}
	p.usable = slices.DeleteFunc(p.usable, func(g *agentOffers) bool { return g.most == 0 })
	return sum
}

// applyLimits applies the limits and the claims of other applications to a plan.
func (f *finePolicy) applyLimits(a *fsm.App, p *finePlan, allowed planner.Allowance, now time.Time) {
	set := f.fine.settings
	if len(allowed.Limits) == 0 && allowed.Claimed == nil && allowed.MaxNonPreemptible == nil {
		return
	}
	if f.spareSince.IsZero() {
		f.spareSince = now
	}
	wait := f.spareSince.Add(spreadAfter).Sub(now)
	spread := len(a.AgentExecutors) == 0 || wait <= 0
	switch sum := p.applyLimits(set, planLimits{allowed, spread, f.unused}); {
	case !allowed.Allows(set.taskSize(true)):
		f.spareSince = time.Time{}
	case !allowed.Allows(sum.Plus(set.taskSize(true))):
		p.exhausts = true
	case !spread && slices.ContainsFunc(p.declines, func(d Decline) bool { return d.Reason == reasonTotals }):
		f.session.ReviveIn(wait)
	}
}

// noteChoice remembers what the scheduler did with the offers, so that it is not always shown agents that it
// doesn't want.
func (f *finePolicy) noteChoice(p *finePlan, limited bool) {
	if !limited || len(f.unused) >= maxAgents {
		clear(f.unused)
		return
	}
	f.choices++
	all := true
	for _, g := range p.usable {
		if delete(f.unused, g.agentID); len(g.tasks) == 0 {
			f.unused[g.agentID], all = f.choices, false
		}
	}
	if all && p.exhausts {
		f.spareSince = time.Time{}
	}
}

// grant returns the most that tasks can take of the usable offers, as one task on each agent.
func (p *finePlan) grant(a *fsm.App, set *Settings) (out planner.Grant) {
	out.Tentative = true
	for _, g := range p.usable {
		cores := cmp.Or(g.most, int(g.cpus(set)))
		out.Launches = append(out.Launches, &fsmpb.ExecutorLaunch{Number: a.NextNumber, AgentId: g.agentID, Cpus: float64(cores)})
		if g.executor == nil {
			out.Executors = append(out.Executors, &fsm.AgentExecutor{AgentId: g.agentID, Cpus: set.AgentExecutorCores, MemMib: set.MemoryMiB})
		}
	}
	return out
}

// trimAgents also forgets for which of these agents the scheduler had no task.
func (f *finePolicy) trimAgents() {
	f.fine.trimAgents()
	if len(f.unused) > maxAgentsWhenIdle {
		f.unused = make(map[string]uint64)
	}
}
