package framework

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

var (
	// errFence ends a session after an ACCEPT with an unknown outcome. Once the next session has subscribed, Mesos
	// rejects any delayed call of the old one.
	errFence = errors.New("subscribing again as a fence")
	// ErrResubscribe is returned by a policy to end the session and start a new one, with a new client from
	// NewMesos.
	ErrResubscribe = errors.New("subscribing again with other capabilities or labels")
	// errTornDown ends the session of a framework that has stopped.
	errTornDown = errors.New("the framework was torn down")
	// errClientStopped means that a scheduler client stopped without an error.
	errClientStopped = errors.New("the scheduler driver ended")
	// errNoResponse explains a missing subscription when the scheduler client has reported no error.
	errNoResponse = errors.New("no answer from Mesos")
)

// retryDelay is the pause after a temporary failure, such as a failed write to the log.
const retryDelay = 100 * time.Millisecond

// maxQuickTakeovers is how many times in a row a leader takes its framework back from another scheduler without a pause.
const maxQuickTakeovers = 3

// leadership holds the state of one call to Run, which outlives the sessions of that term. Sessions run one after the
// other, and Run waits for each, so the fields need no lock.
type leadership struct {
	engine      *Engine
	writer      *Writer
	owner       *ownerCheck
	releaseSlot func()    // returns the slot of Config.SubscribeSlots; may be called repeatedly
	takeovers   int       // consecutive takeovers by another scheduler; see recordTakeover
	stoppedAt   time.Time // when this leader noticed that the framework has stopped
}

// Run keeps the framework subscribed until ctx is done or the framework has ended permanently. term is the Raft
// term in which this node is the leader.
func (e *Engine) Run(ctx context.Context, term uint64) {
	l := &leadership{engine: e, writer: &Writer{Log: e.cfg.Log, Term: term, Clock: e.cfg.Clock}}
	l.owner = &ownerCheck{cfg: &e.cfg}
	e.setStatus(Status{Leading: true})
	defer e.setStatus(Status{})
	for ctx.Err() == nil {
		next := e.cfg.Feed.Next() // before Ready reads the state, so that no change is missed
		err := l.checkReady(ctx)
		var blocked *BlockedError
		switch {
		case err == nil:
			l.runSession(ctx)
		case errors.Is(err, ErrFrameworkEnded):
			return
		case errors.As(err, &blocked):
			e.setStatus(Status{Leading: true, Err: blocked.Err})
			e.awaitChange(ctx, next)
		default:
			if ctx.Err() == nil {
				e.cfg.Logger.Warn("the framework is not ready to subscribe; retrying", "error", err)
			}
			retry.Sleep(ctx, retryDelay)
		}
	}
}

// awaitChange waits until the feed has the change with this number or a later one, or until ctx is done.
func (e *Engine) awaitChange(ctx context.Context, number uint64) {
	changes, lost, wake := e.cfg.Feed.Since(number, 1)
	if lost || len(changes) > 0 {
		return
	}
	select {
	case <-wake:
	case <-ctx.Done():
	}
}

// runSession runs one session, and then handles the error that ended it: it commits what the error means for the
// framework, and pauses if the next session should not start at once.
func (l *leadership) runSession(ctx context.Context) {
	e := l.engine
	if !l.acquireSlot(ctx) {
		return
	}
	began := e.cfg.Clock()
	err := syncutil.RunWatched(ctx, "the engine of "+cmp.Or(e.cfg.AppID, "the dispatcher"), l.subscribe)
	l.releaseSlot()
	if ctx.Err() != nil {
		return
	}
	e.setStatus(Status{Leading: true, Err: err})
	log := e.cfg.Logger
	if errors.Is(err, scheduler.ErrFailedOver) {
		l.owner.onDisplaced()
		log = log.With("possible_cause", "a delayed older subscription, or Spark's dispatcher was restarted after a migration: "+
			"if so, stop it and repeat 'ha-dispatcher migrate' to find the submissions that it has accepted")
	}
	var otherOwner *otherOwnerError
	switch {
	// An otherOwnerError, ErrOtherMesos and ErrMisconfigured also match scheduler.ErrGate, so their cases must precede that one.
	case errors.As(err, &otherOwner):
		l.yield(ctx, otherOwner)
	case errors.Is(err, errTornDown):
		err = l.commitEnd(ctx, fsm.FrameworkTearDown, "")
	case errors.Is(err, scheduler.ErrFrameworkRemoved):
		log.Error("mesos has removed the framework and its tasks", "framework", e.cfg.Record.Framework().ID)
		err = l.commitEnd(ctx, fsm.FrameworkRemove, err.Error())
	case errors.Is(err, ErrOtherMesos), errors.Is(err, ErrMisconfigured):
		l.commitDisconnect(ctx, err)
		retry.Sleep(ctx, subscribeTimeout)
		return
	case errors.Is(err, errFence), errors.Is(err, errChallenged), errors.Is(err, ErrResubscribe), errors.Is(err, scheduler.ErrGate):
		// The session was ended by this node, not by Mesos, so the next one need not wait for long.
		retry.Sleep(ctx, 10*time.Millisecond)
		return
	case errors.Is(err, scheduler.ErrFailedOver) && l.recordTakeover(e.cfg.Clock().Sub(began)) && e.cfg.Log.VerifyLeader(ctx) == nil:
		log.Warn("another scheduler has taken over the framework; taking it back, unless another cluster owns it")
	case isLogError(err):
		// The next session rereads the state. If leadership was lost, ctx is about to be canceled.
		log.Warn("resubscribing after a failed write to the log", "error", err)
	default:
		log.Error("subscription ended", "error", err, "next_try_in", e.cfg.Resubscribe)
		l.commitDisconnect(ctx, err)
		if ended := l.awaitRetry(ctx, err); !ended {
			return
		}
		err = l.commitEnd(ctx, fsm.FrameworkTearDown, "")
	}
	if err != nil {
		retry.Sleep(ctx, retryDelay)
	}
}

// awaitRetry waits for Timing.Resubscribe after a subscription has ended with err. It returns true, without waiting
// further, as soon as the framework has stopped and has nothing to tear down.
func (l *leadership) awaitRetry(ctx context.Context, err error) (ended bool) {
	e := l.engine
	pauseCtx, cancel := context.WithTimeout(ctx, e.cfg.Resubscribe)
	defer cancel()
	for pauseCtx.Err() == nil {
		next := e.cfg.Feed.Next()
		// A framework that Mesos refuses cannot send TEARDOWN, so it ends without one if nothing is running.
		if e.needsNoTeardown() || (IsSubscriptionRefused(err) && e.isStopped() && e.cfg.NothingRunning != nil && e.cfg.NothingRunning()) {
			return true
		}
		e.awaitChange(pauseCtx, next)
	}
	return false
}

// IsSubscriptionRefused reports whether err means that Mesos has refused a subscription.
func IsSubscriptionRefused(err error) bool {
	return errors.Is(err, scheduler.ErrRefused) || errors.Is(err, mesosutil.ErrUnauthorized)
}

// acquireSlot waits for a slot of Config.SubscribeSlots, and sets releaseSlot. It returns false if ctx is done first.
func (l *leadership) acquireSlot(ctx context.Context) bool {
	slots := l.engine.cfg.SubscribeSlots
	l.releaseSlot = func() {}
	if slots == nil {
		return true
	}
	select {
	case slots <- struct{}{}:
		l.releaseSlot = sync.OnceFunc(func() { <-slots })
		return true
	case <-ctx.Done():
		return false
	}
}

// subscribe creates a scheduler client, runs a session with it, and returns the error that ended the session.
func (l *leadership) subscribe(ctx context.Context) error {
	e := l.engine
	m, err := e.cfg.NewMesos(e.cfg.Record.Framework().ID, e.cfg.Log.VerifyLeader)
	if err != nil {
		if e.needsNoTeardown() {
			return errTornDown
		}
		return err
	}
	e.setMesos(m)
	defer e.setMesos(nil)
	return newSession(l, m).run(ctx)
}

// recordTakeover counts a takeover by another scheduler after a session of this duration, and reports whether
// to resubscribe immediately. The cause may be a deposed leader that subscribed late, which its own gate will stop. An
// unrelated scheduler does not stop, so after a few short sessions recordTakeover returns false, and the long pause
// keeps the two from constantly displacing each other.
func (l *leadership) recordTakeover(sessionDuration time.Duration) bool {
	if sessionDuration >= l.engine.cfg.Resubscribe {
		l.takeovers = 0
	}
	l.takeovers++
	return l.takeovers <= maxQuickTakeovers
}

// commitEvent commits an event of the framework. It returns an error also if the state machine rejects the event.
func (l *leadership) commitEvent(ctx context.Context, ev *fsmpb.FrameworkEvent) error {
	n, body := l.engine.cfg.Record.EventCommand(ev)
	if err := l.writer.Do(ctx, n, body); err != nil {
		return fmt.Errorf("commit framework event %q: %w", ev.Event, err)
	}
	return nil
}

// commitDisconnect commits a disconnect event if the state still shows a subscription, such as the previous leader's,
// or an owner check that is not making progress. A failure is only logged.
func (l *leadership) commitDisconnect(ctx context.Context, reason error) {
	fw := l.engine.cfg.Record.Framework()
	// Submissions wait while the state says that the owner is being checked, and must not wait for a Mesos that is
	// down.
	checkAbandoned := frameworkid.IsCheckingOwner(fw.Message) && !l.owner.isInProgress(reason)
	// In any other state, the state machine would refuse the event or only replace its message.
	if fw.State != fsm.FrameworkSubscribed && !checkAbandoned {
		return
	}
	err := l.commitEvent(ctx, &fsmpb.FrameworkEvent{Event: fsm.FrameworkDisconnect, Message: fmt.Sprint(reason)})
	if err != nil && ctx.Err() == nil {
		l.engine.cfg.Logger.Warn("the loss of the subscription was not committed", "error", err)
	}
}
