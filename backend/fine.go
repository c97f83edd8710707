package backend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"sync/atomic"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/container"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// messageLimit is the maximum size of external text in the log, in bytes.
const messageLimit = 4 << 10

// Fine is the fine-grained backend of one application on one node. It runs one Mesos executor on each
// agent that it uses, and each of the task scheduler's tasks as a Mesos task on that executor. Cores
// are therefore held only while a task runs.
//
// As with Coarse, every node may run a Fine for the same application, and only the leader's talks to
// Mesos. All methods are safe for concurrent use.
type Fine struct {
	application
	scheduler    FineScheduler
	async        AsyncScheduler // scheduler, if it is one; else nil
	reporter     *reporter
	unresponsive unresponsiveAgents
	asked        atomic.Bool

	customExecutor bool // Config.Executor is set
}

var _ SchedulerBackend = (*Fine)(nil)

// NewFine checks the configuration and returns a fine-grained backend. cfg.Scheduler must be a
// FineScheduler. Nothing is written or sent before Start. The error joins one *InvalidError for each
// invalid property.
func NewFine(cfg Config) (*Fine, error) { return newFine(cfg, 0) }

func newFine(cfg Config, maxResult int) (*Fine, error) {
	ts, fit := cfg.Scheduler.(FineScheduler)
	if !fit {
		return nil, ErrNoFineScheduler
	}
	f := &Fine{scheduler: ts, customExecutor: cfg.Executor != nil}
	f.customMesos = cfg.NewMesos != nil
	cfg, settings, err := cfg.withDefaults(fineGrained)
	if err != nil {
		return nil, err
	}
	f.maxResult = maxResult
	f.taskLevel = slog.LevelDebug // there can be hundreds per second
	f.async, _ = ts.(AsyncScheduler)
	f.reporter = newReporter(&f.application, ts, f.async)
	f.gone = f.reporter.frameworkGone
	err = f.init(cfg, settings, func(s *framework.Session) framework.Policy { return newFinePolicy(f, s) })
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
	if a, found := f.app(); found && len(a.Totals) > 0 {
		return ErrOtherMode
	}
	before := f.cfg.State.View()
	err := f.start(ctx, func(ctx context.Context) { f.changes(ctx, before, f.notifyRemoved) }, &fsmpb.RegisterApp{
		AppId: f.cfg.AppID, Name: f.settings.AppName, User: f.settings.User, FrameworkId: f.settings.Framework.ID,
		Checkpoint: f.settings.Framework.Checkpoint,
	})
	if a, found := f.app(); err == nil && found && len(a.Totals) > 0 {
		return ErrOtherMode
	}
	return err
}

// KillTask kills a task. It returns once the request is committed; from then on, the task is killed
// even if a node fails. A task that has already ended is ignored.
//
// Errors: ErrUnknownTask, ErrNotStarted, errors from the log.
func (f *Fine) KillTask(ctx context.Context, id int64) error {
	if !f.registered() {
		return ErrNotStarted
	}
	if id < 0 {
		return fmt.Errorf("%w: %d", ErrUnknownTask, id)
	}
	return unknownTask(f.kill(ctx, strconv.FormatInt(id, 10)))
}

// KillTasks is like KillTask for several tasks, but skips those that are not in the log. If a task's
// launch is not committed yet, kill it again later.
func (f *Fine) KillTasks(ctx context.Context, ids ...int64) error {
	var known []string
	for _, id := range ids {
		if e, found := f.cfg.State.Executor(f.cfg.AppID, strconv.FormatInt(id, 10)); found && taskOf(e).State == framework.TaskLive {
			known = append(known, e.TaskID())
		}
	}
	if len(known) == 0 {
		return nil
	}
	return unknownTask(f.kill(ctx, known...))
}

// Running reports which tasks the scheduler believes to be running, for example after it has lost its
// connection to the previous leader. The scheduler then gets a terminal update for each of them that
// is not. On a follower, Running does nothing.
func (f *Fine) Running(ids []int64) {
	f.reporter.claimRunning(ids)
	f.engine.Wake()
}

// ShutDown shuts down the executors on these agents, for when they do not respond to the scheduler.
// Their tasks fail. Mesos does not guarantee the shutdown, so repeat the call until they are gone. On
// a follower, ShutDown does nothing.
func (f *Fine) ShutDown(agentIDs ...string) {
	if len(agentIDs) == 0 {
		return
	}
	f.unresponsive.add(agentIDs)
	f.engine.Wake()
}

// ReviveOffers asks Mesos for the resources that it withholds because they were declined. Call it when
// there are tasks to run. It does not block. On a follower, it does nothing.
func (f *Fine) ReviveOffers() {
	f.asked.Store(true)
	f.engine.Wake()
}

// DefaultParallelism returns spark.default.parallelism, or 8 if that is unset.
func (f *Fine) DefaultParallelism() int { return int(f.settings.DefaultParallelism) }

// MaxNumConcurrentTasks returns 0, as in Spark, because the number of concurrent tasks depends on
// future offers. This mode therefore does not support barrier stages.
func (*Fine) MaxNumConcurrentTasks() int { return 0 }

// SufficientResourcesRegistered always returns true: this mode does not wait for executors.
func (*Fine) SufficientResourcesRegistered() bool { return true }

// Shortage explains why tasks are waiting, or returns nil if none is. Only the leader knows the
// agents.
func (f *Fine) Shortage() *Shortage {
	a, found := f.app()
	if !found || a.Stopped || f.async != nil && !f.async.HasTasks() {
		return nil
	}
	now := f.cfg.LogTime()
	out := &Shortage{
		Paused: a.Excluded(AnyHost, AnyHost, now.UnixMilli()), Agents: make(map[Reason]int),
		Needs: Room{Cores: float64(f.settings.TaskCPUs), MemMiB: float64(f.settings.MemoryMiB)},
	}
	fresh, refused := f.agentsWithoutExecutor(a)
	if fresh {
		out.Needs.Cores += f.settings.AgentExecutorCores
	}
	f.countAgents(out, a, now)
	allowed := f.member.Load().Allowance(a)
	if size := f.settings.taskSize(len(a.AgentExecutors) == 0); !allowed.Allows(size) {
		out.OverLimit = size
	} else if size = f.settings.taskSize(true); refused && !allowed.Allows(size) {
		out.OverLimit = size
	}
	return out
}

// agentsWithoutExecutor reports whether a task would need a new executor on some agent, and whether a limit
// has kept one from starting.
func (f *Fine) agentsWithoutExecutor(a *fsm.App) (found, refused bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, g := range f.agents {
		if a.OnAgent(id) == nil {
			found, refused = true, refused || g.reason == reasonTotals
		}
	}
	return found, refused
}

// refuse reports a task that cannot be launched as described.
func (f *Fine) refuse(t TaskDescription, err *TaskError) {
	f.cfg.Logger.Error("a task cannot be launched", "error", err)
	f.scheduler.TaskRefused(t, err)
}

// unknownTask rewords the log's refusals about executors to be about tasks.
func unknownTask(err error) error {
	if errors.Is(err, ErrUnknownExecutor) {
		return fmt.Errorf("%w: %w", ErrUnknownTask, err)
	}
	return err
}

// ParseFineSettings is like ParseSettings for an application in fine-grained mode.
func ParseFineSettings(sc Context) (*Settings, error) { return parseSettings(sc, fineGrained) }

// offerFractions shows the scheduler offers of less than a core, unless its tasks need more than one by default.
func (s *Settings) offerFractions() {
	if s.TaskCPUs == 1 {
		s.leastCPUs = minCPUs
	}
}

// fine reads the properties that only fine-grained mode has.
func (r *reader) fine(s *Settings) {
	if _, valid := taskCPUs(r.Conf); !valid {
		r.wrong(sparkconf.TaskCPUs.Name, fmt.Sprintf("must be a number from %g to %d", minCPUs, math.MaxInt32))
	}
	s.TaskCPUs = int64(math.Ceil(s.taskCPUs))
	s.leastCPUs = float64(s.TaskCPUs)
	s.DefaultParallelism = r.Int(sparkconf.DefaultParallelism)
	s.AgentExecutorCores = r.Double(sparkconf.MesosExecutorCores)
	if s.AgentExecutorCores < 0 || s.AgentExecutorCores > math.MaxInt32 {
		r.wrong(sparkconf.MesosExecutorCores.Name, fmt.Sprintf("must be a number from 0 to %d", math.MaxInt32))
	}
	s.Ports = container.WithHostPorts(nil, s.container) // as in Spark, the block manager's port need not be offered
	s.ShutdownTimeout = 0                               // no executor has anything to clean up
	conf := r.Conf.Map()
	if conf[sparkconf.AppName.Name] == "" {
		conf[sparkconf.AppName.Name] = s.AppName
	}
	if len(s.context.TaskExecutor) == 0 {
		s.fineData = javaPairs(conf)
	}
}
