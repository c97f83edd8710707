package dispatcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/state/claim"
)

// Mesos is the scheduler client that a leader needs. *scheduler.Client implements it.
type Mesos = framework.Mesos

// MesosFactory creates a client for a framework id, which Mesos may not know yet.
// gate must return nil before each subscription.
type MesosFactory func(frameworkID string, gate func(context.Context) error) (Mesos, error)

// LeaderStatus is the state of this node's connection to Mesos while it leads.
type LeaderStatus = framework.Status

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

// policy returns the policy to commit.
func (l *Leader) policy() *fsm.Policy {
	p := proto.CloneOf(l.svc.cfg.Policy)
	if l.svc.log.Status().MinVersion >= commandset.ScheduleRunsSince {
		queues := l.svc.cfg.Launch.Queues
		for _, name := range slices.Sorted(maps.Keys(queues)) {
			p.QueuePriorities = append(p.QueuePriorities, &fsmpb.QueuePriority{Queue: name, Priority: queues[name]})
		}
	}
	return p
}

// commitPriorities adds the priorities of queues to the policy if the last member was upgraded during this term.
func (l *Leader) commitPriorities(ctx context.Context, w *framework.Writer) {
	if len(l.svc.cfg.Launch.Queues) > 0 && l.svc.state.Policy().QueuePriorities == nil {
		if p := l.policy(); p.QueuePriorities != nil {
			_, _ = w.Write(ctx, fsm.NumberSetPolicy, p) // tried again before the next run
		}
	}
}

// newBoard returns the board on which the leader plans.
func (l *Leader) newBoard() *board.Board {
	cfg, rules := &l.svc.cfg, board.DefaultRules()
	rules.Role = cmp.Or(cfg.Role, rules.Role)
	rules.HoldAfter, rules.HoldFor = cfg.HoldAfter, cfg.HoldFor
	return board.New(board.Config{
		Rules: rules, State: l.svc.state, Clock: cfg.Clock, LogTime: cfg.LogTime, Logger: l.logger,
		Driver: l.needs.forPlanner, UnreconciledSeq: l.unreconciled.Load, Master: cfg.Master,
		OnClaimsChanged: func() {
			l.claimsChanged.Store(true)
			l.engine.Wake()
		},
	})
}

// Turns returns the queued drivers whose turn it is under a limit, by id, with the room that each needs there.
// It is safe for concurrent use.
func (l *Leader) Turns() map[string]fsm.Usage {
	sizes := make(map[string]fsm.Usage)
	v := l.svc.state.View()
	limited := func(a fsm.Account) bool { return v.QuotaOf(a) != nil }
	for _, c := range l.board.Claims() {
		if d, found := v.Driver(c.Driver); found && c.Stage == planner.StageQueued && slices.ContainsFunc(d.Accounts(), limited) {
			sizes[c.Driver] = c.Usage
		}
	}
	return sizes
}

// Claims returns the claims that drivers and hosted applications share. Pass it to host.Config.Claims.
func (l *Leader) Claims() SharedClaims { return claim.HandleOf(l.board) }

// SharedClaims is an opaque reference to a leader's claims.
type SharedClaims = claim.Handle

// awaitChange waits for a change after seen that matches concerns, or until wait has elapsed.
func awaitChange(ctx context.Context, feed *fsm.Feed, seen uint64, wait time.Duration, concerns func(*fsm.Change) bool) {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	var buffer []fsm.Change
	for {
		changes, lost, wake := feed.SinceInto(buffer, seen, 0)
		buffer = changes
		if lost {
			return
		}
		for i := range changes {
			if concerns(&changes[i]) {
				return
			}
		}
		seen += uint64(len(changes))
		select {
		case <-wake:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}
