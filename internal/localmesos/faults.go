package localmesos

import (
	"fmt"
	"net/http"
	"slices"
	"syscall"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file has the controls with which tests inject failures: hooks that lose, delay or repeat single messages, and
// methods that break connections or end tasks. For failures of the master, see master.go, and for restarts of an agent,
// agent_restart.go.

// Action is what a hook in Faults wants to happen to a call or an event.
type Action int

const (
	// Pass lets the call or event through unchanged.
	Pass Action = iota
	// Drop loses the call or event. A dropped call still gets a 202, like a call that is lost inside the master.
	Drop
	// Hold delays the call or event until [Mesos.Release]: a call gets no response, and an event is not sent.
	Hold
	// Duplicate sends an event twice. Not for calls.
	Duplicate
	// LoseAnswer executes the call, but cuts the connection instead of
	// responding. Not for events.
	LoseAnswer
	// Refuse responds to a call with 503 and does nothing else. Not for events.
	Refuse
)

// Faults are hooks for tests. Each may be nil. They are called concurrently, the event hooks with the lock of their
// [Mesos] held, so they must not call its methods. They must not modify their arguments.
type Faults struct {
	// Call receives every valid call of the scheduler API.
	Call func(*scheduler.Call) Action
	// Event receives every event before it is put on a framework's stream.
	Event func(frameworkID string, event *scheduler.Event) Action
	// ExecutorCall receives every valid call of the executor API except
	// HEARTBEAT; it must not return Hold.
	ExecutorCall func(*execproto.Call) Action
	// ExecutorEvent receives every event before it is put on an executor's
	// stream; it may return Pass, Drop or Duplicate.
	ExecutorEvent func(executorID string, event *execproto.Event) Action
	// Delay returns how long the master takes to answer a request. It is called for those of the scheduler API, and with isList
	// for those that list frameworks, agents or tasks.
	Delay func(isList bool) time.Duration
	// Launch is called before an agent prepares a container. An error makes that launch fail. The executor of a command
	// task has the ID of the task.
	Launch func(agentID, executorID string) error
}

// delay waits for Faults.Delay, or until the client has given up.
func (m *Mesos) delay(r *http.Request, isList bool) {
	if hook := m.faults.Load().Delay; hook != nil {
		if d := hook(isList); d > 0 {
			retry.Sleep(r.Context(), d)
		}
	}
}

// SetFaults replaces the hooks. Calls and events that are on hold stay on hold.
func (m *Mesos) SetFaults(f Faults) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults.Store(&f)
}

// Release lets the calls on hold continue, and sends the events on hold in their original order. An event is lost if
// its framework is not connected.
func (m *Mesos) Release() {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(*m.released.Swap(new(make(chan struct{}))))
	held := m.heldEvents
	m.heldEvents = nil
	for _, h := range held {
		if f := m.master.frameworks[h.framework]; f != nil && f.stream != nil {
			f.stream.push(h.event)
		}
	}
}

// heldEvent is an event that Hold has delayed, with the ID of its framework.
type heldEvent struct {
	framework string
	event     *scheduler.Event
}

// CutStreams breaks the event streams of these frameworks, or of all frameworks if none are given. As in a network
// failure, there is no ERROR event. Frameworks may subscribe again within their failover timeout.
func (m *Mesos) CutStreams(frameworkIDs ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, f := range m.master.frameworks {
		if f.stream != nil && (len(frameworkIDs) == 0 || slices.Contains(frameworkIDs, id)) {
			f.stream.cut()
			m.streamClosed(f, f.stream)
		}
	}
}

// Silence stops (true) or resumes (false) all events and heartbeats, while
// connections stay open, as if the network dropped everything from the master.
// Events are delayed, not lost.
func (m *Mesos) Silence(on bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.silent = on
	for _, f := range m.master.frameworks {
		if f.stream != nil {
			f.stream.setSilent(on)
		}
	}
}

// LoseAgent makes an agent unreachable at once, as if the master's pings had
// failed. Its offers are rescinded, its tasks become TASK_UNREACHABLE (TASK_LOST
// for frameworks that are not partition-aware), and frameworks get a FAILURE
// event. The tasks keep running; [Mesos.ReturnAgent] ends the partition.
func (m *Mesos) LoseAgent(id string) error {
	return m.withAgent(id, func(a *agent) {
		a.partitioned = true
		m.removeAgent(a, mesos.TASK_UNREACHABLE, mesos.REASON_AGENT_REMOVED, "health check timed out")
	})
}

// RemoveAgent permanently removes an agent, as if an operator had marked it
// gone. Its tasks become TASK_GONE_BY_OPERATOR (or TASK_LOST), and their
// processes are killed.
func (m *Mesos) RemoveAgent(id string) error {
	return m.withAgent(id, func(a *agent) {
		m.removeAgent(a, mesos.TASK_GONE_BY_OPERATOR, mesos.REASON_AGENT_REMOVED_BY_OPERATOR, "Agent has been marked gone")
		for id := range a.frameworks {
			a.shutdownFramework(id)
		}
	})
}

// DisconnectAgent cuts the connection between an agent and its master. Offers
// are rescinded and no updates arrive, but tasks keep their state until
// [Mesos.ReturnAgent] or [Mesos.LoseAgent]. To end the agent itself, use
// [Mesos.StopAgent].
func (m *Mesos) DisconnectAgent(id string) error {
	return m.withAgent(id, func(a *agent) {
		a.partitioned, a.connected = true, false
		m.rescindAll(a)
	})
}

// ReturnAgent reconnects a lost or disconnected agent. Tasks that were reported
// as unreachable are reported again, with REASON_AGENT_REREGISTERED.
func (m *Mesos) ReturnAgent(id string) error {
	return m.withAgent(id, func(a *agent) {
		a.partitioned = false
		m.reregister(a)
	})
}

// EndTask ends a running command task as if it had exited with this code. It
// does not wait for the end.
func (m *Mesos) EndTask(frameworkID, taskID string, code int) error {
	if code < 0 || code > 255 {
		return fmt.Errorf("exit code %d: must be from 0 to 255", code)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.agents {
		at := a.tasks[taskKey{frameworkID, taskID}]
		if at == nil || at.state != mesos.TASK_RUNNING || at.forcedExit != nil {
			continue
		}
		if at.executor != nil {
			return fmt.Errorf("task %q belongs to an executor, and only that can end it", taskID)
		}
		// wait(2) has the exit code in the second byte.
		at.forcedExit = new(syscall.WaitStatus(code << 8))
		if at.proc == nil { // a simulated task
			at.cancel()
		}
		at.signal(syscall.SIGKILL)
		return nil
	}
	return fmt.Errorf("task %q is not running", taskID)
}
