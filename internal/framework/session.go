package framework

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworklist"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

const (
	// eventsPerStep is how many events are read before the next step.
	eventsPerStep = 256
	// subscribeLimit is how long a new leader may take to subscribe before it records that it is disconnected.
	subscribeLimit = 2 * time.Second
)

// Session spans the lifetime of one scheduler client. A policy must call its exported methods only from the
// session's goroutine.
type Session struct {
	engine *Engine
	lead   *leadership
	mesos  Mesos
	policy Policy
	log    *slog.Logger

	subscribed bool
	lateAt     time.Time // when to react to an unresponsive Mesos
	updates    []update
	vetting    vetting
	acks       *acks
	deferred   *mesos.TaskStatus // set by AcknowledgeLater; recorded must not acknowledge it
	offers     offers
	received   int // number of offers received
	calls      pendingCalls
	inverse    []mesos.InverseOffer

	next     uint64    // next change to read from the feed
	wakeAt   time.Time // when the next step is due, even without an event
	tornDown bool      // Mesos has accepted TEARDOWN, so the client is ending
}

func newSession(l *leadership, m Mesos) *Session {
	e := l.engine
	s := &Session{
		engine: e, lead: l, mesos: m, log: e.cfg.Logger,
		next: e.cfg.Feed.Next(), lateAt: e.cfg.Clock().Add(subscribeLimit),
		vetting: vetting{waiting: make(map[string][]update), done: make(chan string)},
	}
	s.calls = newPendingCalls(s)
	s.policy = e.cfg.NewPolicy(s)
	return s
}

// run returns when ctx is done or Mesos ends the subscription permanently.
func (s *Session) run(ctx context.Context) error {
	defer s.policy.Close()
	defer s.vetting.work.Wait()
	g, ctx := errgroup.WithContext(ctx)
	s.acks = newAcks(ctx, s.mesos, s.log)
	defer s.acks.awaitIdle()
	g.Go(func() error {
		if err := s.mesos.Run(frameworklist.WithHook(ctx, s.lead.owner.beforeSubscribing)); err != nil {
			return err
		}
		if s.engine.stopped() {
			return errTornDown
		}
		return errEnded
	})
	g.Go(func() error { return s.loop(ctx) })
	return g.Wait()
}

func (s *Session) loop(ctx context.Context) error {
	feed := s.engine.cfg.Feed
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	events := s.mesos.Events()
	s.rescan()
	for {
		s.pace(ctx)
		if err := s.takeWaiting(ctx, events); err != nil {
			return err
		}
		changes, lost, wake := feed.Since(s.next, 0)
		if s.next += uint64(len(changes)); lost {
			s.next = feed.Next()
			s.rescan()
		}
		for i := range changes {
			if t, ok := s.engine.cfg.Record.TaskOf(&changes[i]); ok {
				s.calls.follow(t)
			}
			if err := s.policy.Changed(ctx, &changes[i]); err != nil {
				return err
			}
		}
		if err := s.step(ctx); err != nil {
			return err
		}
		wait := s.untilWake()
		if feed.Next() != s.next {
			wait = 0
		}
		timer.Reset(wait)
		select {
		case ev, open := <-events:
			if !open { // the client has stopped, and its Run returns the reason
				events = nil
				continue
			}
			if err := s.handle(ctx, ev); err != nil {
				return err
			}
		case task := <-s.vetting.done:
			s.vetted(ctx, task)
		case <-wake:
		case <-s.engine.wakeup:
		case <-timer.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Pacer is implemented by the Mesos of a simulation, which decides when each step of a session begins.
type Pacer interface {
	Pace(ctx context.Context)
}

func (s *Session) pace(ctx context.Context) {
	if p, ok := s.mesos.(Pacer); ok {
		p.Pace(ctx)
	}
	select {
	case <-s.engine.wakeup: // this step covers it, whichever case the loop's select has picked
	default:
	}
}

// takeWaiting handles up to eventsPerStep pending events, so that a burst cannot delay the next step.
func (s *Session) takeWaiting(ctx context.Context, events <-chan scheduler.Event) error {
	for range eventsPerStep {
		select {
		case ev, open := <-events:
			if !open {
				return nil
			}
			if err := s.handle(ctx, ev); err != nil {
				return err
			}
		default:
			return nil
		}
	}
	return nil
}

// rescan rereads the state, at the start of a session or after changes were missed.
func (s *Session) rescan() {
	s.calls.rescan()
	s.policy.Rescan()
}

func (s *Session) handle(ctx context.Context, ev scheduler.Event) error {
	switch e := ev.(type) {
	case scheduler.EventSubscribed:
		return s.onSubscribed(ctx, e)
	case scheduler.EventDisconnected:
		s.log.Warn("lost the subscription to mesos", "error", e.Err)
		s.subscribed, s.lateAt = false, s.engine.cfg.Clock().Add(subscribeLimit)
		// No offer is used without a subscription, and onSubscribed drops them too.
		s.offers.reset()
		s.engine.setStatus(Status{Leading: true, Err: e.Err})
		s.lead.notSubscribed(ctx, e.Err)
	case scheduler.EventOffers:
		s.offers.add(e.Offers, s.engine.cfg.Clock())
		s.received += len(e.Offers)
		s.engine.cfg.Metrics.offers.Add(float64(len(e.Offers)))
	case scheduler.EventRescind:
		s.offers.remove(e.OfferID)
	case scheduler.EventInverseOffers:
		s.inverse = append(s.inverse, e.Offers...)
	case scheduler.EventUpdate:
		if !s.calls.onSentinelStatus(e.Status.TaskID.Value) {
			withoutTaskInfo(&e.Status)
			s.receive(ctx, update{&e.Status, StatusOf(&e.Status)})
		}
	case scheduler.EventFailure:
		if e.ExecutorID == "" {
			s.log.Warn("mesos lost an agent", "agent", e.AgentID)
		}
		s.policy.HandleFailure(e)
	case scheduler.EventError:
		s.log.Error("mesos reported an error", "message", e.Message)
	}
	return nil
}

// onSubscribed commits the subscription before any of its offers is used.
func (s *Session) onSubscribed(ctx context.Context, e scheduler.EventSubscribed) error {
	if err := s.engine.failpoint(ctx, FailSubscribed); err != nil {
		return err
	}
	if err := s.lead.owner.subscribed(ctx, s.lead.writer); err != nil {
		return err
	}
	if s.engine.stopped() && s.engine.cfg.Record.Framework().State == fsm.FrameworkTornDown { // its end was forced
		return cmp.Or(s.mesos.Teardown(ctx), errTornDown)
	}
	err := s.lead.event(ctx, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: e.FrameworkID, Master: e.MasterURL})
	if err != nil {
		return err
	}
	s.lead.endTurn()
	s.log.Info("subscribed to mesos", "framework", e.FrameworkID, "master", e.MasterURL, "again", e.Resubscribed)
	s.engine.setStatus(Status{Leading: true, Subscribed: true})
	s.subscribed = true
	s.offers.reset()
	s.calls.begin()
	return s.policy.Subscribed(ctx)
}

// step does everything that is currently due.
func (s *Session) step(ctx context.Context) error {
	s.wakeAt = time.Time{}
	if err := s.record(ctx); err != nil {
		return err
	}
	if !s.subscribed {
		return s.wait(ctx)
	}
	if err := s.answerInverse(ctx); err != nil {
		return err
	}
	demand, err := s.policy.Place(ctx)
	if err != nil {
		return err
	}
	s.settle(ctx, demand)
	// Apart from failpoints, run fails only if ctx is done. The loop checks that too.
	if err := s.calls.run(ctx); err != nil {
		return err
	}
	s.finish(ctx)
	return nil
}

// wait is the part of a step that runs while there is no subscription.
func (s *Session) wait(ctx context.Context) error {
	now := s.engine.cfg.Clock()
	if !now.Before(s.lateAt) {
		s.lateAt = now.Add(subscribeLimit)
		s.late(ctx)
		if s.engine.needsNoTeardown() {
			return errTornDown
		}
	}
	s.WakeIn(s.lateAt.Sub(now))
	return nil
}

// late is called when the session has had no subscription for subscribeLimit.
func (s *Session) late(ctx context.Context) {
	why := cmp.Or(s.engine.Status().Err, errSilent)
	s.lead.endTurn() // the other engines may have more luck
	s.lead.notSubscribed(ctx, why)
	if s.engine.cfg.OnUnreachable != nil {
		s.engine.cfg.OnUnreachable(ctx, why)
	}
}

// WakeIn ensures that the next step runs within d.
func (s *Session) WakeIn(d time.Duration) {
	if at := s.engine.cfg.Clock().Add(max(d, 0)); s.wakeAt.IsZero() || at.Before(s.wakeAt) {
		s.wakeAt = at
	}
}

func (s *Session) untilWake() time.Duration {
	if s.wakeAt.IsZero() {
		return time.Hour
	}
	return max(s.wakeAt.Sub(s.engine.cfg.Clock()), 0)
}

// Writer returns the command writer for the current leadership term.
func (s *Session) Writer() *Writer { return s.lead.writer }

// KnowsAllTasks reports whether the state contains every running task. That is always so, except in a state restored
// from a backup, until Mesos has reported its tasks.
func (s *Session) KnowsAllTasks() bool {
	return !s.calls.awaitsList()
}

// Shutdown stops an executor and all its tasks.
func (s *Session) Shutdown(ctx context.Context, executorID, agentID string) error {
	if err := s.engine.failpoint(ctx, FailKillCommitted); err != nil {
		return err
	}
	return s.mesos.Shutdown(ctx, executorID, agentID)
}
