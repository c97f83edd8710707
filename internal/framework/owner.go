package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// ErrOtherOwner means that this cluster stays away from a framework, because another cluster owns it.
var ErrOtherOwner = errors.New("another cluster owns the framework")

// yieldedError is an ErrOtherOwner with the message that the state has for it.
type yieldedError string

func (e yieldedError) Error() string { return string(e) }
func (yieldedError) Unwrap() error   { return ErrOtherOwner }

// OwnershipErr returns an ErrOtherOwner if the cluster stays away from the framework, or else nil.
func (e *Engine) OwnershipErr() error {
	fw := e.cfg.Record.Framework()
	if rival := e.rival.Load(); rival != nil && rival.framework == fw.ID {
		return yieldedError(rival.advice())
	}
	if fw.Owner.YieldedTo == "" {
		return nil
	}
	return yieldedError(cmp.Or(fw.Message, ErrOtherOwner.Error()))
}

// rivalError ends a session that has found another owner.
type rivalError struct {
	framework string
	holder    holder
}

func (e *rivalError) Error() string   { return fmt.Sprintf("%v: %v", ErrOtherOwner, e.holder) }
func (e *rivalError) Unwrap() []error { return []error{ErrOtherOwner, scheduler.ErrGate} }

func (e *rivalError) advice() string {
	return e.Error() + `. This cluster leaves it alone; see "Choose between two clusters" in docs/runbooks.md`
}

// yield makes the cluster stay away from a framework. If the command set cannot store that, only this process does.
func (l *leadership) yield(ctx context.Context, to *rivalError) {
	cfg := &l.engine.cfg
	cfg.Logger.Error(to.advice(), "framework", to.framework)
	switch self := claimantOf(cfg.Log); {
	case self.remembers():
		l.insist(ctx, fsm.NumberSetOwner, &fsmpb.SetOwner{
			AppId: cfg.AppID, FrameworkId: to.framework, Generation: to.holder.generation, YieldTo: to.holder.cluster, Message: to.advice(),
		})
	case cfg.AppID == "" && self.set >= fsm.NumberSetRetired.Since():
		reason := &fsm.ClusterEvent{What: fsm.JournalFrameworkYielded, Subject: to.holder.cluster, Message: to.advice()}
		l.insist(ctx, fsm.NumberRecordEvent, &fsmpb.RecordEvent{Event: reason})
		l.insist(ctx, fsm.NumberSetRetired, &fsmpb.SetRetired{Retired: true, EvenIfSubscribed: true})
	default:
		l.engine.rival.Store(to)
	}
}

// insist writes a command until the log has taken it, or the leadership ends.
func (l *leadership) insist(ctx context.Context, n fsm.Number, command proto.Message) {
	for {
		if _, err := l.writer.Write(ctx, n, command); err == nil || !retry.Sleep(ctx, tryAgain) {
			return
		}
	}
}

// ready is Config.Ready for a framework that the cluster may have yielded.
func (l *leadership) ready(ctx context.Context) error {
	e := l.engine
	if err := e.cfg.Ready(ctx, l.writer); err != nil {
		return err
	}
	why := e.OwnershipErr()
	switch {
	case why == nil:
		return nil
	case e.stopped(): // its tasks belong to the other cluster
		return cmp.Or(l.recordEnd(ctx, fsm.FrameworkTearDown, ""), ErrFrameworkEnded)
	}
	l.notSubscribed(ctx, why)
	return &BlockedError{Err: why}
}

// AwaitOwnerCheck waits while a restored or recovered cluster may turn out to be a copy. It reports whether that has ended in time.
func AwaitOwnerCheck(ctx context.Context, state *fsm.State) bool {
	for began := time.Now(); state.Framework().Message == frameworkid.OwnerCheckMessage; {
		if time.Since(began) > settleLimit || !retry.Sleep(ctx, 10*time.Millisecond) {
			return false
		}
	}
	return true
}

// LeaderTask is what a leader does during its term.
type LeaderTask = func(ctx context.Context, term uint64) error

// UnlessRetired wraps a leader's task, so that it ends when the cluster is retired, and begins again when it is reinstated.
func UnlessRetired(state *fsm.State, task LeaderTask) LeaderTask {
	return func(ctx context.Context, term uint64) error {
		for ctx.Err() == nil {
			retired, changed := state.Retirement()
			period, cancel := context.WithCancel(ctx)
			go func() {
				defer cancel()
				select {
				case <-changed:
				case <-period.Done():
				}
			}()
			if retired {
				<-period.Done()
				continue
			}
			err := task(period, term)
			interrupted := period.Err() != nil && ctx.Err() == nil
			cancel()
			if !interrupted {
				return err
			}
		}
		return nil
	}
}
