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

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// Mesos is the scheduler client that a leader needs. *scheduler.Client implements it.
type Mesos = framework.Mesos

// MesosFactory creates a client for a framework id, which Mesos may not know yet.
// gate must return nil before each subscription.
type MesosFactory func(frameworkID string, gate func(context.Context) error) (Mesos, error)

// LeaderStatus is the state of this node's connection to Mesos while it leads.
type LeaderStatus = framework.Status

// Leader is the part of a node that is active while the node leads. It subscribes to Mesos, places drivers, records
// their statuses and kills them.
//
// A node has one Leader, and calls Lead once for each leadership. Lead runs the engine, which makes all scheduler calls
// to Mesos, and beside it the background work that only a leader does: starting the runs of schedules, enforcing time
// limits, diagnosing failures, calling webhooks, keeping the journal, and catching up after a restore.
type Leader struct {
	svc     *Service
	logger  *slog.Logger
	metrics *metrics
	engine  *framework.Engine
	board   *board.Board // runs the planner; shared with hosted applications through Claims

	// The engine's session, the background work and the callers of Answer share the fields below, so each of them is
	// safe for concurrent use.

	refresher        *offerRefresher // gets new offers for dry runs
	needs            *needCache
	agentCache       *driverplan.AgentCache       // which agents could run which drivers, for explanations
	queue            *driverplan.Queue            // counts the drivers ahead of another, for explanations
	hold             atomic.Pointer[planner.Hold] // the offer hold of the latest round
	claimsChanged    atomic.Bool                  // the board has changed the claims outside a round; see planIfNeeded
	unreconciledRuns *unreconciledRuns
	spared           sparedTasks
	// unreconciledSeq is the Seq of the latest driver that may be running although a restored state shows it as
	// waiting. Neither it nor earlier drivers are launched until Mesos has reported its tasks. Every leadership starts
	// with the latest driver's Seq, and driverPolicy.Place resets it to 0 as soon as the session knows all tasks.
	unreconciledSeq atomic.Uint64
	failedTasks     chan string   // ids of tasks to diagnose; see diagnoseFailures
	searchFailures  chan struct{} // holds at most one request; see requestFailureSearch
	agentReviews    chan struct{} // likewise; see requestAgentReview
	bootstrapChecks chan struct{} // a semaphore; see checkBootstrap
}

// NewLeader returns the leader part of a node's service, and registers its metrics with Config.Registerer. Nothing runs
// until Lead is called.
func NewLeader(s *Service) (*Leader, error) {
	l := &Leader{
		svc: s, logger: s.cfg.Logger.With("part", "leader"), failedTasks: make(chan string, maxQueuedFailures),
		needs: newNeedCache(s), unreconciledRuns: new(unreconciledRuns), searchFailures: make(chan struct{}, 1),
		agentReviews: make(chan struct{}, 1),
		refresher:    new(offerRefresher), agentCache: new(driverplan.AgentCache), queue: new(driverplan.Queue),
	}
	l.spared.ids = make(map[string]bool)
	l.board = l.newBoard()
	m, err := newMetrics(s.cfg.Registerer, s.state, l.countImpossible)
	if err != nil {
		return nil, err
	}
	l.metrics = m
	l.bootstrapChecks = make(chan struct{}, maxBootstrapChecks)
	l.engine = framework.New(framework.Config{
		Log: s.log, Feed: s.state.Feed(), Record: record{s}, Ready: l.prepareFramework, NewMesos: s.cfg.NewMesos,
		CheckStatus: l.checkBootstrap, Spare: l.spare, Timing: s.cfg.Timing, OnUnreachable: s.cfg.Unreachable,
		Clock: s.cfg.Clock, Logger: l.logger, Metrics: m.Metrics, Failpoint: s.cfg.Failpoint,
		NewPolicy: func(session *framework.Session) framework.Policy { return &driverPolicy{leader: l, session: session} },
	})
	return l, nil
}

// Status returns the status of the subscription. It is safe for concurrent use.
func (l *Leader) Status() LeaderStatus { return l.engine.Status() }

// Lead commits the policy and leads until ctx ends. Pass it to raftstore.Store.RunWhileLeader. While the cluster is
// retired, it does nothing and waits for the cluster to be reinstated.
func (l *Leader) Lead(ctx context.Context, term uint64) error {
	return framework.UnlessRetired(l.svc.state, l.lead)(ctx, term)
}

// lead runs one leadership in term. It returns when ctx is done and all of its goroutines have ended.
func (l *Leader) lead(ctx context.Context, term uint64) error {
	// Hold back all drivers that exist so far. View.Before visits the latest one first.
	l.svc.state.View().Before(math.MaxUint64, func(d *fsm.Driver) bool {
		l.unreconciledSeq.Store(d.Seq)
		return false
	})
	w := &framework.Writer{Log: l.svc.log, Term: term, Clock: l.svc.cfg.Clock}
	if err := w.Do(ctx, fsmpb.NumberSetPolicy, l.policy()); err != nil {
		return fmt.Errorf("commit the policy: %w", err)
	}
	l.hold.Store(nil)
	const hostsApplications = false
	endBoard := l.board.Lead(ctx, w, hostsApplications)
	// Treat all runs as unreconciled from the start. The engine reports a subscription a moment before
	// driverPolicy.Subscribed resets them, and runSchedules must not trust their states in between.
	l.unreconciledRuns.reset(l.svc.state.View(), time.Time{})
	l.logger.Info("leading", "term", term)
	var work sync.WaitGroup
	work.Go(func() { l.maintainJournal(ctx, w) })
	work.Go(func() { l.trimFinishedDrivers(ctx, w) })
	work.Go(func() { l.commitHistoryLimits(ctx, w) })
	work.Go(func() { l.runSchedules(ctx, w) })
	work.Go(func() { l.settleRestoredRuns(ctx, w) })
	work.Go(func() { l.expireDrivers(ctx, w) })
	work.Go(func() { l.callWebhooks(ctx, w) })
	work.Go(func() { l.reportStuckJobs(ctx, w) })
	work.Go(func() { l.maintainExclusions(ctx, w) })
	if l.svc.cfg.LiveTasks != nil {
		work.Go(func() { l.confirmLaunches(ctx, w) })
	}
	work.Go(func() { l.diagnoseMissedFailures(ctx, w) })
	for range numDiagnosisWorkers {
		work.Go(func() { l.diagnoseFailures(ctx, w) })
	}
	l.engine.Run(ctx, term)
	// The wait is for tidiness, not safety: work that outlasted the leadership could not write, because ctx is done and
	// w checks its term.
	work.Wait()
	endBoard()
	l.needs.reset()
	l.logger.Info("no longer leading")
	return nil
}

// trimFinishedDrivers enforces a lowered limit on finished drivers in an idle cluster. Every log entry deletes some of
// the excess, so it commits the same policy again and again until no excess is left.
func (l *Leader) trimFinishedDrivers(ctx context.Context, w *framework.Writer) {
	limit := max(int(l.svc.cfg.Policy.RetainedDrivers), 1)
	for ctx.Err() == nil && l.svc.state.View().Retained() > limit {
		if _, err := w.Write(ctx, fsmpb.NumberSetPolicy, l.policy()); err != nil {
			retry.Sleep(ctx, 100*time.Millisecond)
		}
	}
}

// commitHistoryLimits makes the configured limits on the history take effect after an upgrade. The state ignores them until
// all members support commandset.HistorySince, so it then commits the policy again.
func (l *Leader) commitHistoryLimits(ctx context.Context, w *framework.Writer) {
	want, state := l.svc.cfg.Policy, l.svc.state
	for state.Policy().HistoryDays != want.HistoryDays || state.Policy().HistoryMib != want.HistoryMib {
		if !retry.Sleep(ctx, 10*time.Second) {
			return
		}
		if state.CommandSet() >= commandset.HistorySince {
			_, _ = w.Write(ctx, fsmpb.NumberSetPolicy, l.policy()) // the loop repeats it
		}
	}
}

// prepareFramework implements framework.Config.Ready. The engine calls it before each session. It returns a
// *framework.BlockedError while the cluster must not subscribe, and otherwise makes sure that a framework id is
// committed.
func (l *Leader) prepareFramework(ctx context.Context, w *framework.Writer) error {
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
		l.tearDownFormerFramework(ctx, w, fw.Former)
	}
	if fw.ID != "" {
		return nil
	}
	// A random id is committed before Mesos sees it, so any leader can repeat the SUBSCRIBE: Mesos treats the second
	// one as a failover and not as a new framework. The framework is then recorded as disconnected, as after a crash,
	// until a subscription succeeds.
	id := uuid.NewString()
	for _, e := range []*fsmpb.FrameworkEvent{
		{Event: fsm.FrameworkSubscribe, FrameworkId: id},
		{Event: fsm.FrameworkDisconnect, FrameworkId: id, Message: "not subscribed yet"},
	} {
		if err := w.Do(ctx, fsmpb.NumberFrameworkEvent, e); err != nil {
			return err
		}
	}
	return nil
}

// policy returns the policy to commit: Config.Policy with the priorities of the queues. The priorities are sorted, so
// that the same configuration always yields the same policy.
func (l *Leader) policy() *fsm.Policy {
	p, queues := proto.CloneOf(l.svc.cfg.Policy), l.svc.cfg.Launch.Queues
	for _, name := range slices.Sorted(maps.Keys(queues)) {
		p.QueuePriorities = append(p.QueuePriorities, &fsmpb.QueuePriority{Queue: name, Priority: queues[name]})
	}
	return p
}

// newBoard returns the board on which the leader plans. When the board changes the claims by itself, it wakes the
// engine, so that driverPolicy makes a new plan.
func (l *Leader) newBoard() *board.Board {
	cfg, rules := &l.svc.cfg, board.DefaultRules()
	rules.Role = cmp.Or(cfg.Role, rules.Role)
	rules.HoldAfter, rules.HoldFor = cfg.HoldAfter, cfg.HoldFor
	return board.New(board.Config{
		Rules: rules, State: l.svc.state, Clock: cfg.Clock, LogTime: cfg.LogTime, Logger: l.logger,
		Driver: l.needs.forPlanner, UnreconciledSeq: l.unreconciledSeq.Load, UnknownTasks: l.spared.mayRun.Load, Master: cfg.Master,
		OnClaimsChanged: func() {
			l.claimsChanged.Store(true)
			l.engine.Wake()
		},
	})
}

// Claims returns the claims that drivers and hosted applications share. Pass it to apphost.Config.Claims.
func (l *Leader) Claims() SharedClaims { return board.HandleOf(l.board) }

// SharedClaims is an opaque reference to a leader's claims.
type SharedClaims = board.Handle

// awaitChange blocks until the feed has a change with the number seen or a later one for which matches returns true. It
// also returns when wait has elapsed, when ctx is done, or when the feed has dropped changes, so the caller must check
// the state again in any case. To miss nothing, the caller takes seen from Feed.Next before it reads the state.
func awaitChange(ctx context.Context, feed *fsm.Feed, seen uint64, wait time.Duration, matches func(*fsm.Change) bool) {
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
			if matches(&changes[i]) {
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
