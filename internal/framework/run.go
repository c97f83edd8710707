package framework

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

var (
	// errFence ends a session so that a new one starts. Mesos then rejects any delayed calls from the old one.
	errFence = errors.New("subscribing again as a fence")
	// ErrResubscribe is returned by a policy to end the session and start a new one, with a new client from
	// NewMesos.
	ErrResubscribe = errors.New("subscribing again with other capabilities")
	// errTornDown ends the session of a framework that has stopped.
	errTornDown = errors.New("the framework was torn down")
	// errEnded means that a scheduler client stopped without an error.
	errEnded = errors.New("the scheduler driver ended")
	// errSilent explains a missing subscription when no error has been reported.
	errSilent = errors.New("no answer from Mesos")
)

// tryAgain is the pause after a temporary failure.
const tryAgain = 100 * time.Millisecond

// leadership holds the state of one call to Run.
type leadership struct {
	engine    *Engine
	writer    *Writer
	owner     *ownerCheck
	endTurn   func()    // lets the next engine subscribe; may be called repeatedly
	takeovers int       // consecutive takeovers by another scheduler
	stoppedAt time.Time // when this leader noticed that the framework has stopped
}

// Run keeps the framework subscribed until ctx is done or the framework has ended permanently. term is the Raft
// term in which this node is the leader.
func (e *Engine) Run(ctx context.Context, term uint64) {
	l := &leadership{engine: e, writer: &Writer{Log: e.cfg.Log, Term: term, Clock: e.cfg.Clock}}
	l.owner = &ownerCheck{cfg: &e.cfg}
	if e.cfg.parent().ID != "" { // the dispatcher's framework remembers for the whole cluster, which may have been reinstated
		e.rival.Store(nil)
	}
	e.setStatus(Status{Leading: true})
	defer e.setStatus(Status{})
	for ctx.Err() == nil {
		next := e.cfg.Feed.Next() // before Ready reads the state, so that no change is missed
		err := l.ready(ctx)
		var blocked *BlockedError
		switch {
		case err == nil:
			l.session(ctx)
		case errors.Is(err, ErrFrameworkEnded):
			return
		case errors.As(err, &blocked):
			e.setStatus(Status{Leading: true, Err: blocked.Err})
			e.awaitChange(ctx, next)
		default:
			if ctx.Err() == nil {
				e.cfg.Logger.Warn("the framework is not ready to subscribe; retrying", "error", err)
			}
			retry.Sleep(ctx, tryAgain)
		}
	}
}

// awaitChange waits for the change with this number or a later one.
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

// session runs one session, and then handles the error that ended it.
func (l *leadership) session(ctx context.Context) {
	e := l.engine
	if !l.takeTurn(ctx) {
		return
	}
	began := e.cfg.Clock()
	err := l.subscribe(ctx)
	l.endTurn()
	if ctx.Err() != nil {
		return
	}
	e.setStatus(Status{Leading: true, Err: err})
	log := e.cfg.Logger
	if errors.Is(err, scheduler.ErrFailedOver) {
		log = log.With("possible_cause", "a delayed older subscription, or Spark's dispatcher was restarted after a migration: "+
			"if so, stop it and repeat 'ha-dispatcher migrate' to find the submissions that it has accepted")
	}
	var rival *rivalError
	switch {
	case errors.As(err, &rival):
		l.yield(ctx, rival)
	case errors.Is(err, errTornDown):
		err = l.recordEnd(ctx, fsm.FrameworkTearDown, "")
	case errors.Is(err, scheduler.ErrFrameworkRemoved):
		log.Error("mesos has removed the framework and its tasks", "framework", e.cfg.Record.Framework().ID)
		err = l.recordEnd(ctx, fsm.FrameworkRemove, err.Error())
	case errors.Is(err, ErrOtherMesos):
		l.notSubscribed(ctx, err)
		retry.Sleep(ctx, subscribeLimit)
		return
	case errors.Is(err, errFence), errors.Is(err, errChallenged), errors.Is(err, ErrResubscribe), errors.Is(err, scheduler.ErrGate):
		retry.Sleep(ctx, 10*time.Millisecond)
		return
	case errors.Is(err, scheduler.ErrFailedOver) && l.shouldResubscribe(e.cfg.Clock().Sub(began)) && e.cfg.Log.VerifyLeader(ctx) == nil:
		log.Warn("another scheduler has taken over the framework; taking it back, unless another cluster owns it")
	case isLogError(err):
		// The next session rereads the state. If leadership was lost, ctx is about to be canceled.
		log.Warn("resubscribing after a failed write to the log", "error", err)
	default:
		log.Error("subscription ended", "error", err, "next_try_in", e.cfg.Resubscribe)
		l.notSubscribed(ctx, err)
		if over := l.awaitRetry(ctx, err); !over {
			return
		}
		err = l.recordEnd(ctx, fsm.FrameworkTearDown, "")
	}
	if err != nil {
		retry.Sleep(ctx, tryAgain)
	}
}

// awaitRetry waits until a subscription that has ended with err may be tried again. It returns true, without waiting
// further, if the framework has stopped and has nothing to tear down.
func (l *leadership) awaitRetry(ctx context.Context, err error) (over bool) {
	e := l.engine
	pause, cancel := context.WithTimeout(ctx, e.cfg.Resubscribe)
	defer cancel()
	for pause.Err() == nil {
		next := e.cfg.Feed.Next()
		if e.needsNoTeardown() || IsSubscriptionRefused(err) && e.stopped() && e.cfg.NothingRunning != nil && e.cfg.NothingRunning() {
			return true
		}
		e.awaitChange(pause, next)
	}
	return false
}

// IsSubscriptionRefused reports whether err means that Mesos has refused a subscription.
func IsSubscriptionRefused(err error) bool {
	return errors.Is(err, scheduler.ErrRefused) || errors.Is(err, mesosutil.ErrUnauthorized)
}

// takeTurn waits until this engine may subscribe. It returns false if ctx is done first.
func (l *leadership) takeTurn(ctx context.Context) bool {
	turns := l.engine.cfg.SubscribeSlots
	l.endTurn = func() {}
	if turns == nil {
		return true
	}
	select {
	case turns <- struct{}{}:
		l.endTurn = sync.OnceFunc(func() { <-turns })
		return true
	case <-ctx.Done():
		return false
	}
}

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

// shouldResubscribe reports whether to resubscribe immediately after a takeover. The cause may be a deposed leader that
// subscribed late, which its own gate will stop. An unrelated scheduler does not stop, so after a few short
// sessions shouldResubscribe returns false, and the long pause keeps the two from constantly displacing each other.
func (l *leadership) shouldResubscribe(lasted time.Duration) bool {
	if lasted >= l.engine.cfg.Resubscribe {
		l.takeovers = 0
	}
	l.takeovers++
	return l.takeovers <= 3
}

// event commits an event of the framework.
func (l *leadership) event(ctx context.Context, ev *fsmpb.FrameworkEvent) error {
	n, body := l.engine.cfg.Record.EventCommand(ev)
	if err := l.writer.Do(ctx, n, body); err != nil {
		return fmt.Errorf("commit framework event %q: %w", ev.Event, err)
	}
	return nil
}

// notSubscribed commits a disconnect event if the state still shows a subscription, such as the previous leader's.
func (l *leadership) notSubscribed(ctx context.Context, why error) {
	fw := l.engine.cfg.Record.Framework()
	unsettled := fw.Message == frameworkid.OwnerCheckMessage && !l.owner.deciding(why) // submissions must not wait for a Mesos that is down
	// In any other state, Apply would refuse the event or only replace its message.
	if fw.State != fsm.FrameworkSubscribed && !unsettled {
		return
	}
	if err := l.event(ctx, &fsmpb.FrameworkEvent{Event: fsm.FrameworkDisconnect, Message: fmt.Sprint(why)}); err != nil && ctx.Err() == nil {
		l.engine.cfg.Logger.Warn("the loss of the subscription was not committed", "error", err)
	}
}
