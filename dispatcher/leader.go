package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
)

// Mesos is the scheduler client that a leader needs. *scheduler.Client implements it.
type Mesos = framework.Mesos

// MesosFactory creates a client for a framework id, which Mesos may not know yet.
// gate must return nil before each subscription.
type MesosFactory func(frameworkID string, gate func(context.Context) error) (Mesos, error)

// LeaderStatus is the state of this node's connection to Mesos while it leads.
type LeaderStatus = framework.Status

// endLimit is the time limit for removing the old framework after a restore.
const endLimit = 10 * time.Second

// Leader is the part of a node that is active while the node leads. It subscribes
// to Mesos, places drivers, records their statuses and kills them.
type Leader struct {
	svc              *Service
	logger           *slog.Logger
	m                *metrics
	engine           *framework.Engine
	board            *board.Board
	fresh            *freshOffers
	needs            *needs
	answers          *driverplan.Answers
	queue            *driverplan.Queue
	hold             atomic.Pointer[planner.Hold] // of the latest round
	claimsChanged    atomic.Bool                  // by anything but a round
	unreconciledRuns *unreconciledRuns
	// unreconciled is the Seq of the latest driver that may be running although a restored state shows it as
	// waiting. Neither it nor earlier drivers are launched until Mesos has reported its tasks.
	unreconciled atomic.Uint64
	failed       chan string   // task ids; see explainFailures
	missed       chan struct{} // see findFailures
	confirming   chan struct{} // a semaphore; see vetBootstrap
}

// NewLeader returns the leader part of a node's service.
func NewLeader(s *Service) (*Leader, error) {
	l := &Leader{
		svc: s, logger: s.cfg.Logger.With("part", "leader"), failed: make(chan string, maxQueuedFailures),
		needs: newNeeds(s), unreconciledRuns: new(unreconciledRuns), missed: make(chan struct{}, 1),
		fresh: new(freshOffers), answers: new(driverplan.Answers), queue: new(driverplan.Queue),
	}
	l.board = l.newBoard()
	m, err := newMetrics(s.cfg.Registerer, s.state, l.countImpossible)
	if err != nil {
		return nil, err
	}
	l.m, l.confirming = m, make(chan struct{}, confirmsAtOnce)
	l.engine = framework.New(framework.Config{
		Log: s.log, Feed: s.state.Feed(), Record: record{s}, Ready: l.ready, NewMesos: s.cfg.NewMesos, CheckStatus: l.vetBootstrap,
		Timing: s.cfg.Timing, OnUnreachable: s.cfg.Unreachable, Clock: s.cfg.Clock, Logger: l.logger, Metrics: m.Metrics, Failpoint: s.cfg.Failpoint,
		View:      s.state.View,
		NewPolicy: func(session *framework.Session) framework.Policy { return newDriverPolicy(l, session) },
	})
	return l, nil
}

// Status returns the status of the subscription. It is safe for concurrent use.
func (l *Leader) Status() LeaderStatus { return l.engine.Status() }

// Lead commits the policy and leads until ctx ends. Pass it to raftstore.Store.RunWhileLeader. It rests
// while the cluster is retired.
func (l *Leader) Lead(ctx context.Context, term uint64) error {
	return framework.UnlessRetired(l.svc.state, l.lead)(ctx, term)
}

func (l *Leader) lead(ctx context.Context, term uint64) error {
	l.svc.state.View().Before(math.MaxUint64, func(d *fsm.Driver) bool {
		l.unreconciled.Store(d.Seq)
		return false
	})
	w := &framework.Writer{Log: l.svc.log, Term: term, Clock: l.svc.cfg.Clock}
	if err := w.Do(ctx, fsm.NumberSetPolicy, l.policy()); err != nil {
		return fmt.Errorf("commit the policy: %w", err)
	}
	l.hold.Store(nil)
	end := l.board.Lead(ctx, w, false)
	// This covers the moment between the engine reporting a subscription and driverPolicy.Subscribed doing the same.
	l.unreconciledRuns.reset(l.svc.state.View(), time.Time{})
	l.logger.Info("leading", "term", term)
	var work sync.WaitGroup
	work.Go(func() { l.keepJournal(ctx, w) })
	work.Go(func() { l.forgetExcess(ctx, w) })
	work.Go(func() { l.runSchedules(ctx, w) })
	work.Go(func() { l.settleRestore(ctx, w) })
	work.Go(func() { l.expireDrivers(ctx, w) })
	if l.svc.cfg.LiveTasks != nil {
		work.Go(func() { l.confirmLaunches(ctx, w) })
	}
	work.Go(func() { l.explainMissedFailures(ctx, w) })
	for range failuresAtOnce {
		work.Go(func() { l.explainFailures(ctx, w) })
	}
	l.engine.Run(ctx, term)
	// Work that outlasted this could not write, because ctx is done and w checks its term.
	work.Wait()
	end()
	l.needs.reset()
	l.logger.Info("no longer leading")
	return nil
}

// forgetExcess enforces a lowered limit on finished drivers in an idle cluster. Every log entry deletes some of
// the excess, so it writes entries until none is left.
func (l *Leader) forgetExcess(ctx context.Context, w *framework.Writer) {
	most := max(int(l.svc.cfg.Policy.RetainedDrivers), 1)
	for ctx.Err() == nil && l.svc.state.View().Retained() > most {
		if _, err := w.Write(ctx, fsm.NumberSetPolicy, l.policy()); err != nil {
			retry.Sleep(ctx, 100*time.Millisecond)
		}
	}
}

// ready makes sure that there is a framework to subscribe as.
func (l *Leader) ready(ctx context.Context, w *framework.Writer) error {
	fw := l.svc.state.Framework()
	if fw.State == fsm.FrameworkRemoved || fw.State == fsm.FrameworkTornDown {
		return &framework.BlockedError{Err: fmt.Errorf("framework %s is %s: "+
			"to continue, run 'ha-dispatcher cluster reset-framework'", fw.ID, fw.State)}
	}
	// UnlessRetired ends this leadership too, a moment later.
	if fw.Retired {
		return &framework.BlockedError{Err: errors.New(l.svc.state.View().WhyRetired())}
	}
	if err := l.svc.AwaitsImport(); err != nil {
		return &framework.BlockedError{Err: err}
	}
	if fw.Former != "" {
		l.endFramework(ctx, w, fw.Former)
	}
	if fw.ID != "" {
		return nil
	}
	// Because a random id is committed before Mesos is told, any leader can repeat
	// the SUBSCRIBE: Mesos treats the second one as a failover and not as a new
	// framework. As after a crash, nobody holds the subscription until one succeeds.
	id := uuid.NewString()
	for _, e := range []*fsmpb.FrameworkEvent{
		{Event: fsm.FrameworkSubscribe, FrameworkId: id},
		{Event: fsm.FrameworkDisconnect, FrameworkId: id, Message: "not subscribed yet"},
	} {
		if err := w.Do(ctx, fsm.NumberFrameworkEvent, e); err != nil {
			return err
		}
	}
	return nil
}

// settleWithoutMesos lets submissions go ahead after a restore, once a client has failed to reach Mesos.
func (l *Leader) settleWithoutMesos(ctx context.Context, w *framework.Writer, m Mesos) {
	for retry.Sleep(ctx, 100*time.Millisecond) && l.svc.state.Framework().Message == frameworkid.OwnerCheckMessage {
		if why := m.Status().Err; why != nil {
			event := &fsmpb.FrameworkEvent{Event: fsm.FrameworkDisconnect, Message: why.Error()}
			_ = w.Do(ctx, fsm.NumberFrameworkEvent, event) // the loop tries again
		}
	}
}

// endFramework removes the cluster's previous framework after the restore of an
// archive with a different one: its tasks are no longer known here.
func (l *Leader) endFramework(ctx context.Context, w *framework.Writer, id string) {
	ctx, cancel := context.WithTimeout(ctx, endLimit)
	defer cancel()
	m, err := l.svc.cfg.NewMesos(id, l.svc.log.VerifyLeader)
	if err == nil {
		var watch sync.WaitGroup
		watch.Go(func() { l.settleWithoutMesos(ctx, w, m) })
		err = framework.TearDown(ctx, l.svc.log, m, id)
		cancel()
		watch.Wait()
	}
	if err != nil {
		l.logger.Warn("the framework from before the restore is still registered with Mesos; tear it down there", "framework", id, "error", err)
	}
}
