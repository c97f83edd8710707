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

// withDefaults returns a copy of c with all defaults filled in. The error wraps ErrConfig.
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

// executor is the state of one call to Run. Its loop is the only reader of the client's events, and must never block on a
// task or an update: an update may be waiting for space that only an acknowledgment frees, and acknowledgments arrive
// as events too. So each task runs, and sends its updates, on a goroutine of its own.
type executor struct {
	cfg    Config
	runner Runner
	client *agent.Client
	log    *slog.Logger
	work   sync.WaitGroup // the goroutines that run tasks or send updates

	ctx context.Context // for updates; ends with the client, not with the context of Run

	mu              sync.Mutex       // guards the fields below; taken before Task.mu
	tasks           map[string]*Task // by ID, until a task's final update has been passed to the client
	closing         bool             // no new tasks are started
	supportsKilling bool             // the framework understands TASK_KILLING
}

// Run makes this process a Mesos executor. It runs the tasks that the agent launches until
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
	e := &executor{cfg: cfg, runner: runner, client: client, log: cfg.Logger, ctx: clientCtx, tasks: map[string]*Task{}}
	clientDone := make(chan error, 1)
	go func() { clientDone <- client.Run(clientCtx) }()
	shutDown := e.loop(ctx, stopClient)
	err = <-clientDone
	// If the client has ended by itself, for example because the agent is lost, tasks may still be running.
	e.stopTasks(cfg.KillGrace)
	e.work.Wait()
	switch {
	case shutDown && ctx.Err() != nil:
		return ctx.Err()
	case shutDown && errors.Is(err, context.Canceled):
		return nil
	}
	return err
}

// loop handles events until the client has ended. SHUTDOWN or the end of ctx starts a shutdown, after which loop stops
// the client. wasShutDown reports whether there was such a shutdown, in which case all tasks have ended.
func (e *executor) loop(ctx context.Context, stopClient func()) (wasShutDown bool) {
	drained := make(chan struct{})
	cancelled := ctx.Done()
	shuttingDown := false
	beginShutdown := func() {
		if !shuttingDown {
			shuttingDown = true
			go e.shutdown(drained)
		}
	}
	for {
		select {
		case ev, open := <-e.client.Events():
			if !open {
				if shuttingDown {
					<-drained
				}
				return shuttingDown
			}
			if e.handle(ev) {
				beginShutdown()
			}
		case <-cancelled:
			cancelled = nil // a nil channel is not selected again
			beginShutdown()
		case <-drained:
			stopClient()
			for range e.client.Events() { // until it is closed
			}
			return true
		}
	}
}

// handle handles one event from the agent, and reports whether the executor must shut down.
func (e *executor) handle(ev agent.Event) (mustShutDown bool) {
	switch ev := ev.(type) {
	case agent.Subscribed:
		e.mu.Lock()
		for _, c := range ev.Framework.Capabilities {
			e.supportsKilling = e.supportsKilling || c.Type == mesos.FrameworkInfo_Capability_TASK_KILLING_STATE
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

// shutdown kills all tasks and waits for them. It then closes drained, once the agent has acknowledged all updates or
// its grace period is nearly over. The agent destroys the executor after that period, so the tasks get 60% of it, and
// the updates must be through at 90%.
func (e *executor) shutdown(drained chan<- struct{}) {
	defer close(drained)
	gracePeriod := e.cfg.Mesos.ShutdownGracePeriod
	ctx, cancel := context.WithTimeout(e.ctx, gracePeriod*9/10)
	defer cancel()
	e.log.Info("shutting down")
	e.stopTasks(gracePeriod * 6 / 10)
	e.work.Wait()
	if err := e.client.Flush(ctx); err != nil && !errors.Is(err, agent.ErrDone) {
		e.log.Warn("the agent has not acknowledged all updates", "err", err)
	}
}

// stopTasks kills all tasks with a grace period of at most maxGrace, and keeps new ones from starting. It does not wait
// for them.
func (e *executor) stopTasks(maxGrace time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.closing = true
	for _, t := range e.tasks {
		t.stop(min(t.gracePeriod(nil), maxGrace))
	}
}

// launch starts a task on a new goroutine, which also sends its final update. A task that cannot be accepted gets a
// final update at once. A repeated launch of a running task is ignored.
func (e *executor) launch(info mesos.TaskInfo) {
	e.mu.Lock()
	defer e.mu.Unlock()
	id := info.TaskID.Value
	if e.tasks[id] != nil {
		e.log.Info("task launched again", "task", id)
		return
	}
	t := newTask(e, info)
	var rejection *mesos.TaskStatus
	switch {
	case e.closing:
		rejection = t.newStatus(mesos.TASK_KILLED, "the executor is shutting down", nil)
	case len(e.tasks) >= e.cfg.MaxTasks:
		message := fmt.Sprintf("the executor has reached its limit of %d tasks: launch it elsewhere or later", e.cfg.MaxTasks)
		rejection = t.newStatus(mesos.TASK_FAILED, message, nil)
	}
	if rejection != nil {
		e.work.Go(func() { e.update(rejection) })
		return
	}
	e.tasks[id] = t
	e.work.Go(func() {
		defer t.release()
		t.sendStatus(t.run())
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.tasks, id)
	})
}

// kill stops a task. The first KILL is confirmed with TASK_KILLING, if the framework understands that state.
func (e *executor) kill(ev agent.Kill) {
	e.mu.Lock()
	defer e.mu.Unlock()
	t := e.tasks[ev.TaskID]
	if t == nil {
		e.log.Info("KILL of a task that does not run here", "task", ev.TaskID) // if it has ended, its final update is on the way
		return
	}
	if first := t.stop(t.gracePeriod(ev.Policy)); first && e.supportsKilling {
		e.work.Go(func() { t.sendStatus(t.newStatus(mesos.TASK_KILLING, "", nil)) })
	}
}

// update passes a status to the client, which keeps it until the agent acknowledges it. It blocks while too many
// updates are waiting. A status that is too large is sent without its data, so that the task still reaches a final
// state.
func (e *executor) update(s *mesos.TaskStatus) {
	err := e.client.Update(e.ctx, *s)
	if errors.Is(err, agent.ErrStatusSize) {
		s.Data, s.Message = nil, new(err.Error())
		if s.GetState() == mesos.TASK_FINISHED {
			s.State = mesos.TASK_FAILED.Enum() // the task's result is lost
		}
		err = e.client.Update(e.ctx, *s)
	}
	if err != nil {
		e.log.Warn("update lost: the agent is gone", "task", s.TaskID.Value, "state", s.GetState(), "err", err)
	}
}
