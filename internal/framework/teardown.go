package framework

import (
	"context"
	"errors"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// finish tears down a stopped framework once its tasks have ended or have taken too
// long.
func (s *Session) finish(ctx context.Context) {
	if s.tornDown || !s.engine.stopped() {
		return
	}
	now := s.engine.cfg.Clock()
	if s.lead.stoppedAt.IsZero() { // the timestamp in the log may come from another node's clock
		s.lead.stoppedAt = now
	}
	left := s.lead.stoppedAt.Add(s.engine.cfg.StopTimeout).Sub(now)
	live := 0
	s.engine.cfg.Record.VisitLiveTasks(func(Task) bool { live++; return left <= 0 }) // only the warning needs the number
	if live > 0 && left > 0 {
		s.WakeIn(left)
		return
	}
	err := s.mesos.Teardown(ctx)
	s.tornDown = err == nil
	if live > 0 && s.tornDown {
		s.log.Warn("tearing the framework down before all of its tasks have ended; they may leave files on their agents", "tasks", live)
	}
	if err != nil && ctx.Err() == nil {
		s.log.Warn("the framework was not torn down; retrying", "error", err)
		s.WakeIn(time.Second)
	}
}

func (e *Engine) stopped() bool { return e.cfg.Stopped != nil && e.cfg.Stopped() }

// needsNoTeardown reports whether the framework was stopped before it could launch anything, or an operator has forced
// its end. Any other framework needs a TEARDOWN, because a Mesos master that has restarted in the meantime would keep
// its tasks forever.
func (e *Engine) needsNoTeardown() bool {
	if !e.stopped() {
		return false
	}
	state := e.cfg.Record.Framework().State
	if state == fsm.FrameworkNew { // after a restore or a recovery, it may have subscribed in the history that was lost
		return e.cfg.NothingRunning == nil || e.cfg.NothingRunning()
	}
	return state == fsm.FrameworkTornDown
}

// recordEnd commits that the framework is gone. If Mesos removed it and nothing has ever run under its ID, recordEnd also
// resets it, so that it starts again with a new ID.
func (l *leadership) recordEnd(ctx context.Context, event, message string) error {
	if gone := l.engine.cfg.OnRemoved; gone != nil {
		gone()
	}
	record := l.engine.cfg.Record
	fw, unused := record.Framework(), record.Unused()
	// Apply would refuse a second end.
	if fw.State == fsm.FrameworkTornDown { // its end was forced
		return nil
	}
	if fw.State == fsm.FrameworkNew { // a new framework must be subscribed before it can leave
		if err := l.event(ctx, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: fw.ID}); err != nil {
			return err
		}
	}
	err := l.event(ctx, &fsmpb.FrameworkEvent{Event: event, FrameworkId: fw.ID, Message: message})
	if err != nil || !unused || event != fsm.FrameworkRemove {
		return err
	}
	return l.event(ctx, &fsmpb.FrameworkEvent{Event: fsm.FrameworkReset, Message: "nothing ran under the previous id"})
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

// unlessOwnedElsewhere returns the context for a client that subscribes only to tear a framework down. The client then
// fails if another cluster has subscribed as that framework last.
func unlessOwnedElsewhere(ctx context.Context, log Log, id string) context.Context {
	return frameworklist.WithHook(ctx, func(ctx context.Context, m frameworklist.Master) ([]frameworklist.Label, error) {
		found, err := frameworklist.Find(ctx, id, m.FromList, m.FromDetails)
		if err != nil {
			return nil, err
		}
		if h := holderOf(found); h.cluster != "" && h.cluster != claimantOf(log).cluster {
			return nil, &rivalError{id, h}
		}
		return nil, nil
	})
}

// MayStillRun reports whether an ended executor may still be running on an agent that Mesos cannot reach.
func MayStillRun(e *fsm.Executor) bool {
	state := fsm.TaskState(e.Last.GetState())
	return !e.Dropped && (state == fsm.TaskUnreachable || state == fsm.TaskLost || state == fsm.TaskUnknown)
}
