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

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// maxMessageBytes is the length at which the message of a status is truncated.
const maxMessageBytes = 16 << 10

// Task is a task of this executor. Its methods are safe for concurrent use
// while its Runner runs it.
type Task struct {
	// Info is the scheduler's description. Do not modify it.
	Info mesos.TaskInfo

	executor *executor
	ctx      context.Context // passed to the Runner; canceled when the task must end
	cancel   context.CancelFunc

	// sendMu orders the task's updates, and guards lastSent. It is held while an update waits for space in the client,
	// so the executor's loop must never take it.
	sendMu   syncutil.Mutex
	lastSent mesos.TaskState

	mu            sync.Mutex    // guards the fields below; never held while an update is sent
	running       bool          // Running has been called in time to send TASK_RUNNING
	ended         bool          // the final state is decided, so a kill changes nothing
	killed        bool          // stop was called before the task ended
	expired       bool          // max_completion_time passed before the task ended or was killed
	deadline      time.Time     // the end of the grace period; zero until the task must end
	graceTimer    *time.Timer   // closes overdue at deadline
	overdue       chan struct{} // see Overdue
	overdueClosed bool
}

func newTask(e *executor, info mesos.TaskInfo) *Task {
	t := &Task{Info: info, executor: e, overdue: make(chan struct{})}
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
		t.sendStatus(t.newStatus(mesos.TASK_RUNNING, "", nil))
	}
}

// Report sends data to the scheduler in another TASK_RUNNING update, which
// Mesos delivers reliably. It blocks while too many updates are waiting for the
// agent.
func (t *Task) Report(data []byte) {
	t.Running()
	t.sendStatus(t.newStatus(mesos.TASK_RUNNING, "", data))
}

// Send sends a message to the scheduler once; Mesos may lose it. Only a
// scheduler that reads the events of mesosutil/scheduler itself receives it.
// The backends of package backend don't: use Report to reach them. Errors:
// mesosutil.CallError.
func (t *Task) Send(ctx context.Context, data []byte) error {
	return t.executor.client.Message(ctx, data)
}

// sendStatus sends an update, unless it would take the task's state backward. Nothing follows a final state, which
// makes that state unique, and TASK_RUNNING does not follow TASK_KILLING. Such updates can come from the Runner's own
// goroutines, or from a KILL that races with the task's end.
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
	t.executor.update(s)
}

// run sends TASK_STARTING, calls the Runner, and returns the final status for the caller to send. An expiry or a kill
// overrides the state in the Runner's result.
func (t *Task) run() *mesos.TaskStatus {
	t.sendStatus(t.newStatus(mesos.TASK_STARTING, "", nil))
	if limit := t.Info.GetMaxCompletionTime(); limit != nil {
		timer := time.AfterFunc(max(0, time.Duration(limit.Nanoseconds)), t.expire)
		defer timer.Stop()
	}
	result := Result{State: mesos.TASK_KILLED, Message: "killed before it started"}
	if t.ctx.Err() == nil {
		result = t.callRunner()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = true
	switch {
	case t.expired:
		s := t.newStatus(mesos.TASK_FAILED, "exceeded its max_completion_time: "+result.Message, result.Data)
		s.Reason = mesos.REASON_MAX_COMPLETION_TIME_REACHED.Enum()
		return s
	case t.killed:
		return t.newStatus(mesos.TASK_KILLED, result.Message, result.Data)
	case result.State == mesos.TASK_FINISHED:
		return t.newStatus(mesos.TASK_FINISHED, result.Message, result.Data)
	}
	return t.newStatus(mesos.TASK_FAILED, result.failureMessage(), result.Data)
}

// failureMessage returns the message for a task that has failed with this result. If the Runner has given neither a
// message nor a valid state, it says so.
func (r Result) failureMessage() string {
	switch {
	case r.Message != "" || r.State == mesos.TASK_FAILED:
		return r.Message
	case r.State == 0:
		return "the runner's Result has no State; set it to TASK_FINISHED or TASK_FAILED"
	}
	return fmt.Sprintf("the runner's Result has the State %s; set it to TASK_FINISHED or TASK_FAILED", r.State)
}

// callRunner runs the task, and turns a panic of the Runner into a failure of this task alone.
func (t *Task) callRunner() (result Result) {
	defer func() {
		if p := recover(); p != nil {
			t.executor.log.Error("runner panicked", "task", t.ID(), "panic", p, "stack", string(debug.Stack()))
			result = Result{State: mesos.TASK_FAILED, Message: fmt.Sprintf("the runner panicked: %v", p)}
		}
	}()
	return t.executor.runner.Run(t.ctx, t)
}

// newStatus returns a status of the task, with the message made valid UTF-8 and truncated to maxMessageBytes.
func (t *Task) newStatus(state mesos.TaskState, message string, data []byte) *mesos.TaskStatus {
	s := &mesos.TaskStatus{TaskID: t.Info.TaskID, State: &state, Data: data}
	if message = strings.ToValidUTF8(message, "?"); len(message) > maxMessageBytes {
		message = strings.ToValidUTF8(message[:maxMessageBytes], "") + "…"
	}
	if message != "" {
		s.Message = &message
	}
	return s
}

// gracePeriod returns the grace period of a killed task: from the KILL's policy, which may be nil, from the task, or
// from the configuration, in this order.
func (t *Task) gracePeriod(policy *mesos.KillPolicy) time.Duration {
	for _, p := range []*mesos.KillPolicy{policy, t.Info.KillPolicy} {
		if p.GetGracePeriod() != nil {
			return max(0, time.Duration(p.GetGracePeriod().Nanoseconds))
		}
	}
	return t.executor.cfg.KillGrace
}

// stop kills the task, or shortens its grace period if it has been killed before. It reports whether this was the first
// kill of a task that had not ended.
func (t *Task) stop(grace time.Duration) (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended {
		return false
	}
	first = !t.killed
	t.killed = true
	t.cancelWithGrace(grace)
	return first
}

// expire ends a task that has exceeded its max_completion_time, without a grace period.
func (t *Task) expire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.ended && !t.killed {
		t.expired = true
		t.cancelWithGrace(0)
	}
}

// cancelWithGrace cancels the task's context now, and closes t.overdue after grace, unless an earlier deadline is set
// already. The caller must hold t.mu.
func (t *Task) cancelWithGrace(grace time.Duration) {
	t.cancel()
	deadline := time.Now().Add(grace)
	if t.overdueClosed || (!t.deadline.IsZero() && !deadline.Before(t.deadline)) {
		return
	}
	t.deadline = deadline
	if t.graceTimer != nil {
		t.graceTimer.Stop()
	}
	t.graceTimer = time.AfterFunc(grace, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if !t.overdueClosed {
			t.overdueClosed = true
			close(t.overdue)
		}
	})
}

// release frees the context and the timer of a task that has ended.
func (t *Task) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel()
	t.ended = true
	if t.graceTimer != nil {
		t.graceTimer.Stop()
	}
}
