package fake

import (
	"context"
	"slices"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// Mesos is a scheduler client that records all calls. The test supplies its events.
type Mesos struct {
	Framework scheduler.Framework
	Gate      func(context.Context) error
	Err       error                // what Status reports
	Stream    chan scheduler.Event // the events of Mesos
	End       chan error           // ends the subscription
	Ended     chan struct{}        // closed when Run returns
	// AwaitsAgents imitates a newly elected master that does not know all tasks yet; see Reconcile.
	AwaitsAgents bool

	mu       sync.Mutex       // guards the fields below
	react    func(Call) error // see React
	calls    []Call
	consumed int // the number of calls that Next has consumed
}

// Call is a recorded call to Mesos. Fields that do not apply to the call are zero.
type Call struct {
	Name   string   // as in Mesos; ACCEPT_INVERSE, DECLINE_INVERSE
	IDs    []string // IDs of the tasks, offers or executors concerned
	Agent  string
	Refuse time.Duration // how long Mesos is asked not to repeat the offers
	Offers []string      // the offers that an ACCEPT uses
	Tasks  []mesos.TaskInfo
	UUID   []byte // identifies the status that is acknowledged
	At     time.Time
}

// NewMesos returns the client of one subscription.
func NewMesos(f scheduler.Framework, gate func(context.Context) error) *Mesos {
	return &Mesos{
		Framework: f, Gate: gate, Stream: make(chan scheduler.Event, 256), End: make(chan error, 1), Ended: make(chan struct{}),
	}
}

// Subscribe completes the subscription.
func (m *Mesos) Subscribe() {
	m.Stream <- scheduler.EventSubscribed{FrameworkID: m.Framework.ID, MasterURL: "http://m:5050"}
}

// Offer sends offers.
func (m *Mesos) Offer(offers ...mesos.Offer) { m.Stream <- scheduler.EventOffers{Offers: offers} }

// Update sends a status update, after applying the change functions to it, and returns the status. The UUID is derived
// from the task and the state, so repeating an update looks like a retransmission.
func (m *Mesos) Update(task, agent string, state mesos.TaskState, change ...func(*mesos.TaskStatus)) mesos.TaskStatus {
	st := mesos.TaskStatus{
		TaskID: mesos.TaskID{Value: task}, AgentID: &mesos.AgentID{Value: agent}, State: &state, UUID: []byte(task + state.String()),
	}
	for _, c := range change {
		c(&st)
	}
	m.Stream <- scheduler.EventUpdate{Status: st}
	return st
}

// React sets a function that sees each call before it is recorded. If f returns an error, the call fails and is
// not recorded.
func (m *Mesos) React(f func(Call) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.react = f
}

// Calls returns all calls with this name.
func (m *Mesos) Calls(name string) (out []Call) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.calls {
		if c.Name == name {
			out = append(out, c)
		}
	}
	return out
}

// Next returns the oldest unread call that has one of the names, and marks all calls up to it as read. It does not
// block.
func (m *Mesos) Next(names ...string) (c Call, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.consumed < len(m.calls) {
		c = m.calls[m.consumed]
		m.consumed++
		if slices.Contains(names, c.Name) {
			return c, true
		}
	}
	return Call{}, false
}

// record passes c to the React function, and appends c to the calls unless that function fails. The function runs
// without mu held, so it may call other methods of m.
func (m *Mesos) record(c Call) error {
	m.mu.Lock()
	react := m.react
	m.mu.Unlock()
	if react != nil {
		if err := react(c); err != nil {
			return err
		}
	}
	c.At = time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls = append(m.calls, c)
	return nil
}

// Run blocks until ctx ends or the test sends on End, and then closes Ended.
func (m *Mesos) Run(ctx context.Context) error {
	defer close(m.Ended)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-m.End:
		return err
	}
}

// Events returns Stream.
func (m *Mesos) Events() <-chan scheduler.Event { return m.Stream }

// Accept records an ACCEPT call.
func (m *Mesos) Accept(_ context.Context, offers []string, tasks []mesos.TaskInfo, refuse time.Duration) error {
	c := Call{Name: "ACCEPT", Refuse: refuse, Tasks: tasks, Offers: offers}
	for i := range tasks {
		c.IDs = append(c.IDs, tasks[i].TaskID.Value)
		c.Agent = tasks[i].AgentID.Value
	}
	return m.record(c)
}

// Decline records a DECLINE call.
func (m *Mesos) Decline(_ context.Context, offers []string, refuse time.Duration) error {
	return m.record(Call{Name: "DECLINE", IDs: offers, Refuse: refuse})
}

// AcceptInverse records an ACCEPT_INVERSE call.
func (m *Mesos) AcceptInverse(_ context.Context, offers []string, refuse time.Duration) error {
	return m.record(Call{Name: "ACCEPT_INVERSE", IDs: offers, Refuse: refuse})
}

// DeclineInverse records a DECLINE_INVERSE call.
func (m *Mesos) DeclineInverse(_ context.Context, offers []string, refuse time.Duration) error {
	return m.record(Call{Name: "DECLINE_INVERSE", IDs: offers, Refuse: refuse})
}

// Kill records a KILL call.
func (m *Mesos) Kill(_ context.Context, task, agent string, _ *time.Duration) error {
	return m.record(Call{Name: "KILL", IDs: []string{task}, Agent: agent})
}

// Acknowledge records an ACKNOWLEDGE call.
func (m *Mesos) Acknowledge(_ context.Context, agent, task string, uuid []byte) error {
	return m.record(Call{Name: "ACKNOWLEDGE", IDs: []string{task}, Agent: agent, UUID: uuid})
}

// Reconcile records a RECONCILE call. The exception is the engine's probe for whether the master knows all tasks:
// unless AwaitsAgents is set, Reconcile responds to it with TASK_UNKNOWN and records nothing.
func (m *Mesos) Reconcile(_ context.Context, tasks []scheduler.Task) error {
	if len(tasks) == 1 && tasks[0].TaskID == "ha-dispatcher-first-task" && !m.AwaitsAgents {
		m.Update(tasks[0].TaskID, "", mesos.TASK_UNKNOWN)
		return nil
	}
	c := Call{Name: "RECONCILE"}
	for _, t := range tasks {
		c.IDs = append(c.IDs, t.TaskID)
	}
	return m.record(c)
}

// Revive records a REVIVE call.
func (m *Mesos) Revive(context.Context, ...string) error { return m.record(Call{Name: "REVIVE"}) }

// Suppress records a SUPPRESS call.
func (m *Mesos) Suppress(context.Context, ...string) error { return m.record(Call{Name: "SUPPRESS"}) }

// Shutdown records a SHUTDOWN call.
func (m *Mesos) Shutdown(_ context.Context, executor, agent string) error {
	return m.record(Call{Name: "SHUTDOWN", IDs: []string{executor}, Agent: agent})
}

// Teardown records a TEARDOWN call and ends the subscription, as Mesos does.
func (m *Mesos) Teardown(context.Context) error {
	err := m.record(Call{Name: "TEARDOWN"})
	if err == nil {
		select {
		case m.End <- nil:
		default:
		}
	}
	return err
}

// Status reports m.Err.
func (m *Mesos) Status() scheduler.Status { return scheduler.Status{Err: m.Err} }
