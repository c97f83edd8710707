package dispatcher

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
)

// This file finds the jobs that could never run, for the list of stuck drivers and for a metric.

// maxQueueSample is how many queued drivers are examined in the search for drivers that could never be launched.
const maxQueueSample = 2000

// impossibleDrivers returns the drivers that no known agent could ever run or give an executor, or that are larger than a
// limit, as a map from id to reason. It returns nil unless the leader is subscribed. For ids, see findImpossible.
func (l *Leader) impossibleDrivers(ctx context.Context, ids []string) map[string]string {
	if !l.engine.Status().Subscribed {
		return nil
	}
	found := make(map[string]string)
	agents, now := l.agentCache.ForSnapshot(l.board.Agents()), l.svc.cfg.LogTime()
	l.findImpossible(agents, ids, func(d *fsm.Driver, need *driverplan.Need, reason string) bool {
		if reason == "" {
			reason = agents.Explain(need, planner.Hold{}, now).Reason
		}
		found[d.ID] = l.svc.redact(d.Spec, reason)
		return ctx.Err() == nil
	})
	return found
}

// countImpossible returns the number of impossibleDrivers, for a metric. Counting is much cheaper than explaining.
func (l *Leader) countImpossible() (n int) {
	if l.engine.Status().Subscribed {
		l.findImpossible(l.agentCache.ForSnapshot(l.board.Agents()), nil, func(*fsm.Driver, *driverplan.Need, string) bool {
			n++
			return true
		})
	}
	return n
}

// findImpossible visits the impossible drivers among those with these ids, until visit returns false. Without ids, it takes the
// running drivers and a sample of the queue. The reason is "" if the problem is that no agent could run the driver itself.
func (l *Leader) findImpossible(agents *driverplan.Agents, ids []string, visit func(*fsm.Driver, *driverplan.Need, string) bool) {
	v := l.svc.state.View()
	var drivers []*fsm.Driver
	if len(ids) == 0 {
		drivers = slices.AppendSeq(sampleOfQueue(v), v.Active)
	}
	for _, id := range ids {
		if d, found := v.Driver(id); found {
			drivers = append(drivers, d)
		}
	}
	executors := l.executorsOfApps(v)
	for _, d := range drivers {
		if d.State != fsm.DriverQueued && d.State != fsm.DriverRunning {
			continue
		}
		need, err := l.needs.get(d)
		if err != nil {
			continue // the driver will be rejected when it is placed
		}
		queued := d.State == fsm.DriverQueued
		if !queued {
			if executor, hasApp := executors[d.Current().TaskID]; hasApp { // its code or its agent may have changed the settings
				need = new(*need)
				need.FirstExecutor = executor
			}
		}
		never, reason := queued && agents.Never(need), ""
		if !never {
			reason = l.executorProblem(agents, need)
		}
		if queued && !never && reason == "" && v.HasQuotas() {
			reason = need.TooLarge(v, d)
		}
		if (never || reason != "") && !visit(d, need, reason) {
			return
		}
	}
}

// executorsOfApps maps the task id of each driver that has registered an application to the executor that this
// application lacks, or to nil if it has one or has stopped.
func (l *Leader) executorsOfApps(v *fsm.View) map[string]*driverplan.Need {
	executors := make(map[string]*driverplan.Need)
	for a := range v.Apps {
		_, attempt := v.DriverOfFramework(a.Framework.ID)
		if attempt == nil || executors[attempt.TaskID] != nil {
			continue
		}
		executors[attempt.TaskID] = nil
		var spec struct{ Properties map[string]string }
		if lacksExecutor(v, a) && l.svc.cfg.SmallestExecutor != nil && json.Unmarshal(a.Spec, &spec) == nil {
			executors[attempt.TaskID], _ = l.svc.executorWith(spec.Properties, true) // if they are invalid, it has no executors to wait for
		}
	}
	return executors
}

// executorProblem is driverplan.Agents.ExecutorProblem, and asks the master for its list of agents if that would help.
func (l *Leader) executorProblem(agents *driverplan.Agents, need *driverplan.Need) string {
	problem, doubtful := agents.ExecutorProblem(need)
	if doubtful {
		l.board.WantAgents()
	}
	return problem
}

// sampleOfQueue returns up to maxQueueSample queued drivers. It takes them from the queue's groups (see
// fsm.View.Groups) round-robin, so that a long paused queue doesn't hide the others.
func sampleOfQueue(v *fsm.View) (sample []*fsm.Driver) {
	v.Groups(func(first *fsm.Driver, _ int) bool {
		sample = append(sample, first)
		return len(sample) < maxQueueSample
	})
	// Each driver in the sample adds its successor to the end, so no lookup is made once the sample is full.
	for i := 0; i < len(sample) && len(sample) < maxQueueSample; i++ {
		if next := v.NextInGroup(sample[i]); next != nil {
			sample = append(sample, next)
		}
	}
	return sample
}
