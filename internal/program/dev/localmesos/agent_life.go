package localmesos

import (
	"fmt"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// agentPhase is the state of the agent's process.
type agentPhase int

const (
	agentUp agentPhase = iota
	agentDown
	agentRecovering // waits for its executors before it re-registers
)

// StopAgent kills an agent's process, like kill -9: its offers are rescinded, and its executors lose their
// streams. The tasks and executors of checkpointing frameworks keep running and wait for [Mesos.StartAgent],
// unless their files are still being fetched, in which case the tasks fail because their executor is gone. All
// others are killed, and their tasks become TASK_LOST with REASON_AGENT_DISCONNECTED.
func (m *Mesos) StopAgent(id string) error {
	var err error
	notFound := m.withAgent(id, func(a *agent) {
		if a.phase == agentDown {
			err = fmt.Errorf("localmesos: agent %q is already stopped", id)
			return
		}
		m.log.Info("agent stopped", "agent", id)
		m.cancel(a.recovery)
		a.phase, a.connected = agentDown, false
		m.rescindAll(a)
		for id, info := range a.frameworks {
			if !info.GetCheckpoint() {
				m.disconnectFramework(a, id)
				a.shutdownFramework(id)
			}
		}
		for _, r := range a.runs {
			if r.exec == nil && r.proc == nil && !r.exited && !m.opts.Simulated {
				r.interrupted = true
				r.cancel()
			}
		}
		for _, e := range a.executors {
			if e.stream != nil {
				e.stream.cut()
				e.stream = nil
			}
		}
	})
	if notFound != nil {
		return notFound
	}
	return err
}

// disconnectFramework handles a framework that does not checkpoint when the
// master loses one of its agents.
func (m *Mesos) disconnectFramework(a *agent, id string) {
	f := m.master.frameworks[id]
	if f == nil {
		return
	}
	for _, t := range m.sortedTasks(f) {
		if t.agent == a {
			s := m.masterStatus(t, mesos.TASK_LOST, mesos.REASON_AGENT_DISCONNECTED, "Agent "+a.hostname+" disconnected")
			t.record(s)
			m.complete(f, t)
			m.sendStatus(f, s)
		}
	}
	for key := range a.known {
		if key.framework == id {
			m.removeExecutor(a, key)
		}
	}
}

// StartAgent restarts a stopped agent with its work directory. The agent
// recovers: it waits until its executors have subscribed again, at most
// Options.ExecutorReregistrationTimeout, kills those that have not (their tasks
// become TASK_GONE, or TASK_LOST), and then registers with the master. A real
// agent always waits for the full timeout; this one continues as soon as all
// executors are back.
func (m *Mesos) StartAgent(id string) error {
	var err error
	notFound := m.withAgent(id, func(a *agent) {
		if a.phase != agentDown {
			err = fmt.Errorf("localmesos: agent %q is not stopped", id)
			return
		}
		m.log.Info("agent started", "agent", id)
		for _, e := range a.executors {
			e.recover()
		}
		a.phase = agentRecovering
		a.recovery = m.after(m.opts.ExecutorReregistrationTimeout, func() {
			a.expireLostExecutors()
			a.recoveryDone()
		})
		a.recoveredAll()
	})
	if notFound != nil {
		return notFound
	}
	return err
}

// RestartAgent calls StopAgent and then StartAgent.
func (m *Mesos) RestartAgent(id string) error {
	if err := m.StopAgent(id); err != nil {
		return err
	}
	return m.StartAgent(id)
}

// recover restores an executor that a restarted agent has found in its work
// directory.
func (e *executor) recover() {
	e.agent.m.cancel(e.registration)
	switch {
	case e.exited && e.state != terminated:
		e.terminate()
	case e.orphan: // its framework is not in the work directory
		e.destroy()
		e.remove()
	case e.state == running:
		e.state = registering
		for _, r := range e.tasks {
			r.queued = false // the executor will report whether it was delivered
		}
	}
}

// recoveredAll completes the recovery once every executor has reconnected.
func (a *agent) recoveredAll() {
	for _, e := range a.executors {
		if e.state == registering {
			return
		}
	}
	a.recoveryDone()
}

func (a *agent) recoveryDone() {
	if a.phase == agentRecovering {
		a.m.cancel(a.recovery)
		a.phase = agentUp
		a.m.reregister(a)
	}
}

// expireLostExecutors kills executors that did not reconnect to their restarted agent.
func (a *agent) expireLostExecutors() {
	state := func(e *executor) mesos.TaskState {
		if (&framework{info: a.frameworks[e.frameworkID]}).partitionAware() {
			return mesos.TASK_GONE
		}
		return mesos.TASK_LOST
	}
	for _, e := range a.executors {
		if e.state == registering {
			e.expire(termination{state(e), mesos.REASON_EXECUTOR_REREGISTRATION_TIMEOUT,
				"Executor did not reregister within " + formatDuration(a.m.opts.ExecutorReregistrationTimeout)})
		}
	}
}
