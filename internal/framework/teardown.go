package framework

import (
	"context"
	"errors"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// MayStillRun reports whether an ended executor may still be running on an agent that Mesos cannot reach.
func MayStillRun(e *fsm.Executor) bool {
	state := fsm.TaskState(e.Last.GetState())
	return !e.Dropped && (state == fsm.TaskUnreachable || state == fsm.TaskLost || state == fsm.TaskUnknown)
}

// TearDown subscribes as the framework with this id only to tear it down. It returns nil also if Mesos has removed the
// framework already, or if another cluster owns it.
func TearDown(ctx context.Context, log Log, m Mesos, id string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ended := make(chan error, 1)
	go func() { ended <- m.Run(frameworklist.ForTeardown(unlessOwnedElsewhere(ctx, log, id))) }()
	for events := m.Events(); ; {
		select {
		case event, open := <-events:
			if _, subscribed := event.(scheduler.EventSubscribed); subscribed {
				if err := m.Teardown(ctx); err != nil {
					cancel(err)
				}
			}
			if !open {
				events = nil
			}
		case err := <-ended: // a program's own client may never close its channel
			if errors.Is(err, scheduler.ErrFrameworkRemoved) || errors.Is(err, ErrOtherOwner) {
				return nil
			}
			if err != nil && ctx.Err() != nil {
				return errors.Join(context.Cause(ctx), m.Status().Err)
			}
			return err
		}
	}
}
