package backend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file has the API of fine-grained mode. The leader's side starts in fine_policy.go, which follows a task from the
// offer to its launch. fine_report.go explains how the end of each task is reported exactly once, and fine_loss.go
// handles executors that end.

// maxMessageBytes is the maximum length of a text from the task scheduler or from Mesos that is stored or logged.
const maxMessageBytes = 4 << 10

// Fine is the fine-grained backend of one application on one node. It runs one Mesos executor on each
// agent that it uses, and each of the task scheduler's tasks as a Mesos task on that executor. Cores
// are therefore held only while a task runs.
//
// As with Coarse, every node may run a Fine for the same application, and only the leader's talks to
// Mesos. All methods are safe for concurrent use.
type Fine struct {
	application
	scheduler FineScheduler
	async     AsyncScheduler // scheduler, if it is an AsyncScheduler; else nil
	reporter  *reporter      // outlives the sessions of the engine, unlike a finePolicy
	// ShutDown and ReviveOffers leave their requests in these two fields, for the session's goroutine to pick up in its
	// next step.
	unresponsive    inbox[string]
	reviveRequested atomic.Bool
}

var _ SchedulerBackend = (*Fine)(nil)

// NewFine checks the configuration and returns a fine-grained backend. cfg.Scheduler must be a
// FineScheduler. Nothing is written or sent before Start. The error joins one *InvalidError for each
// invalid property.
func NewFine(cfg Config) (*Fine, error) { return newFine(cfg, 0) }

// newFine implements NewFine. If maxResultBytes is not 0, the results of tasks are committed to the log, as a Program
// needs.
func newFine(cfg Config, maxResultBytes int) (*Fine, error) {
	ts, ok := cfg.Scheduler.(FineScheduler)
	if !ok {
		return nil, ErrNoFineScheduler
	}
	f := &Fine{scheduler: ts}
	f.maxResultBytes = maxResultBytes
	f.taskLogLevel = slog.LevelDebug // there can be hundreds of tasks per second
	f.async, _ = ts.(AsyncScheduler)
	f.reporter = newReporter(&f.application, ts, f.async)
	f.onRemoved = f.reporter.onFrameworkRemoved
	err := f.init(cfg, fineGrained, func(s *framework.Session) framework.Policy { return newFinePolicy(f, s) })
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Start registers the application in the log, and waits until the leader has registered it with Mesos.
// Call it on every node. ctx limits only the wait. After an error, call Close.
//
// Errors: those of Coarse.Start, and ErrOtherMode.
func (f *Fine) Start(ctx context.Context) error {
	// Only coarse-grained applications have totals. The check is repeated below, because this node's state may not be
	// current yet.
	if a, found := f.current(); found && len(a.Totals) > 0 {
		return ErrOtherMode
	}
	before := f.cfg.State.View()
	err := f.start(ctx, func(ctx context.Context) { f.followChanges(ctx, before, f.notifyRemoved) }, &fsmpb.RegisterApp{
		AppId: f.cfg.AppID, Name: f.settings.AppName, User: f.settings.user, FrameworkId: f.settings.Framework.ID,
		Checkpoint: f.settings.Framework.Checkpoint,
	})
	if a, found := f.current(); err == nil && found && len(a.Totals) > 0 {
		return ErrOtherMode
	}
	return err
}

// KillTask kills a task. It returns once the request is committed; from then on, the task is killed
// even if a node fails. A task that has already ended is ignored.
//
// Errors: ErrUnknownTask, ErrNotStarted, errors from the log.
func (f *Fine) KillTask(ctx context.Context, id int64) error {
	if !f.isRegistered() {
		return ErrNotStarted
	}
	if id < 0 {
		return fmt.Errorf("%w: %d", ErrUnknownTask, id)
	}
	return wrapUnknownTask(f.kill(ctx, strconv.FormatInt(id, 10)))
}

// KillTasks is like KillTask for several tasks, but skips those that are not in the log. If a task's
// launch is not committed yet, kill it again later.
func (f *Fine) KillTasks(ctx context.Context, ids ...int64) error {
	var liveIDs []string
	for _, id := range ids {
		if e, found := f.cfg.State.Executor(f.cfg.AppID, strconv.FormatInt(id, 10)); found && taskOf(e).State == framework.TaskLive {
			liveIDs = append(liveIDs, e.TaskID())
		}
	}
	if len(liveIDs) == 0 {
		return nil
	}
	return wrapUnknownTask(f.kill(ctx, liveIDs...))
}

// Running reports which tasks the scheduler believes to be running, for example after it has lost its
// connection to the previous leader. The scheduler then gets a terminal update for each of them that
// is not. On a follower, Running does nothing.
func (f *Fine) Running(ids []int64) {
	f.reporter.claimed.add(ids)
	f.engine.Wake()
}

// ShutDown shuts down the executors on these agents, for when they do not respond to the scheduler.
// Their tasks fail. Mesos does not guarantee the shutdown, so repeat the call until they are gone. On
// a follower, ShutDown does nothing.
func (f *Fine) ShutDown(agentIDs ...string) {
	if len(agentIDs) == 0 || !f.engine.Status().Leading {
		return
	}
	f.unresponsive.add(agentIDs)
	f.engine.Wake()
}

// ReviveOffers asks Mesos for the resources that it withholds because they were declined. Call it when
// there are tasks to run. It does not block. On a follower, it does nothing.
func (f *Fine) ReviveOffers() {
	f.reviveRequested.Store(true)
	f.engine.Wake()
}

// DefaultParallelism returns spark.default.parallelism, or 8 if that is unset.
func (f *Fine) DefaultParallelism() int { return int(f.settings.defaultParallelism) }

// MaxNumConcurrentTasks returns 0, as in Spark, because the number of concurrent tasks depends on
// future offers. This mode therefore does not support barrier stages.
func (*Fine) MaxNumConcurrentTasks() int { return 0 }

// SufficientResourcesRegistered always returns true: this mode does not wait for executors.
func (*Fine) SufficientResourcesRegistered() bool { return true }

// Shortage explains why tasks are waiting, or returns nil if none is. Only the leader knows the
// agents.
func (f *Fine) Shortage() *Shortage {
	a, found := f.current()
	if !found || a.Stopped || (f.async != nil && !f.async.HasTasks()) {
		return nil
	}
	now := f.cfg.LogTime()
	out := &Shortage{
		Paused: a.Excluded(AnyHost, AnyHost, now.UnixMilli()),
		Needs:  Room{Cores: float64(f.settings.TaskCPUs), MemMiB: float64(f.settings.MemoryMiB)},
	}
	needsExecutor, limited := f.agentsWithoutExecutor(a)
	if needsExecutor {
		out.Needs.Cores += f.settings.AgentExecutorCores
	}
	out.Agents, out.Largest, out.Partial = f.countAgents(a, out.Needs, now)
	allowed := f.member.Load().Allowance(a)
	if size := f.settings.taskSize(len(a.AgentExecutors) == 0); !allowed.Allows(size) {
		out.OverLimit = size
	} else if size = f.settings.taskSize(withNewExecutor); limited && !allowed.Allows(size) {
		out.OverLimit = size
	}
	return out
}

// agentsWithoutExecutor reports whether an offered agent has no executor yet, and whether a limit of the queue or user
// has kept one from starting on such an agent.
func (f *Fine) agentsWithoutExecutor(a *fsm.App) (found, limited bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, agent := range f.agents {
		if a.OnAgent(id) == nil {
			found = true
			limited = limited || agent.reason == reasonOverLimit
		}
	}
	return found, limited
}

// rejectTask tells the task scheduler that a task cannot be launched as described. Nothing has been committed for such
// a task, and the reporter sends no update for it.
func (f *Fine) rejectTask(t TaskDescription, err *TaskError) {
	f.cfg.Logger.Error("a task cannot be launched", "error", err)
	f.scheduler.TaskRefused(t, err)
}

// wrapUnknownTask adds ErrUnknownTask to an ErrUnknownExecutor, because the state machine stores tasks as executors.
func wrapUnknownTask(err error) error {
	if errors.Is(err, ErrUnknownExecutor) {
		return fmt.Errorf("%w: %w", ErrUnknownTask, err)
	}
	return err
}
