package backend

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file applies the planner's limits and claims in fine-grained mode. The task scheduler knows nothing of them, and
// may fill every offer that it sees. So the offers are cut down before it is asked, until even tasks that use all of
// them stay within what the application is allowed.

// spreadDelay is how long room under a limit must stay unused before it may go to a further executor. Executors outlive
// their tasks, so without this delay they would take more and more of the limit away from tasks, whenever an agent
// without an executor happened to be offered first.
const spreadDelay = 2 * time.Second

// request returns what the application asks of the planner: room for one task with a new executor or, if it has
// executors, for one task alone.
func (f *finePolicy) request() board.Request {
	a, found := f.fine.current()
	if !found || a.Stopped || f.fine.member.Load() == nil {
		return board.Request{}
	}
	req := board.Request{App: a, Sizes: []fsm.Usage{f.fine.settings.taskSize(withNewExecutor)}, Idle: true}
	if len(a.AgentExecutors) > 0 {
		req.Sizes = append(req.Sizes, f.fine.settings.taskSize(tasksOnly))
	}
	f.fine.cfg.State.View().Live(a.ID, func(*fsm.Executor) bool {
		req.Idle = false
		return false
	})
	return req
}

// planLimits holds the inputs of finePlan.applyLimits.
type planLimits struct {
	allowed planner.Allowance
	spread  bool              // new executors may be started even if the limits don't allow all offers
	unused  map[string]uint64 // see finePolicy.unused
}

// applyLimits sets maxCores on each usable agent so that the application stays within its allowance, and declines the
// agents that are left without room for a task. It returns what the remaining offers add up to. Its only side effect is
// on the plan.
func (p *finePlan) applyLimits(settings *Settings, limits planLimits) (sum fsm.Usage) {
	// First, take out of each agent's offers what other jobs have claimed, and what firm guarantees keep from being
	// borrowed.
	refuse := fineRefusal
	var executors fsm.Usage // the executors that would be started
	p.usable = slices.DeleteFunc(p.usable, func(ao *agentOffers) bool {
		claimed, _ := limits.allowed.ClaimedByOthers(ao.agentID, ao.left)
		ao.maxCores = int(math.Floor(ao.cpus(settings) - claimed.Cores() + epsilon))
		unclaimedMem := mesosutil.ScalarSum(ao.left, "mem") - float64(claimed.MemMiB)
		lacksMemory := claimed.MemMiB > 0 && ao.executor == nil && unclaimedMem < float64(settings.MemoryMiB)
		if ao.maxCores < int(settings.TaskCPUs) || lacksMemory {
			p.decline(ao, reasonClaimed, &refuse)
			return true
		}
		borrowable := limits.allowed.MaxBorrowable(ao.agentID, ao.left, sum).Excess(room.OfUsage(settings.sizeOf(0, ao.executor == nil)))
		ao.maxCores = min(ao.maxCores, int(borrowable.Cores()))
		if ao.maxCores < int(settings.TaskCPUs) {
			p.decline(ao, reasonFirm, &refuse)
			return true
		}
		// An executor is never preempted, so a firm guarantee may forbid it even where tasks could borrow the room.
		if ao.executor == nil {
			if executors = executors.Plus(settings.sizeOf(0, withNewExecutor)); !limits.allowed.AllowsNonPreemptible(ao.agentID, executors) {
				p.decline(ao, reasonFirm, &refuse)
				return true
			}
		}
		sum = sum.Plus(settings.sizeOf(ao.maxCores, ao.executor == nil))
		return false
	})
	if limits.allowed.Allows(sum) {
		return sum
	}
	// The limits don't allow all of that, so share them out. Agents that the scheduler has recently had no task for
	// come last. Among the others, those with an executor come first, and then the larger ones.
	sum = fsm.Usage{}
	executorCost := func(ao *agentOffers) int64 { return settings.sizeOf(0, ao.executor == nil).TotalMemMiB }
	byPreference := func(a, b *agentOffers) int {
		return cmp.Or(
			cmp.Compare(limits.unused[a.agentID], limits.unused[b.agentID]),
			cmp.Compare(executorCost(a), executorCost(b)),
			cmp.Compare(b.maxCores, a.maxCores),
		)
	}
	for _, ao := range slices.SortedStableFunc(slices.Values(p.usable), byPreference) {
		newExecutor := ao.executor == nil
		if (newExecutor && !limits.spread) || !limits.allowed.Allows(sum.Plus(settings.taskSize(newExecutor))) {
			ao.maxCores = 0
			p.decline(ao, reasonOverLimit, nil)
			continue
		}
		cores := min(int64(ao.maxCores), limits.allowed.MaxCores(sum.Plus(settings.sizeOf(0, newExecutor))))
		tasks := math.Floor(float64(cores)/settings.taskCPUs + epsilon)
		ao.maxCores = int(math.Ceil(tasks*settings.taskCPUs - epsilon)) // what no task can use is left to the next agent
		sum = sum.Plus(settings.sizeOf(ao.maxCores, newExecutor))
	}
	p.usable = slices.DeleteFunc(p.usable, func(ao *agentOffers) bool { return ao.maxCores == 0 })
	return sum
}

// applyLimits applies the limits and the claims of other jobs to a plan, and keeps track of how long there has been
// spare room for another executor; see spreadDelay.
func (f *finePolicy) applyLimits(a *fsm.App, plan *finePlan, allowed planner.Allowance, now time.Time) {
	settings := f.fine.settings
	if len(allowed.Limits) == 0 && allowed.ClaimedOn == nil && allowed.MaxNonPreemptible == nil {
		return
	}
	if f.spareSince.IsZero() {
		f.spareSince = now
	}
	wait := f.spareSince.Add(spreadDelay).Sub(now)
	spread := len(a.AgentExecutors) == 0 || wait <= 0
	switch sum := plan.applyLimits(settings, planLimits{allowed, spread, f.unused}); {
	case !allowed.Allows(settings.taskSize(withNewExecutor)): // no room for another executor, even without new tasks
		f.spareSince = time.Time{}
	case !allowed.Allows(sum.Plus(settings.taskSize(withNewExecutor))): // none if the scheduler uses these offers; see recordChoice
		plan.exhaustsLimits = true
	case !spread && slices.ContainsFunc(plan.declines, func(d declinedOffer) bool { return d.Reason == reasonOverLimit }):
		// There is room, so ask for the declined agents again when executors may spread to them.
		f.session.ReviveIn(wait)
	}
}

// recordChoice records which of the offered agents the scheduler has left without a task, so that a limit does not keep
// showing it only agents that it doesn't want. limited tells whether any limit applies.
func (f *finePolicy) recordChoice(plan *finePlan, limited bool) {
	if !limited || len(f.unused) >= maxAgents {
		clear(f.unused)
		return
	}
	f.choices++
	allUsed := true
	for _, ao := range plan.usable {
		delete(f.unused, ao.agentID)
		if len(ao.tasks) == 0 {
			f.unused[ao.agentID] = f.choices
			allUsed = false
		}
	}
	if allUsed && plan.exhaustsLimits { // the room under the limits was not spare after all
		f.spareSince = time.Time{}
	}
}

// grant returns the tentative grant that holds the usable offers while the scheduler chooses. It is the maximum that
// tasks could take of them, expressed as one task on each agent.
func (p *finePlan) grant(a *fsm.App, settings *Settings) (out planner.Grant) {
	out.Tentative = true
	for _, ao := range p.usable {
		cores := cmp.Or(ao.maxCores, int(ao.cpus(settings)))
		out.Launches = append(out.Launches, &fsmpb.ExecutorLaunch{Number: a.NextNumber, AgentId: ao.agentID, Cpus: float64(cores)})
		if ao.executor == nil {
			out.Executors = append(out.Executors, &fsm.AgentExecutor{
				AgentId: ao.agentID, Cpus: settings.AgentExecutorCores, MemMib: settings.MemoryMiB,
			})
		}
	}
	return out
}

// trimAgents is like application.trimAgents, and also trims f.unused.
func (f *finePolicy) trimAgents() {
	f.fine.trimAgents()
	if len(f.unused) > maxAgentsWhenIdle {
		f.unused = make(map[string]uint64)
	}
}
