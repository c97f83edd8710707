package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Lead manages a registered application until ctx or the application ends. Call it only on the leader,
// and never concurrently; term is the term in which the node leads. Start calls it automatically, so
// it is only needed by programs that run many applications on one log.
func (c *application) Lead(ctx context.Context, term uint64) {
	c.mu.Lock()
	c.held, c.agents, c.problem = make(map[Reason]uint64), make(map[string]seen), nil
	c.leads++
	c.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	work.Go(func() { c.watchFitness(ctx) })
	work.Go(func() { c.renewTokens(ctx) })
	refused := func() bool {
		err := c.engine.Status().Err
		return framework.IsSubscriptionRefused(err) || errors.Is(err, ErrOtherOwner)
	}
	c.member.Store(board.Join(ctx, c.cfg.AppID, c.settings.forPlanner(), c.engine.Wake, refused))
	c.engine.Run(ctx, term)
	c.forget("")
	// This frees memory. The planner also ignores a stopped application, and each term begins with an empty board.
	c.member.Swap(nil).Leave()
	cancel()
	work.Wait()
}

func (c *application) newEngine(policy func(*framework.Session) framework.Policy) *framework.Engine {
	return framework.New(framework.Config{
		Log: c.cfg.Log, Feed: c.cfg.Feed, Record: record{c.cfg.State, c.cfg.AppID, c.settings.Framework.ID != ""},
		Ready: c.ready, NewPolicy: policy, Stopped: c.stopped, StopTimeout: c.settings.ShutdownTimeout, TaskLogLevel: c.taskLevel, MaxResultBytes: c.maxResult,
		OnRemoved: c.gone, NothingRunning: c.vacant, AwaitFailures: true, AppID: c.cfg.AppID, Parent: c.cfg.State.Framework,
		Origin: c.origin, View: c.cfg.State.View,
		NewMesos: func(id string, gate func(context.Context) error) (framework.Mesos, error) {
			f := c.settings.Framework
			f.ID, f.Checkpoint = id, c.checkpoints()
			f.GPUs = f.GPUs || c.wantsGPUs()
			client, err := c.cfg.NewMesos(f, c.gate(gate))
			if err != nil {
				return nil, err
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			c.client, c.gpus = client, f.GPUs
			return client, nil
		},
		OnUnreachable: c.unreachable,
		Timing:        c.cfg.Timing, SubscribeSlots: c.cfg.Turns, KillGrace: c.killGrace(), Clock: c.cfg.Clock, Logger: c.cfg.Logger, Metrics: c.m, Failpoint: c.cfg.Failpoint,
	})
}

// ready commits a random framework id before Mesos hears of it, so that any leader can repeat the
// SUBSCRIBE: Mesos treats the second one as a failover, not as another framework.
func (c *application) ready(ctx context.Context, w *framework.Writer) error {
	a, found := c.app()
	switch {
	case !found || a.Over():
		return framework.ErrFrameworkEnded
	case a.Framework.State == fsm.FrameworkRemoved || a.Framework.State == fsm.FrameworkTornDown:
		return &framework.BlockedError{Err: ErrFrameworkRemoved}
	case a.Framework.ID != "":
		return nil
	}
	again := registrationOf(a)
	again.FrameworkId = uuid.NewString()
	return w.Do(ctx, fsm.NumberRegisterApp, again)
}

// origin is the engine's Config.Origin. Only a program's own application can start again.
func (c *application) origin() string {
	if a, found := c.app(); found && !a.Hosted() {
		return fmt.Sprintf("%s@%d", a.ID, a.RegisteredMs)
	}
	return ""
}

// registrationOf returns a command that registers an application again without changing it.
func registrationOf(a *fsm.App) *fsmpb.RegisterApp {
	return &fsmpb.RegisterApp{
		AppId: a.ID, Name: a.Name, Spec: a.Spec, User: a.User, MaxAgentFailures: a.MaxAgentFailures, ExcludeMs: a.ExcludeMs,
	}
}

// vacant reports whether Mesos has reported the end of everything that the application has launched.
func (c *application) vacant() bool {
	v := c.cfg.State.View()
	a, found := v.App(c.cfg.AppID)
	if !found || len(a.AgentExecutors) > 0 {
		return false
	}
	vacant, forgotten := true, a.NextEnd-1
	var next uint64
	v.Executors(a.ID, func(e *fsm.Executor) bool {
		vacant = e.State.Terminal() && !framework.MayStillRun(e)
		forgotten--
		next = max(next, e.Number+1)
		return vacant
	})
	// A restore skips numbers, which executors may have got since the backup.
	return vacant && forgotten == 0 && next == a.NextNumber
}

// wantsGPUs reports whether a resource profile needs GPUs. Mesos only offers agents that have
// some to frameworks that ask for them, and leaves them to these.
func (c *application) wantsGPUs() bool {
	a, found := c.app()
	return found && slices.ContainsFunc(a.Totals, func(t *fsm.ProfileTotal) bool { return t.Gpus > 0 })
}

// subscribedForGPUs reports whether the latest subscription asked for agents with GPUs.
func (c *application) subscribedForGPUs() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.gpus
}

func (c *application) stopped() bool {
	a, found := c.app()
	return found && a.Stopped
}

// own reports whether a change is about this application.
func (c *application) own(ch *fsm.Change) bool {
	return ch.ID == c.cfg.AppID && (ch.App != nil || ch.Executor != nil)
}

// record is what the replicated state holds about the framework of an application.
type record struct {
	state   *fsm.State
	appID   string
	fixedID bool // the application brings its framework id
}

func (r record) Framework() fsm.Framework {
	if a, found := r.state.App(r.appID); found {
		return a.Framework
	}
	return fsm.Framework{}
}

func (r record) Unused() bool { return !r.fixedID && r.Framework().State == fsm.FrameworkNew }

func (r record) EventCommand(e *fsmpb.FrameworkEvent) (fsm.Number, proto.Message) {
	return fsm.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: r.appID, Event: e}
}

func (r record) StatusCommand(all []*fsm.Status) (fsm.Number, proto.Message) {
	return fsm.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{AppId: r.appID, Statuses: all}
}

func (r record) Task(id string) framework.Task {
	if e, found := r.state.Executor(r.appID, id); found {
		return taskOf(e)
	}
	return framework.Task{ID: id}
}

func (r record) VisitLiveTasks(visit func(framework.Task) bool) {
	r.state.View().Live(r.appID, func(e *fsm.Executor) bool { return visit(taskOf(e)) })
}

func (r record) TaskOf(c *fsm.Change) (framework.Task, bool) {
	if c.Executor == nil || c.ID != r.appID {
		return framework.Task{}, false
	}
	t := taskOf(c.Executor)
	t.JustLaunched = c.Event == fsm.EventLaunch
	return t, true
}

func taskOf(e *fsm.Executor) framework.Task {
	t := framework.Task{ID: e.TaskID(), AgentID: e.AgentID}
	switch {
	case e.State == fsm.ExecutorDraining:
		t.State = framework.TaskKilling
	case !e.State.Terminal():
		t.State = framework.TaskLive
	}
	return t
}

// taskState converts a task's state to Spark's. A task that is being killed counts as running until it
// has ended.
func taskState(s fsm.ExecutorState) mesosutil.SparkTaskState {
	switch s {
	case fsm.ExecutorLaunching, fsm.ExecutorStarting:
		return mesosutil.TaskLaunching
	case fsm.ExecutorRunning, fsm.ExecutorDraining:
		return mesosutil.TaskRunning
	case fsm.ExecutorFinished:
		return mesosutil.TaskFinished
	case fsm.ExecutorFailed:
		return mesosutil.TaskFailed
	case fsm.ExecutorKilled:
		return mesosutil.TaskKilled
	}
	return mesosutil.TaskLost
}
