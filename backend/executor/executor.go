package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/agent"
)

// Errors of this package. Run also returns the errors of agent.Client: agent.ErrAgentLost,
// agent.ErrUnknown, agent.ErrRefused and mesosutil.ErrUnauthorized.
var (
	// ErrConfig: the configuration for Run is invalid.
	ErrConfig = errors.New("invalid executor configuration")
	// ErrCommand: the data of a task is not a valid Command. The task fails.
	ErrCommand = errors.New("the task's data is not a command")
)

// Config configures an executor. Mesos is required; the other fields have
// defaults.
type Config struct {
	// Mesos is the connection to the agent: agent.ConfigFromEnv(os.Getenv).
	Mesos agent.Config
	// KillGrace is the grace period for a killed task if neither the task nor
	// the KILL sets one. Default 3 s.
	KillGrace time.Duration
	// MaxTasks is the maximum number of concurrent tasks: 1 to 5000 (a command
	// occupies a thread of this process), default 1000. Further tasks fail at
	// once, with an explanation.
	MaxTasks int
	// Logger defaults to slog.Default().
	Logger *slog.Logger
}

func (c Config) withDefaults() (Config, error) {
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.Mesos.Logger = cmp.Or(c.Mesos.Logger, c.Logger)
	c.KillGrace = cmp.Or(c.KillGrace, 3*time.Second)
	c.MaxTasks = cmp.Or(c.MaxTasks, 1000)
	c.Mesos.ShutdownGracePeriod = cmp.Or(c.Mesos.ShutdownGracePeriod, 5*time.Second)
	switch {
	case c.KillGrace < 0:
		return c, fmt.Errorf("%w: KillGrace %v is negative", ErrConfig, c.KillGrace)
	case c.MaxTasks < 1 || c.MaxTasks > 5000:
		return c, fmt.Errorf("%w: MaxTasks is %d, not 1 to 5000", ErrConfig, c.MaxTasks)
	}
	return c, nil
}

// Runner runs tasks. Its methods are called concurrently.
type Runner interface {
	// Run runs one task and returns its result. It calls task.Running once the
	// task is running. When ctx ends, the task should end: gracefully until
	// task.Overdue is closed, and then at once. Run must return soon after
	// that.
	Run(ctx context.Context, task *Task) Result
}

// MessageReceiver is implemented by Runners that accept the scheduler's
// messages. Message must not block, because it would delay launches and kills.
type MessageReceiver interface {
	Message(data []byte)
}

// Result is how a task ended. For a killed task, the state is always
// TASK_KILLED.
type Result struct {
	State   mesos.TaskState // TASK_FINISHED; with any other state, or none, the task fails
	Message string          // for humans; truncated to 16 KiB
	Data    []byte          // for the scheduler
}

// engine is one call of Run. Only its loop reads the client's events. It never
// waits for anything else, because acknowledgements also arrive as events.
type engine struct {
	cfg    Config
	runner Runner
	client *agent.Client
	log    *slog.Logger
	work   sync.WaitGroup // tasks

	ctx context.Context // for updates: ends with the client

	mu      sync.Mutex
	tasks   map[string]*Task
	closing bool // no new tasks are started
	killing bool // the framework supports TASK_KILLING
}

// Run is an executor. It runs the tasks that the agent launches until
//   - the agent shuts it down, or ctx ends: all tasks are killed, the agent gets
//     their last updates, and Run returns nil or ctx.Err(),
//   - the agent is lost or refuses the executor: all tasks are killed, and Run
//     returns the client's error.
//
// When it returns, no tasks are running. Errors: ErrConfig, agent.ErrConfig and
// those of agent.Client.Run.
func Run(ctx context.Context, cfg Config, runner Runner) error {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return err
	}
	client, err := agent.New(cfg.Mesos)
	if err != nil {
		return err
	}
	// The client outlives ctx, so that the last updates reach the agent.
	clientCtx, stopClient := context.WithCancel(context.WithoutCancel(ctx))
	defer stopClient()
	e := &engine{cfg: cfg, runner: runner, client: client, log: cfg.Logger, ctx: clientCtx, tasks: map[string]*Task{}}
	ended := make(chan error, 1)
	go func() { ended <- client.Run(clientCtx) }()
	done := e.loop(ctx, stopClient)
	err = <-ended
	e.stopTasks(cfg.KillGrace)
	e.work.Wait()
	switch {
	case done && ctx.Err() != nil:
		return ctx.Err()
	case done && errors.Is(err, context.Canceled):
		return nil
	}
	return err
}

// loop handles events until the client has ended. done reports whether all
// tasks had ended and the agent knew that.
func (e *engine) loop(ctx context.Context, stopClient func()) (done bool) {
	idle := make(chan struct{})
	cancelled := ctx.Done()
	shuttingDown := false
	shutdown := func() {
		if !shuttingDown {
			shuttingDown = true
			go e.shutdown(idle)
		}
	}
	for {
		select {
		case ev, open := <-e.client.Events():
			if !open {
				if shuttingDown {
					<-idle
				}
				return shuttingDown
			}
			if e.handle(ev) {
				shutdown()
			}
		case <-cancelled:
			cancelled = nil
			shutdown()
		case <-idle:
			stopClient()
			for range e.client.Events() { // until it is closed
			}
			return true
		}
	}
}

// handle reports whether the executor must shut down.
func (e *engine) handle(ev agent.Event) (shutdown bool) {
	switch ev := ev.(type) {
	case agent.Subscribed:
		e.mu.Lock()
		for _, c := range ev.Framework.Capabilities {
			e.killing = e.killing || c.Type == mesos.FrameworkInfo_Capability_TASK_KILLING_STATE
		}
		e.mu.Unlock()
	case agent.Launch:
		e.launch(ev.Task)
	case agent.Kill:
		e.kill(ev)
	case agent.Message:
		if r, ok := e.runner.(MessageReceiver); ok {
			r.Message(ev.Data)
		}
	case agent.Shutdown:
		return true
	case agent.Disconnected:
		e.log.Warn("the agent is disconnected; tasks keep running", "err", ev.Err)
	}
	return false
}

// shutdown ends all tasks. It closes idle once the agent has all updates, or
// when the agent's time limit is nearly over.
func (e *engine) shutdown(idle chan<- struct{}) {
	defer close(idle)
	period := e.cfg.Mesos.ShutdownGracePeriod
	ctx, cancel := context.WithTimeout(e.ctx, period*9/10)
	defer cancel()
	e.log.Info("shutting down")
	e.stopTasks(period * 6 / 10) // the rest is for SIGKILL and the last updates
	e.work.Wait()
	if err := e.client.Flush(ctx); err != nil && !errors.Is(err, agent.ErrDone) {
		e.log.Warn("the agent has not acknowledged all updates", "err", err)
	}
}

// stopTasks kills all tasks and starts no new ones.
func (e *engine) stopTasks(most time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.closing = true
	for _, t := range e.tasks {
		t.stop(min(t.grace(nil), most))
	}
}

// launch starts a task.
func (e *engine) launch(info mesos.TaskInfo) {
	e.mu.Lock()
	defer e.mu.Unlock()
	id := info.TaskID.Value
	if e.tasks[id] != nil {
		e.log.Info("task launched again", "task", id)
		return
	}
	t := newTask(e, info)
	var refusal *mesos.TaskStatus
	switch {
	case e.closing:
		refusal = t.status(mesos.TASK_KILLED, "the executor is shutting down", nil)
	case len(e.tasks) >= e.cfg.MaxTasks:
		refusal = t.status(mesos.TASK_FAILED, fmt.Sprintf("the executor has reached its limit of %d tasks: launch it elsewhere or later", e.cfg.MaxTasks), nil)
	}
	if refusal != nil {
		e.work.Go(func() { e.update(refusal) })
		return
	}
	e.tasks[id] = t
	e.work.Go(func() {
		defer t.end()
		t.sendStatus(t.run())
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.tasks, id)
	})
}

func (e *engine) kill(ev agent.Kill) {
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.tasks[ev.TaskID]
	if t == nil {
		e.log.Info("KILL of a task that does not run here", "task", ev.TaskID) // its last update is already on the way
		return
	}
	if first := t.stop(t.grace(ev.Policy)); first && e.killing {
		e.work.Go(func() { t.sendStatus(t.status(mesos.TASK_KILLING, "", nil)) })
	}
}

// update passes a status to the client, which stores it. It blocks while too
// many are waiting.
func (e *engine) update(s *mesos.TaskStatus) {
	err := e.client.Update(e.ctx, *s)
	if errors.Is(err, agent.ErrStatusSize) {
		s.Data, s.Message = nil, new(err.Error())
		if s.GetState() == mesos.TASK_FINISHED {
			s.State = mesos.TASK_FAILED.Enum() // its result is lost
		}
		err = e.client.Update(e.ctx, *s)
	}
	if err != nil {
		e.log.Warn("update lost: the agent is gone", "task", s.TaskID.Value, "state", s.GetState(), "err", err)
	}
}
