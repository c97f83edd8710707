package simulation

import (
	"context"
	"slices"
	"time"

	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
)

// review plays an operator who finds the cluster paused, takes some time to read the plan, and then resumes it. Until
// then, nothing in the plan may happen. Sometimes the operator pauses the cluster first.
func (p *program) review(ctx context.Context, rng sim.RNG) {
	if !p.reviewing.CompareAndSwap(false, true) {
		return
	}
	defer p.reviewing.Store(false)
	try := func(r request) error {
		ctx, cancel := p.WithTimeout(5 * time.Second)
		defer cancel()
		return p.ask(ctx, sim.Pick(rng, p.Hosts()...), r)
	}
	if rng.OneIn(20) {
		_ = try(func(ctx context.Context, c *client.Client) error { // the plan shows the outcome
			_, err := c.Pause(ctx)
			return err
		})
	}
	var plan *api.ResumePlan
	err := try(func(ctx context.Context, c *client.Client) (err error) {
		plan, err = c.ResumePlan(ctx)
		return err
	})
	if err != nil || plan.Pause == "" {
		return
	}
	// After a request with an unknown outcome, the pause may end at any time.
	if !p.resumeUnknown {
		p.ledger.withheld.Store(plan)
	}
	retry.Sleep(ctx, rng.LogUniform(100*time.Millisecond, 15*time.Second))
	p.ledger.withheld.Store(nil)
	err = try(func(ctx context.Context, c *client.Client) error {
		_, err := c.Resume(ctx, plan.Pause)
		return err
	})
	p.resumeUnknown = err != nil
}

// resume ends the pause, if there is one.
func (p *program) resume(rng sim.RNG) {
	p.insist(rng, "the cluster to resume", func(ctx context.Context, c *client.Client) error {
		plan, err := c.ResumePlan(ctx)
		if err == nil {
			_, err = c.Resume(ctx, plan.Pause)
		}
		return err
	})
}

// checkWithheld makes sure that nothing happens that the operator is still reviewing.
func (l *ledger) checkWithheld(call *scheduler.Call) {
	plan := l.withheld.Load()
	if plan == nil {
		return
	}
	if task := call.GetKill().GetTaskID().Value; slices.Contains(plan.Kill, task) {
		l.Failf("task %s was killed during the pause %s", task, plan.Pause)
	}
	for _, op := range call.GetAccept().GetOperations() {
		for _, task := range op.GetLaunch().GetTaskInfos() {
			if slices.ContainsFunc(plan.Start, func(d api.PausedDriver) bool { return d.ID == fsm.DriverOfTask(task.TaskID.Value) }) {
				l.Failf("task %s was launched during the pause %s", task.TaskID.Value, plan.Pause)
			}
		}
	}
}
