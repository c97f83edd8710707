package apphost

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
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/spark"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file connects a fine-grained backend to a driver in another process. Messages flow to the driver on a stream
// (Host.Tasks), and the driver responds in separate requests (Host.AnswerTasks).
//
// Messages are numbered, and kept until the driver confirms them, so a driver that reconnects to the same leader gets
// them again. They are not replicated. Instead, the final update of a task is committed before the driver hears of it,
// and is acknowledged to Mesos only after the driver has confirmed it. If the leader dies in between, Mesos resends the
// update to the next one.

// errAppEnded ends the stream of an application that has ended.
var errAppEnded = errors.New("the application has ended")

// Tasks connects the driver of a fine-grained application to this node, which must be the leader. It
// calls write to send messages, and without arguments to send a heartbeat. Tasks returns nil when the
// application has ended. Otherwise, it returns the error of write or ctx, raftstore.ErrNotLeader, or
// one of the errors of SetTotals.
func (h *Host) Tasks(ctx context.Context, id string, c *spark.TaskConnection, write func(...spark.TaskMessage) error) error {
	tasks, err := h.tasksOf(ctx, id)
	if err != nil {
		return err
	}
	lastSent := "" // the application's state and the nodes, as last sent to the driver
	err = tasks.stream(ctx, c, func(batch ...spark.TaskMessage) error {
		a, found := h.cfg.State.App(id)
		if !found {
			return errAppEnded
		}
		// Send the application's status only if its state or the nodes have changed. Nothing else in it matters to the
		// driver.
		if current := stateOf(a) + " " + strings.Join(h.cfg.Nodes(), " "); current != lastSent {
			lastSent = current
			if st, err := h.App(h.cfg.State.View(), id); err == nil {
				batch = append(batch, spark.TaskMessage{App: &st})
			}
		}
		if err := write(batch...); err != nil || !a.Over() {
			return err
		}
		return errAppEnded
	})
	// The backend also stops leading when the application ends. Tell the driver so, instead of sending it to look for
	// another leader.
	if a, found := h.cfg.State.App(id); errors.Is(err, raftstore.ErrNotLeader) && found && a.Over() {
		st, err := h.App(h.cfg.State.View(), id)
		if err != nil {
			return err
		}
		return write(spark.TaskMessage{App: &st})
	}
	if errors.Is(err, errAppEnded) {
		return nil
	}
	return err
}

// AnswerTasks processes the driver's reply to the messages from Tasks. It is safe to repeat. Errors:
// those of Tasks; *fsm.RefusedError with CodeConflict if the driver must reconnect.
func (h *Host) AnswerTasks(ctx context.Context, id string, a *spark.TaskAnswer) (spark.TaskReceipt, error) {
	tasks, err := h.tasksOf(ctx, id)
	if err != nil {
		return spark.TaskReceipt{}, err
	}
	receipt, err := tasks.handleAnswer(a)
	if err != nil {
		return receipt, err
	}
	if a.Revive {
		tasks.backend.ReviveOffers()
	}
	tasks.backend.ShutDown(a.Shutdown...)
	return receipt, tasks.backend.KillTasks(ctx, a.Kill...)
}

// tasksOf returns the task scheduler of an application. It returns an error unless the application is in fine-grained
// mode.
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
		return nil, &fsm.RefusedError{
			Code: fsm.CodeMalformed, Message: "this application is not in fine-grained mode (spark.mesos.coarse=false)",
		}
	}
	return e.tasks, nil
}

const (
	// offerResponseTimeout is how long offers wait for the driver's tasks. The application's engine is blocked
	// meanwhile.
	offerResponseTimeout = 5 * time.Second
	// TaskHeartbeat is the longest time between two messages of a stream of tasks.
	TaskHeartbeat = 2 * time.Second
)

// errSessionEnded tells a driver to reconnect, because it names a session that this leader does not have.
var errSessionEnded error = &fsm.RefusedError{Code: fsm.CodeConflict, Message: "this session has ended; connect again"}

// remoteTasks is the backend.AsyncScheduler of an application with a remote driver. Each leadership of this node has
// one session with the driver, which spans any number of streams. The backend calls the scheduler's methods from one
// goroutine, while stream and handleAnswer run on those of the driver's requests.
type remoteTasks struct {
	backend *backend.Fine
	state   *fsm.State
	appID   string

	mu           sync.Mutex    // guards the fields below; never held during a write to the driver or a received callback
	leading      bool          // the backend's Lead is running on this node
	session      string        // a random ID; empty until the backend has called Adopt
	executors    []string      // the agents that had an executor when the session began
	messages     []message     // not confirmed by the driver yet, by ascending number
	lastNumber   uint64        // the number of the latest message
	wake         chan struct{} // closed and replaced when the session or the messages change
	streams      int           // number of open streams
	tasksWaiting bool          // the driver has tasks to launch

	// pendingOffer is the number of the message whose offers ResourceOffers is waiting on, or 0. Whoever resets it
	// decides the outcome: handleAnswer by sending the tasks on response, or ResourceOffers by giving up. So tasks are
	// either passed to the backend once, or reported to the driver as expired.
	pendingOffer uint64
	response     chan []backend.TaskDescription // has room for the one response to pendingOffer
	lastAnswered uint64                         // the latest pendingOffer whose response was used, to recognize a retry
}

// writeFunc sends messages to the driver, or a heartbeat if it is given none.
type writeFunc func(...spark.TaskMessage) error

// message is a message that the driver has not confirmed yet.
type message struct {
	spark.TaskMessage
	received func() // called when the driver confirms it; may be nil
}

var _ backend.AsyncScheduler = (*remoteTasks)(nil)

func newRemoteTasks(state *fsm.State, appID string) *remoteTasks {
	return &remoteTasks{state: state, appID: appID, wake: make(chan struct{})}
}

// signal wakes all streams. The caller must hold r.mu.
func (r *remoteTasks) signal() {
	close(r.wake)
	r.wake = make(chan struct{})
}

// setLeading ends the session when this node gains or loses the leadership. It is called before and after the backend's
// Lead, so never during ResourceOffers. Unconfirmed messages are dropped without their callbacks, which leaves the
// final updates unacknowledged for the next leader.
func (r *remoteTasks) setLeading(leading bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leading = leading
	r.session = ""
	r.messages = nil
	r.pendingOffer = 0
	r.tasksWaiting = false
	r.signal()
}

// push queues a message for the driver, and returns its number. received may be nil.
func (r *remoteTasks) push(m spark.TaskMessage, received func()) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastNumber++
	m.Number = r.lastNumber
	r.messages = append(r.messages, message{m, received})
	r.signal()
	return m.Number
}

// Initialize does nothing, because Host.newBackend sets r.backend.
func (*remoteTasks) Initialize(backend.SchedulerBackend) {}

// ExecutorAdded does nothing, because the stream has no message for a new executor.
func (*remoteTasks) ExecutorAdded(_, _ string, _ int) {}

// Error does nothing: the driver learns of the error from the application's state.
func (*remoteTasks) Error(string) {}

// Adopt begins a new session, which lets the waiting streams proceed.
func (r *remoteTasks) Adopt(a backend.Adoption) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.session = uuid.NewString()
	r.executors = nil
	for _, e := range a.Executors {
		r.executors = append(r.executors, e.ExecutorID)
	}
	r.signal()
}

// ExecutorLost tells the driver that the executor on an agent has ended.
func (r *remoteTasks) ExecutorLost(agent, reason string) {
	r.push(spark.TaskMessage{Lost: &spark.TaskLoss{Agent: agent, Reason: reason}}, nil)
}

// StatusUpdate completes the interface. The backend calls StatusUpdateAsync instead.
func (r *remoteTasks) StatusUpdate(up backend.TaskUpdate) { r.StatusUpdateAsync(up, func() {}) }

// StatusUpdateAsync queues an update for the driver, and calls received once the driver has confirmed it.
func (r *remoteTasks) StatusUpdateAsync(up backend.TaskUpdate, received func()) {
	if up.State == mesosutil.TaskLaunching { // the driver already knows
		received()
		return
	}
	update := &spark.TaskUpdate{ID: up.ID, State: string(r.sparkState(up)), Data: up.Data, Message: up.Message}
	r.push(spark.TaskMessage{Update: update}, received)
}

// sparkState returns the task state to report to the driver, which counts a failed task as a failure but simply
// retries a lost one. Spark's own mapping has these two cases the other way around.
func (r *remoteTasks) sparkState(up backend.TaskUpdate) mesosutil.SparkTaskState {
	e, found := r.state.Executor(r.appID, strconv.FormatInt(up.ID, 10))
	if !found || !up.State.Finished() || up.State == mesosutil.TaskKilled {
		return up.State
	}
	switch fsm.TaskState(e.Last.GetState()) {
	case fsmpb.TaskError: // Mesos rejected the task, and would do so again
		return mesosutil.TaskFailed
	case fsmpb.TaskGone, fsmpb.TaskGoneByOperator: // lost with its agent
		return mesosutil.TaskLost
	default:
		return up.State
	}
}

// TaskRefused reports a task that cannot be launched to the driver, as failed.
func (r *remoteTasks) TaskRefused(t backend.TaskDescription, err error) {
	r.push(spark.TaskMessage{Update: &spark.TaskUpdate{ID: t.ID, State: string(mesosutil.TaskFailed), Message: err.Error()}}, nil)
}

// HasTasks reports whether the driver is connected, and has said that tasks are waiting.
func (r *remoteTasks) HasTasks() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tasksWaiting && r.streams > 0
}

// ResourceOffers forwards offers to the driver, and waits up to offerResponseTimeout for its tasks. After that it
// returns none, and a late response is reported to the driver as expired.
func (r *remoteTasks) ResourceOffers(ctx context.Context, offers []backend.WorkerOffer) []backend.TaskDescription {
	m := spark.TaskMessage{}
	for _, o := range offers {
		m.Offers = append(m.Offers, spark.TaskOffer{Agent: o.ExecutorID, Host: sparkconf.Host(o.Host), Cores: o.Cores})
	}
	response := make(chan []backend.TaskDescription, 1)
	r.mu.Lock()
	// Only this goroutine pushes messages, so the offers get the next number.
	r.response, r.pendingOffer = response, r.lastNumber+1
	r.mu.Unlock()
	number := r.push(m, nil)
	select {
	case tasks := <-response:
		return tasks
	case <-ctx.Done():
	case <-time.After(offerResponseTimeout):
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pendingOffer != number { // handleAnswer has just sent the response
		return <-response
	}
	r.pendingOffer, r.tasksWaiting = 0, false // leave offers to others until the driver responds again
	r.messages = slices.DeleteFunc(r.messages, func(m message) bool { return m.Number == number })
	return nil
}

// handleAnswer processes a request from the driver: it drops the messages that the driver confirms, and passes the
// driver's tasks to ResourceOffers. It is idempotent.
func (r *remoteTasks) handleAnswer(a *spark.TaskAnswer) (receipt spark.TaskReceipt, err error) {
	r.mu.Lock()
	switch {
	case !r.leading:
		r.mu.Unlock()
		return receipt, raftstore.ErrNotLeader
	case r.session == "" || a.Session != r.session:
		r.mu.Unlock()
		return receipt, errSessionEnded
	}
	n := 0
	for n < len(r.messages) && r.messages[n].Number <= a.Received {
		n++
	}
	confirmed := r.messages[:n]
	r.messages = r.messages[n:]
	r.tasksWaiting = a.Waiting
	switch a.Offers {
	case 0: // the request responds to no offers
	case r.pendingOffer:
		r.response <- taskDescriptions(a.Tasks)
		r.pendingOffer, r.lastAnswered = 0, a.Offers
	default: // either too late, or a retry of the response that was used
		receipt.Expired = a.Offers != r.lastAnswered
	}
	r.mu.Unlock()
	// The callbacks release the acknowledgments to Mesos. Each runs once, because its message has been removed under
	// the lock.
	for _, m := range confirmed {
		if m.received != nil {
			m.received()
		}
	}
	return receipt, nil
}

// taskDescriptions converts the tasks in a driver's response to the backend's type.
func taskDescriptions(tasks []spark.Task) []backend.TaskDescription {
	out := make([]backend.TaskDescription, len(tasks))
	for i, t := range tasks {
		out[i] = backend.TaskDescription{ID: t.ID, Name: t.Name, ExecutorID: t.Agent, CPUs: t.CPUs, Data: t.Data}
	}
	return out
}

// stream sends the session's messages to the driver, starting with all that it has not confirmed. It returns when ctx
// ends or write fails, or with raftstore.ErrNotLeader when the session ends.
func (r *remoteTasks) stream(ctx context.Context, c *spark.TaskConnection, write writeFunc) error {
	r.mu.Lock()
	// A new leader has no session until it has subscribed to Mesos. Heartbeats keep the driver connected until then.
	for r.leading && r.session == "" {
		wake := r.wake
		r.mu.Unlock()
		if err := awaitMessages(ctx, wake, write); err != nil {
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
	greeting := spark.TaskMessage{Session: session, Executors: r.executors}
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.streams--
	}()
	// The driver comes from another session, and may have missed the end of some tasks. The backend reports those
	// again.
	if c.Session != session {
		r.backend.Running(c.Running)
	}
	if err := write(greeting); err != nil {
		return err
	}
	for next := uint64(0); ; {
		r.mu.Lock()
		if r.session != session {
			r.mu.Unlock()
			return raftstore.ErrNotLeader
		}
		var batch []spark.TaskMessage
		for _, m := range r.messages {
			if m.Number >= next {
				batch = append(batch, m.TaskMessage)
			}
		}
		next = r.lastNumber + 1
		wake := r.wake
		r.mu.Unlock()
		if len(batch) > 0 {
			if err := write(batch...); err != nil {
				return err
			}
			continue
		}
		if err := awaitMessages(ctx, wake, write); err != nil {
			return err
		}
	}
}

// awaitMessages waits until wake is closed or ctx ends. After TaskHeartbeat, it sends a heartbeat and returns.
func awaitMessages(ctx context.Context, wake <-chan struct{}, write writeFunc) error {
	select {
	case <-wake:
		return nil
	case <-time.After(TaskHeartbeat):
		return write()
	case <-ctx.Done():
		return ctx.Err()
	}
}
