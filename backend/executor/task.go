package executor

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/longlock"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

const maxMessage = 16 << 10 // maximum for a status, in bytes

// Task is a task of this executor. Its methods are safe for concurrent use
// while its Runner runs it.
type Task struct {
	// Info is the scheduler's description. Do not modify it.
	Info mesos.TaskInfo

	engine *engine
	ctx    context.Context
	cancel context.CancelFunc
	limit  *time.Timer // of max_completion_time

	sendMu   longlock.Mutex // orders the updates; held while one waits for space
	lastSent mesos.TaskState

	mu       sync.Mutex
	running  bool // TASK_RUNNING was sent
	ended    bool
	killed   bool
	expired  bool
	deadline time.Time
	timer    *time.Timer // closes overdue
	overdue  chan struct{}
	closed   bool // overdue is
}

func newTask(e *engine, info mesos.TaskInfo) *Task {
	t := &Task{Info: info, engine: e, overdue: make(chan struct{})}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// ID returns the task's id.
func (t *Task) ID() string { return t.Info.TaskID.Value }

// Ports returns the ports that are reserved for the task, in ascending order.
func (t *Task) Ports() (ports []int) {
	for _, r := range mesosutil.RangeValues(t.Info.Resources, mesosutil.PortsResource) {
		for port := r.Begin; port <= min(r.End, math.MaxUint16); port++ {
			ports = append(ports, int(port))
		}
	}
	slices.Sort(ports)
	return ports
}

// Overdue is closed at the end of a killed task's grace period.
func (t *Task) Overdue() <-chan struct{} { return t.overdue }

// Running reports that the task is running. It sends TASK_RUNNING once.
func (t *Task) Running() {
	t.mu.Lock()
	first := !t.running && !t.killed && !t.ended
	t.running = t.running || first
	t.mu.Unlock()
	if first {
		t.sendStatus(t.status(mesos.TASK_RUNNING, "", nil))
	}
}

// Report sends data to the scheduler in another TASK_RUNNING update, which
// Mesos delivers reliably. It blocks while too many updates are waiting for the
// agent.
func (t *Task) Report(data []byte) {
	t.Running()
	t.sendStatus(t.status(mesos.TASK_RUNNING, "", data))
}

// Send sends a message to the scheduler once; Mesos may lose it. Only a
// scheduler that reads the events of mesosutil/scheduler itself receives it.
// The backends of package backend don't: use Report to reach them. Errors:
// mesosutil.CallError.
func (t *Task) Send(ctx context.Context, data []byte) error {
	return t.engine.client.Message(ctx, data)
}

// sendStatus sends an update, unless the task has already ended: goroutines next to
// the Runner may be late.
func (t *Task) sendStatus(s *mesos.TaskStatus) {
	t.sendMu.Lock()
	defer t.sendMu.Unlock()
	switch t.lastSent {
	case mesos.TASK_FINISHED, mesos.TASK_FAILED, mesos.TASK_KILLED:
		return
	case mesos.TASK_KILLING:
		if s.GetState() == mesos.TASK_RUNNING {
			return
		}
	}
	t.lastSent = s.GetState()
	t.engine.update(s)
}

// run calls the Runner and returns the last status.
func (t *Task) run() *mesos.TaskStatus {
	t.sendStatus(t.status(mesos.TASK_STARTING, "", nil))
	if limit := t.Info.GetMaxCompletionTime(); limit != nil {
		t.limit = time.AfterFunc(max(0, time.Duration(limit.Nanoseconds)), t.expire)
		defer t.limit.Stop()
	}
	result := Result{State: mesos.TASK_KILLED, Message: "killed before it started"}
	if t.ctx.Err() == nil {
		result = t.call()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = true
	switch {
	case t.expired:
		s := t.status(mesos.TASK_FAILED, "exceeded its max_completion_time: "+result.Message, result.Data)
		s.Reason = mesos.REASON_MAX_COMPLETION_TIME_REACHED.Enum()
		return s
	case t.killed:
		return t.status(mesos.TASK_KILLED, result.Message, result.Data)
	case result.State == mesos.TASK_FINISHED:
		return t.status(mesos.TASK_FINISHED, result.Message, result.Data)
	}
	return t.status(mesos.TASK_FAILED, result.failure(), result.Data)
}

// failure returns the message of a task that has failed with this result.
func (r Result) failure() string {
	switch {
	case r.Message != "" || r.State == mesos.TASK_FAILED:
		return r.Message
	case r.State == 0:
		return "the runner's Result has no State; set it to TASK_FINISHED or TASK_FAILED"
	}
	return fmt.Sprintf("the runner's Result has the State %s; set it to TASK_FINISHED or TASK_FAILED", r.State)
}

func (t *Task) call() (result Result) {
	defer func() {
		if p := recover(); p != nil {
			t.engine.log.Error("runner panicked", "task", t.ID(), "panic", p, "stack", string(debug.Stack()))
			result = Result{State: mesos.TASK_FAILED, Message: fmt.Sprintf("the runner panicked: %v", p)}
		}
	}()
	return t.engine.runner.Run(t.ctx, t)
}

func (t *Task) status(state mesos.TaskState, message string, data []byte) *mesos.TaskStatus {
	s := &mesos.TaskStatus{TaskID: t.Info.TaskID, State: &state, Data: data}
	if message = strings.ToValidUTF8(message, "?"); len(message) > maxMessage {
		message = strings.ToValidUTF8(message[:maxMessage], "") + "…"
	}
	if message != "" {
		s.Message = &message
	}
	return s
}

// grace returns the grace period of a killed task: from the KILL, the task or
// the configuration, in this order.
func (t *Task) grace(policy *mesos.KillPolicy) time.Duration {
	for _, p := range []*mesos.KillPolicy{policy, t.Info.KillPolicy} {
		if p.GetGracePeriod() != nil {
			return max(0, time.Duration(p.GetGracePeriod().Nanoseconds))
		}
	}
	return t.engine.cfg.KillGrace
}

// stop kills the task, or shortens its grace period. It reports whether this
// was the first call.
func (t *Task) stop(grace time.Duration) (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended {
		return false
	}
	first = !t.killed
	t.killed = true
	t.endIn(grace)
	return first
}

func (t *Task) expire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.ended && !t.killed {
		t.expired = true
		t.endIn(0)
	}
}

// endIn cancels the task's context now and closes overdue after grace. mu is
// held.
func (t *Task) endIn(grace time.Duration) {
	t.cancel()
	deadline := time.Now().Add(grace)
	if t.closed || !t.deadline.IsZero() && !deadline.Before(t.deadline) {
		return
	}
	t.deadline = deadline
	if t.timer != nil {
		t.timer.Stop()
	}
	t.timer = time.AfterFunc(grace, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if !t.closed {
			t.closed = true
			close(t.overdue)
		}
	})
}

// end releases the resources of the task.
func (t *Task) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel()
	t.ended = true
	if t.timer != nil {
		t.timer.Stop()
	}
}
