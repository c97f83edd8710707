package host

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// errAppEnded ends the stream of an application that has ended.
var errAppEnded = errors.New("the application has ended")

// Tasks connects the driver of a fine-grained application to this node, which must be the leader. It
// calls write to send messages, and without arguments to send a heartbeat. Tasks returns nil when the
// application has ended. Otherwise, it returns the error of write or ctx, raftstore.ErrNotLeader, or
// one of the errors of SetTotals.
func (h *Host) Tasks(ctx context.Context, id string, c *api.TaskConnection, write func(...api.TaskMessage) error) error {
	tasks, err := h.tasksOf(ctx, id)
	if err != nil {
		return err
	}
	shown := ""
	err = tasks.stream(ctx, c, func(batch ...api.TaskMessage) error {
		a, found := h.cfg.State.App(id)
		if !found {
			return errAppEnded
		}
		// Nothing else about the application is of interest to its driver.
		if now := stateOf(a) + " " + strings.Join(h.nodes(), " "); now != shown {
			shown = now
			if st, err := h.App(h.cfg.State.View(), id); err == nil {
				batch = append(batch, api.TaskMessage{App: &st})
			}
		}
		if err := write(batch...); err != nil || !a.Over() {
			return err
		}
		return errAppEnded
	})
	if a, found := h.cfg.State.App(id); errors.Is(err, raftstore.ErrNotLeader) && found && a.Over() {
		st, err := h.App(h.cfg.State.View(), id)
		if err != nil {
			return err
		}
		return write(api.TaskMessage{App: &st})
	}
	if errors.Is(err, errAppEnded) {
		return nil
	}
	return err
}

func (h *Host) nodes() []string {
	if h.cfg.Nodes == nil {
		return nil
	}
	return h.cfg.Nodes()
}

// AnswerTasks processes the driver's reply to the messages from Tasks. It is safe to repeat. Errors:
// those of Tasks; *fsm.RefusedError with CodeConflict if the driver must reconnect.
func (h *Host) AnswerTasks(ctx context.Context, id string, a *api.TaskAnswer) (api.TaskReceipt, error) {
	tasks, err := h.tasksOf(ctx, id)
	if err != nil {
		return api.TaskReceipt{}, err
	}
	receipt, err := tasks.take(a)
	if err != nil {
		return receipt, err
	}
	if a.Revive {
		tasks.fine.ReviveOffers()
	}
	tasks.fine.ShutDown(a.Shutdown...)
	return receipt, tasks.fine.KillTasks(ctx, a.Kill...)
}

// tasksOf returns the connection to the driver of an application in fine-grained mode.
func (h *Host) tasksOf(ctx context.Context, id string) (*remoteTasks, error) {
	a, err := h.app(ctx, id)
	if err != nil {
		return nil, err
	}
	e := h.entry(a)
	if e.err != nil {
		return nil, e.err
	}
	if e.tasks == nil {
		return nil, &fsm.RefusedError{Code: fsm.CodeMalformed, Message: "this application is not in fine-grained mode (spark.mesos.coarse=false)"}
	}
	return e.tasks, nil
}

const (
	// answerTime is how long offers wait for the driver.
	answerTime = 5 * time.Second
	// TaskHeartbeat is the longest time between two messages of a stream of tasks.
	TaskHeartbeat = 2 * time.Second
)

// errSession tells a driver to reconnect, because another leader has taken over.
var errSession error = &fsm.RefusedError{Code: fsm.CodeConflict, Message: "this session has ended; connect again"}

// remoteTasks is the task scheduler of an application with a remote driver. While this node is the leader, it
// holds a session, in which messages for the driver are kept until the driver acknowledges them.
type remoteTasks struct {
	fine  *backend.Fine
	state *fsm.State
	app   string

	mu        sync.Mutex
	leading   bool
	session   string // empty until the backend has subscribed
	executors []string
	messages  []message // not acknowledged yet
	last      uint64    // the number of the latest message
	wake      chan struct{}
	streams   int  // number of open streams
	waiting   bool // the driver has tasks to launch
	offered   uint64
	answer    chan []backend.TaskDescription // receives the answer to the message numbered offered
	answered  uint64                         // number of the last offer message whose answer was used
}

// writer sends messages, or a heartbeat if it is given none.
type writer func(...api.TaskMessage) error

type message struct {
	api.TaskMessage
	received func()
}

var _ backend.AsyncScheduler = (*remoteTasks)(nil)

func newRemoteTasks(state *fsm.State, app string) *remoteTasks {
	return &remoteTasks{state: state, app: app, wake: make(chan struct{})}
}

// signal wakes all streams. The caller holds mu.
func (r *remoteTasks) signal() {
	close(r.wake)
	r.wake = make(chan struct{})
}

// lead resets the session when this node gains or loses leadership.
func (r *remoteTasks) lead(leading bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leading, r.session, r.messages, r.offered, r.waiting = leading, "", nil, 0, false
	r.signal()
}

func (r *remoteTasks) push(m api.TaskMessage, received func()) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last++
	m.Number = r.last
	r.messages = append(r.messages, message{m, received})
	r.signal()
	return m.Number
}

func (*remoteTasks) Initialize(backend.SchedulerBackend) {}
func (*remoteTasks) ExecutorAdded(_, _ string, _ int)    {}

// Error does nothing: the driver learns of the error from the application's state.
func (*remoteTasks) Error(string) {}

func (r *remoteTasks) Adopt(a backend.Adoption) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.session, r.executors = uuid.NewString(), nil
	for _, e := range a.Executors {
		r.executors = append(r.executors, e.ExecutorID)
	}
	r.signal()
}

func (r *remoteTasks) ExecutorLost(agent, reason string) {
	r.push(api.TaskMessage{Lost: &api.TaskLoss{Agent: agent, Reason: reason}}, nil)
}

func (r *remoteTasks) StatusUpdate(up backend.TaskUpdate) { r.StatusUpdateAsync(up, func() {}) }

func (r *remoteTasks) StatusUpdateAsync(up backend.TaskUpdate, received func()) {
	if up.State == mesosutil.TaskLaunching { // the driver already knows
		received()
		return
	}
	r.push(api.TaskMessage{Update: &api.TaskUpdate{ID: up.ID, State: string(r.sparkState(up)), Data: up.Data, Message: up.Message}}, received)
}

// sparkState returns the task state to report to the driver, which counts a failed task as a failure but simply
// retries a lost one. Spark's own mapping has these two cases the other way around.
func (r *remoteTasks) sparkState(up backend.TaskUpdate) mesosutil.SparkTaskState {
	e, found := r.state.Executor(r.app, strconv.FormatInt(up.ID, 10))
	if !found || !up.State.Finished() || up.State == mesosutil.TaskKilled {
		return up.State
	}
	switch fsm.TaskState(e.Last.GetState()) {
	case fsm.TaskError: // Mesos rejected the task, and would do so again
		return mesosutil.TaskFailed
	case fsm.TaskGone, fsm.TaskGoneByOperator: // lost with its agent
		return mesosutil.TaskLost
	default:
		return up.State
	}
}

func (r *remoteTasks) TaskRefused(t backend.TaskDescription, err error) {
	r.push(api.TaskMessage{Update: &api.TaskUpdate{ID: t.ID, State: string(mesosutil.TaskFailed), Message: err.Error()}}, nil)
}

func (r *remoteTasks) HasTasks() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.waiting && r.streams > 0
}

// ResourceOffers forwards offers to the driver and waits for its tasks. A late answer is rejected.
func (r *remoteTasks) ResourceOffers(ctx context.Context, offers []backend.WorkerOffer) []backend.TaskDescription {
	m := api.TaskMessage{}
	for _, o := range offers {
		m.Offers = append(m.Offers, api.TaskOffer{Agent: o.ExecutorID, Host: sparkconf.Host(o.Host), Cores: o.Cores})
	}
	answer := make(chan []backend.TaskDescription, 1)
	r.mu.Lock()
	r.answer, r.offered = answer, r.last+1
	r.mu.Unlock()
	number := r.push(m, nil)
	timer := time.NewTimer(answerTime)
	defer timer.Stop()
	select {
	case tasks := <-answer:
		return tasks
	case <-ctx.Done():
	case <-timer.C:
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.offered != number { // answered just now
		return <-answer
	}
	r.offered, r.waiting = 0, false // leave offers to others until the driver responds again
	r.messages = slices.DeleteFunc(r.messages, func(m message) bool { return m.Number == number })
	return nil
}

// take processes an answer from the driver.
func (r *remoteTasks) take(a *api.TaskAnswer) (receipt api.TaskReceipt, err error) {
	r.mu.Lock()
	switch {
	case !r.leading:
		r.mu.Unlock()
		return receipt, raftstore.ErrNotLeader
	case r.session == "" || a.Session != r.session:
		r.mu.Unlock()
		return receipt, errSession
	}
	n := 0
	for n < len(r.messages) && r.messages[n].Number <= a.Received {
		n++
	}
	confirmed := r.messages[:n]
	r.messages = r.messages[n:]
	r.waiting = a.Waiting
	switch a.Offers {
	case 0:
	case r.offered:
		r.answer <- descriptions(a.Tasks)
		r.offered, r.answered = 0, a.Offers
	default:
		receipt.Expired = a.Offers != r.answered
	}
	r.mu.Unlock()
	for _, m := range confirmed {
		if m.received != nil {
			m.received()
		}
	}
	return receipt, nil
}

func descriptions(tasks []api.Task) []backend.TaskDescription {
	out := make([]backend.TaskDescription, len(tasks))
	for i, t := range tasks {
		out[i] = backend.TaskDescription{ID: t.ID, Name: t.Name, ExecutorID: t.Agent, CPUs: t.CPUs, Data: t.Data}
	}
	return out
}

// stream sends messages to the driver until ctx ends, write fails or the session ends.
func (r *remoteTasks) stream(ctx context.Context, c *api.TaskConnection, write writer) error {
	r.mu.Lock()
	for r.leading && r.session == "" {
		wake := r.wake
		r.mu.Unlock()
		if err := idle(ctx, wake, write); err != nil {
			return err
		}
		r.mu.Lock()
	}
	session := r.session
	if session == "" {
		r.mu.Unlock()
		return raftstore.ErrNotLeader
	}
	r.streams++
	first := api.TaskMessage{Session: session, Executors: r.executors}
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.streams--
	}()
	if c.Session != session {
		r.fine.Running(c.Running)
	}
	if err := write(first); err != nil {
		return err
	}
	for next := uint64(0); ; {
		r.mu.Lock()
		if r.session != session {
			r.mu.Unlock()
			return raftstore.ErrNotLeader
		}
		var batch []api.TaskMessage
		for _, m := range r.messages {
			if m.Number >= next {
				batch = append(batch, m.TaskMessage)
			}
		}
		next = r.last + 1
		wake := r.wake
		r.mu.Unlock()
		if len(batch) > 0 {
			if err := write(batch...); err != nil {
				return err
			}
			continue
		}
		if err := idle(ctx, wake, write); err != nil {
			return err
		}
	}
}

// idle waits for messages, and sends a heartbeat if there are none for a while.
func idle(ctx context.Context, wake <-chan struct{}, write writer) error {
	timer := time.NewTimer(TaskHeartbeat)
	defer timer.Stop()
	select {
	case <-wake:
		return nil
	case <-timer.C:
		return write()
	case <-ctx.Done():
		return ctx.Err()
	}
}
