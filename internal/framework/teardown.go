package framework

import (
	"context"
	"errors"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// This file ends frameworks. Once Config.Stopped reports true, the session waits for the framework's tasks, sends
// TEARDOWN, and ends with errTornDown. The leadership then commits the end (commitEnd). TearDown is for a framework
// that no engine runs.

// tearDownIfStopped sends TEARDOWN for a stopped framework, once its tasks have ended or Config.StopTimeout has passed.
// A failed call is retried after a second. The call also kills unknown tasks, so it waits for an operator to confirm
// the ownership, or to force the end.
func (s *Session) tearDownIfStopped(ctx context.Context) {
	if s.tornDown || !s.engine.isStopped() {
		return
	}
	if fw := s.engine.cfg.Record.Framework(); fw.Owner.Unconfirmed && fw.State != fsm.FrameworkTornDown {
		return
	}
	now := s.engine.cfg.Clock()
	// The timeout runs on this leader's clock, because the timestamp in the log may come from another node's.
	if s.lead.stoppedAt.IsZero() {
		s.lead.stoppedAt = now
	}
	remaining := s.lead.stoppedAt.Add(s.engine.cfg.StopTimeout).Sub(now)
	liveTasks := 0
	s.engine.cfg.Record.VisitLiveTasks(func(Task) bool {
		liveTasks++
		return remaining <= 0 // before the timeout, one live task is enough to know; only the warning needs their number
	})
	if liveTasks > 0 && remaining > 0 {
		s.WakeIn(remaining)
		return
	}
	err := s.mesos.Teardown(ctx)
	s.tornDown = err == nil
	if liveTasks > 0 && s.tornDown {
		s.log.Warn("tearing the framework down before all of its tasks have ended; they may leave files on their agents", "tasks", liveTasks)
	}
	if err != nil && ctx.Err() == nil {
		s.log.Warn("the framework was not torn down; retrying", "error", err)
		s.WakeIn(time.Second)
	}
}

// isStopped reports whether the framework should be torn down; see Config.Stopped.
func (e *Engine) isStopped() bool { return e.cfg.Stopped != nil && e.cfg.Stopped() }

// needsNoTeardown reports whether the framework was stopped before it could launch anything, or an operator has forced
// its end. Any other framework needs a TEARDOWN, because a Mesos master that has restarted in the meantime would keep
// its tasks forever.
func (e *Engine) needsNoTeardown() bool {
	if !e.isStopped() {
		return false
	}
	state := e.cfg.Record.Framework().State
	if state == fsm.FrameworkNew { // after a restore or a recovery, it may have subscribed in the history that was lost
		return e.cfg.NothingRunning == nil || e.cfg.NothingRunning()
	}
	return state == fsm.FrameworkTornDown
}

// commitEnd commits that the framework is gone. event is fsm.FrameworkTearDown or fsm.FrameworkRemove. If Mesos removed
// the framework and nothing has ever run under its ID, commitEnd also resets it, so that it starts again with a new ID.
func (l *leadership) commitEnd(ctx context.Context, event, message string) error {
	if onRemoved := l.engine.cfg.OnRemoved; onRemoved != nil {
		onRemoved()
	}
	record := l.engine.cfg.Record
	fw, unused := record.Framework(), record.Unused()
	// An operator has forced the end already, and the state machine would refuse a second one.
	if fw.State == fsm.FrameworkTornDown {
		return nil
	}
	// The lifecycle lets only a framework that has subscribed end.
	if fw.State == fsm.FrameworkNew {
		if err := l.commitEvent(ctx, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: fw.ID}); err != nil {
			return err
		}
	}
	err := l.commitEvent(ctx, &fsmpb.FrameworkEvent{Event: event, FrameworkId: fw.ID, Message: message})
	if err != nil || !unused || event != fsm.FrameworkRemove {
		return err
	}
	return l.commitEvent(ctx, &fsmpb.FrameworkEvent{Event: fsm.FrameworkReset, Message: "nothing ran under the previous id"})
}

// TearDown subscribes as the framework with this ID only to tear it down, using m, which must not be running yet. It
// also returns nil if Mesos has removed the framework already, or if another cluster owns it.
func TearDown(ctx context.Context, log Log, m Mesos, id string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	clientDone := make(chan error, 1)
	go func() { clientDone <- m.Run(mesosapi.ForTeardown(withOwnerGuard(ctx, log, id))) }()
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
		case err := <-clientDone: // the end of Run counts, because a program's own client may never close its events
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

// withOwnerGuard returns the context for a client that subscribes only to tear a framework down. With that context, the
// client fails with ErrOtherOwner if another cluster was the last to subscribe as the framework, whether or not it is
// still connected. It does not subscribe either if this cluster was the last, but unconfirmed.
func withOwnerGuard(ctx context.Context, log Log, id string) context.Context {
	return mesosapi.WithHook(ctx, func(ctx context.Context, m mesosapi.Master) ([]mesosapi.Label, error) {
		found, err := mesosapi.FindFramework(ctx, id, m.FromList, m.FromDetails)
		if err != nil {
			return nil, err
		}
		switch inc := incumbentOf(found); {
		case inc.cluster != "" && inc.cluster != contenderOf(log).cluster:
			return nil, &otherOwnerError{id, inc}
		case inc.unconfirmed:
			return nil, errors.New("this cluster has subscribed without knowing the framework's owner")
		}
		return nil, nil
	})
}
