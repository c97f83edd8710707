package localmesos

import (
	"cmp"
	"fmt"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// This file stops and restarts an agent's process, and has the recovery that follows a restart. The exported methods take
// Mesos.mu, and the others expect it to be held.

// agentPhase is the state of the agent's process.
type agentPhase int

const (
	agentUp         agentPhase = iota // registered, or able to register
	agentDown                         // stopped by StopAgent
	agentRecovering                   // waits for its executors before it re-registers
)

// StopAgent kills an agent's process, like kill -9: its offers are rescinded, and its executors lose their
// streams. The tasks and executors of checkpointing frameworks keep running and wait for [Mesos.StartAgent],
// unless their files are still being fetched, in which case the tasks fail because their executor is gone. All
// others are killed, and their tasks become TASK_LOST with REASON_AGENT_DISCONNECTED.
func (m *Mesos) StopAgent(id string) error {
	var err error
	lookupErr := m.withAgent(id, func(a *agent) {
		if a.phase == agentDown {
			err = fmt.Errorf("localmesos: agent %q is already stopped", id)
			return
		}
		m.log.Info("agent stopped", "agent", id)
		m.cancelTimer(a.recoveryTimer)
		a.phase, a.connected = agentDown, false
		m.rescindAll(a)
		for id, info := range a.frameworks {
			if !info.GetCheckpoint() {
				m.disconnectFramework(a, id)
				a.shutdownFramework(id)
			}
		}
		// Command tasks that have no process yet are still being prepared, and do not survive.
		for _, at := range a.tasks {
			if at.executor == nil && at.proc == nil && !at.exited && !m.opts.Simulated {
				at.interrupted = true
				at.cancel()
			}
		}
		for _, e := range a.executors {
			if e.stream != nil {
				e.stream.cut()
				e.stream = nil
			}
		}
	})
	return cmp.Or(lookupErr, err)
}

// StartAgent restarts a stopped agent with its work directory. The agent
// recovers: it waits until its executors have subscribed again, at most
// Options.ExecutorReregistrationTimeout, kills those that have not (their tasks
// become TASK_GONE, or TASK_LOST), and then registers with the master. A real
// agent always waits for the full timeout; this one continues as soon as all
// executors are back.
func (m *Mesos) StartAgent(id string) error {
	var err error
	lookupErr := m.withAgent(id, func(a *agent) {
		if a.phase != agentDown {
			err = fmt.Errorf("localmesos: agent %q is not stopped", id)
			return
		}
		m.log.Info("agent started", "agent", id)
		for _, e := range a.executors {
			e.recover()
		}
		a.phase = agentRecovering
		a.recoveryTimer = m.after(m.opts.ExecutorReregistrationTimeout, func() {
			a.expireLostExecutors()
			a.finishRecovery()
		})
		a.maybeFinishRecovery()
	})
	return cmp.Or(lookupErr, err)
}

// RestartAgent calls StopAgent and then StartAgent.
func (m *Mesos) RestartAgent(id string) error {
	if err := m.StopAgent(id); err != nil {
		return err
	}
	return m.StartAgent(id)
}

// recover restores an executor that a restarted agent has found in its work directory. One that exited while the agent
// was down is reported now, and one that is running must subscribe again.
func (e *executor) recover() {
	e.agent.m.cancelTimer(e.registrationTimer)
	switch {
	case e.exited && e.state != terminated:
		e.terminate()
	case e.orphan: // its framework is not in the work directory
		e.destroy()
		e.remove()
	case e.state == running:
		e.state = registering
		for _, at := range e.tasks {
			at.queued = false // the executor will report whether it was delivered
		}
	}
}

// maybeFinishRecovery finishes the recovery if no executor has yet to subscribe.
func (a *agent) maybeFinishRecovery() {
	for _, e := range a.executors {
		if e.state == registering {
			return
		}
	}
	a.finishRecovery()
}

// finishRecovery ends the recovery of a restarted agent, which then re-registers. It does nothing if the agent is not
// recovering.
func (a *agent) finishRecovery() {
	if a.phase == agentRecovering {
		a.m.cancelTimer(a.recoveryTimer)
		a.phase = agentUp
		a.m.reregister(a)
	}
}

// expireLostExecutors kills executors that did not reconnect to their restarted agent.
func (a *agent) expireLostExecutors() {
	for _, e := range a.executors {
		if e.state == registering {
			e.expire(termination{visibleState(a.frameworks[e.frameworkID], mesos.TASK_GONE), mesos.REASON_EXECUTOR_REREGISTRATION_TIMEOUT,
				"Executor did not reregister within " + formatDuration(a.m.opts.ExecutorReregistrationTimeout)})
		}
	}
}
