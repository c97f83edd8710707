package framework

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"golang.org/x/sync/errgroup"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// This file has the session's event loop. The loop reads Mesos' events and the feed of committed changes, and then
// takes a step, which does everything that is due. The leader may die at any point, so the order within a step keeps
// three invariants:
//
//  1. Intent before call. A policy commits the intent to launch a task before it passes the task to Launch, which
//     sends ACCEPT. So a new leader knows every task that Mesos may be running, and can reconcile it.
//  2. Commit before acknowledgment. A status update is acknowledged only after it is committed (commitBatch). Mesos
//     resends an update until then, so no failover loses one.
//  3. ACCEPT before KILL and RECONCILE. The loop's goroutine sends all three, and waits for each response. If the
//     outcome of an ACCEPT is unknown, the session ends (errFence), and the next subscription makes Mesos reject
//     that call. So a task that Mesos has reported as unknown cannot start afterward.
//
// A session runs as a task of package syncutil, so the leader gives way if a step does not end. Its waits for the log and
// for Mesos don't count, because another leader would have to wait for those too.
//
// What a session has learned is lost with it. The next session, on this node or another, rebuilds its pending calls
// from the replicated state.

const (
	// eventsPerStep is how many waiting events drainEvents reads before the next step.
	eventsPerStep = 256
	// subscribeTimeout is how long a session may be without a subscription before it commits that the framework is
	// disconnected. The scheduler client keeps trying.
	subscribeTimeout = 2 * time.Second
)

// Session runs the framework for the lifetime of one scheduler client, which may subscribe several times. Only the
// session's goroutine, which runs loop, uses the fields. A policy must call the exported methods on that goroutine.
type Session struct {
	engine *Engine
	lead   *leadership
	mesos  Mesos
	policy Policy
	log    *slog.Logger

	subscribed        bool      // the client is subscribed, and the subscription is committed
	unconfirmed       bool      // the subscription was made without knowing the framework's owner; see SparesUnknownTasks
	subscribeDeadline time.Time // when onSubscribeTimeout is next due, unless subscribed

	updates     []update // ready to be committed, in order
	checks      statusChecks
	acks        *ackSender
	launched    map[string]bool   // while unconfirmed, the live tasks that this session has launched; see mayAcknowledge
	deferredAck *mesos.TaskStatus // set by AcknowledgeLater; onCommitted must not acknowledge it

	offers         offerState
	offersReceived int
	calls          pendingCalls
	inverseOffers  []mesos.InverseOffer // not responded to yet

	nextChange uint64    // number of the next change to read from the feed
	wakeAt     time.Time // when the next step is due, even without an event; zero if never
	tornDown   bool      // Mesos has accepted TEARDOWN, so the client is ending
}

// newSession returns a session for the scheduler client m, with a new policy. It does nothing until run is called.
func newSession(l *leadership, m Mesos) *Session {
	e := l.engine
	s := &Session{
		engine: e, lead: l, mesos: m, log: e.cfg.Logger,
		nextChange: e.cfg.Feed.Next(), subscribeDeadline: e.cfg.Clock().Add(subscribeTimeout),
		checks: statusChecks{waiting: make(map[string][]update), done: make(chan string)}, launched: make(map[string]bool),
	}
	s.calls = newPendingCalls(s)
	s.policy = e.cfg.NewPolicy(s)
	return s
}

// run runs the scheduler client and the event loop until either ends, and returns the first error, which is never nil.
// Before it returns, it waits for the acknowledgments and status checks that are in flight, and closes the policy.
func (s *Session) run(ctx context.Context) error {
	defer s.policy.Close()
	defer s.checks.running.Wait()
	g, ctx := errgroup.WithContext(ctx)
	s.acks = newAckSender(ctx, s.mesos, s.log)
	defer s.acks.awaitIdle()
	g.Go(func() error {
		if err := s.mesos.Run(mesosapi.WithHook(ctx, s.lead.owner.beforeSubscribing)); err != nil {
			return err
		}
		if s.engine.isStopped() {
			return errTornDown
		}
		return errClientStopped
	})
	g.Go(func() error { return s.loop(ctx) })
	return g.Wait()
}

// loop is the session's event loop. Each iteration handles the waiting events, reads the feed, takes a step, and sleeps
// until there is more to do.
func (s *Session) loop(ctx context.Context) error {
	feed := s.engine.cfg.Feed
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	events := s.mesos.Events()
	// newSession has noted the position in the feed before this scan, so no change can fall between the two.
	s.rescan()
	for {
		s.pace(ctx)
		if err := s.drainEvents(ctx, events); err != nil {
			return err
		}
		// Read the feed before the step, so that a task that has become TaskKilling gets its KILL in this iteration.
		changes, lost, wake := feed.Since(s.nextChange, 0)
		s.nextChange += uint64(len(changes))
		if lost {
			s.nextChange = feed.Next()
			s.rescan()
		}
		for i := range changes {
			if t, ok := s.engine.cfg.Record.TaskOf(&changes[i]); ok {
				s.calls.onTaskChange(t)
				if t.JustLaunched && s.unconfirmed {
					s.launched[t.ID] = true
				}
			}
			if err := s.policy.Changed(ctx, &changes[i]); err != nil {
				return err
			}
		}
		if err := s.step(ctx); err != nil {
			return err
		}
		wait := s.untilWake()
		if feed.Next() != s.nextChange { // there are new changes already, such as those that the step has committed
			wait = 0
		}
		timer.Reset(wait)
		switch ev, open := s.sleep(ctx, events, wake, timer.C); {
		case ctx.Err() != nil:
			return ctx.Err()
		case !open: // the client has stopped, and its Run returns the reason
			events = nil
		case ev != nil:
			if err := s.handleEvent(ctx, ev); err != nil {
				return err
			}
		}
	}
}

// sleep waits until there is something to do, or until ctx ends. It returns the event that has ended the wait, if any. open is
// false if events is closed.
func (s *Session) sleep(
	ctx context.Context, events <-chan scheduler.Event, changed <-chan struct{}, due <-chan time.Time,
) (ev scheduler.Event, open bool) {
	defer syncutil.Await(ctx)()
	select {
	case ev, open = <-events:
		return ev, open
	case task := <-s.checks.done:
		s.onCheckDone(ctx, task)
	case <-changed:
	case <-s.engine.wakeup:
	case <-due:
	case <-ctx.Done():
	}
	return nil, true
}

// Pacer is an optional interface of a Mesos. A simulation implements it to decide when each step of a session begins.
type Pacer interface {
	// Pace blocks until the session may go on.
	Pace(ctx context.Context)
}

// pace begins an iteration of the loop. It waits for the Pacer, if there is one, and then discards a pending
// Engine.Wake, which the coming step satisfies.
func (s *Session) pace(ctx context.Context) {
	if p, ok := s.mesos.(Pacer); ok {
		resume := syncutil.Await(ctx)
		p.Pace(ctx)
		resume()
	}
	select {
	case <-s.engine.wakeup:
	default:
	}
}

// drainEvents handles the events that are waiting, so that their updates are committed together. It stops after
// eventsPerStep, so that a burst cannot delay the next step.
func (s *Session) drainEvents(ctx context.Context, events <-chan scheduler.Event) error {
	for range eventsPerStep {
		select {
		case ev, open := <-events:
			if !open {
				return nil
			}
			if err := s.handleEvent(ctx, ev); err != nil {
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

// handleEvent handles one event of the scheduler client. Offers and status updates are only queued for the next step.
func (s *Session) handleEvent(ctx context.Context, ev scheduler.Event) error {
	switch e := ev.(type) {
	case scheduler.EventSubscribed:
		return s.onSubscribed(ctx, e)
	case scheduler.EventDisconnected:
		s.log.Warn("lost the subscription to mesos", "error", e.Err)
		s.subscribed, s.subscribeDeadline = false, s.engine.cfg.Clock().Add(subscribeTimeout)
		// No offer is used without a subscription, and onSubscribed drops them too.
		s.offers.reset()
		s.engine.setStatus(Status{Leading: true, Err: e.Err})
		s.lead.commitDisconnect(ctx, e.Err)
	case scheduler.EventOffers:
		s.offers.add(e.Offers, s.engine.cfg.Clock())
		s.offersReceived += len(e.Offers)
		s.engine.cfg.Metrics.offers.Add(float64(len(e.Offers)))
	case scheduler.EventRescind:
		s.offers.remove(e.OfferID)
	case scheduler.EventInverseOffers:
		s.inverseOffers = append(s.inverseOffers, e.Offers...)
	case scheduler.EventUpdate:
		if !s.calls.onSentinelStatus(e.Status.TaskID.Value) {
			redactTaskInfo(&e.Status)
			s.enqueueUpdate(ctx, update{&e.Status, StatusOf(&e.Status)})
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

// onSubscribed commits a new subscription, and starts to reconcile all tasks. It sets s.subscribed only after the
// commit, so no offer is used under a subscription that the log does not have.
func (s *Session) onSubscribed(ctx context.Context, e scheduler.EventSubscribed) error {
	if err := s.engine.failpoint(ctx, FailSubscribed); err != nil {
		return err
	}
	if err := s.lead.owner.onSubscribed(ctx, s.lead.writer); err != nil {
		return err
	}
	// If an operator has forced the framework's end, the state accepts no subscription, and only Mesos remains to be
	// told.
	if s.engine.isStopped() && s.engine.cfg.Record.Framework().State == fsm.FrameworkTornDown {
		return cmp.Or(s.mesos.Teardown(ctx), errTornDown)
	}
	err := s.lead.commitEvent(ctx, &fsmpb.FrameworkEvent{Event: fsm.FrameworkSubscribe, FrameworkId: e.FrameworkID, Master: e.MasterURL})
	if err != nil {
		return err
	}
	s.lead.releaseSlot()
	s.log.Info("subscribed to mesos", "framework", e.FrameworkID, "master", e.MasterURL, "again", e.Resubscribed)
	s.engine.setStatus(Status{Leading: true, Subscribed: true})
	s.subscribed, s.unconfirmed = true, s.lead.owner.isUnconfirmed()
	if s.unconfirmed {
		s.log.Warn(`another cluster may own the framework, so no unknown task is killed; see "Confirm the owner" in docs/runbooks.md`)
	}
	s.offers.reset()
	s.calls.onSubscribed()
	return s.policy.Subscribed(ctx)
}

// step does everything that is currently due. It clears wakeAt, so whatever still waits for a later time must call
// WakeIn again in each step.
func (s *Session) step(ctx context.Context) error {
	s.wakeAt = time.Time{}
	// Updates go first, so that the policy and the pending calls act on a state that includes them.
	if err := s.commitUpdates(ctx); err != nil {
		return err
	}
	if !s.subscribed {
		return s.stepUnsubscribed(ctx)
	}
	// A new subscription replaces the labels, and finds the tasks that were spared.
	if s.unconfirmed && s.engine.cfg.Record.Framework().Owner.Confirmed {
		return ErrResubscribe
	}
	if err := s.respondToInverseOffers(ctx); err != nil {
		return err
	}
	demand, err := s.policy.Place(ctx)
	if err != nil {
		return err
	}
	s.updateOfferFlow(ctx, demand)
	// Apart from failpoints, sendDue fails only if ctx is done. The loop checks that too.
	if err := s.calls.sendDue(ctx); err != nil {
		return err
	}
	s.tearDownIfStopped(ctx)
	return nil
}

// stepUnsubscribed is the rest of a step while there is no subscription.
func (s *Session) stepUnsubscribed(ctx context.Context) error {
	now := s.engine.cfg.Clock()
	if !now.Before(s.subscribeDeadline) {
		s.subscribeDeadline = now.Add(subscribeTimeout)
		s.onSubscribeTimeout(ctx)
		if s.engine.needsNoTeardown() {
			return errTornDown
		}
	}
	s.WakeIn(s.subscribeDeadline.Sub(now))
	return nil
}

// onSubscribeTimeout is called each time that the session has been without a subscription for another subscribeTimeout.
func (s *Session) onSubscribeTimeout(ctx context.Context) {
	reason := cmp.Or(s.engine.Status().Err, errNoResponse)
	s.lead.releaseSlot() // an engine that cannot subscribe must not hold up the others
	s.lead.commitDisconnect(ctx, reason)
	// A master that is busy with this leader's question looks unreachable, and the next leader would only ask it again.
	if s.engine.cfg.OnUnreachable != nil && !s.lead.owner.isAsking() {
		s.engine.cfg.OnUnreachable(ctx, reason)
	}
}

// WakeIn ensures that the next step runs within d. The request ends with that step, even if it runs earlier.
func (s *Session) WakeIn(d time.Duration) {
	if at := s.engine.cfg.Clock().Add(max(d, 0)); s.wakeAt.IsZero() || at.Before(s.wakeAt) {
		s.wakeAt = at
	}
}

// untilWake returns how long the loop may sleep. If nothing is due, that is an arbitrary long time.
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
	return s.calls.taskListReceived || s.HasCurrentTaskList()
}

// HasCurrentTaskList is like KnowsAllTasks, but counts only what Mesos has reported since the latest subscription.
func (s *Session) HasCurrentTaskList() bool { return !s.calls.awaitsTaskList() }

// SparesUnknownTasks reports whether the tasks and executors that the state lacks must be left alone, because another
// cluster may own them.
func (s *Session) SparesUnknownTasks() bool { return s.unconfirmed }

// Shutdown asks Mesos to stop an executor and all its tasks. Unlike a KILL, the call is not retried.
func (s *Session) Shutdown(ctx context.Context, executorID, agentID string) error {
	if err := s.engine.failpoint(ctx, FailKillCommitted); err != nil {
		return err
	}
	return s.mesos.Shutdown(ctx, executorID, agentID)
}
