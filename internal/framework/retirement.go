package framework

import (
	"context"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// LeaderTask is work that runs while a node leads in term. ctx is canceled when the leadership ends.
type LeaderTask = func(ctx context.Context, term uint64) error

// UnlessRetired wraps a leader's task so that it runs only while the cluster is not retired. The task's context is
// canceled when the cluster is retired, and the task is started again when the cluster is reinstated.
func UnlessRetired(state *fsm.State, task LeaderTask) LeaderTask {
	return func(ctx context.Context, term uint64) error {
		for ctx.Err() == nil {
			retired, changed := state.Retirement()
			// periodCtx lasts until the cluster is next retired or reinstated.
			periodCtx, cancel := context.WithCancel(ctx)
			go func() {
				defer cancel()
				select {
				case <-changed:
				case <-periodCtx.Done():
				}
			}()
			if retired {
				<-periodCtx.Done()
				continue
			}
			err := task(periodCtx, term)
			interrupted := periodCtx.Err() != nil && ctx.Err() == nil
			cancel()
			if !interrupted {
				return err
			}
		}
		return nil
	}
}
