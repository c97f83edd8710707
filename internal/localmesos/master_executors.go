package localmesos

import (
	"slices"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// This file has the master's side of executors: it tracks which of them hold resources, and forwards messages between
// schedulers and executors. All methods expect Mesos.mu to be held.

// addExecutor adds an executor to those that the master knows, because the master has asked the agent to start it or
// the agent has reported it. Its resources count as used until removeExecutor.
func (m *Mesos) addExecutor(f *framework, a *agent, e *executor) {
	a.knownExecutors[e.key()] = e
	a.used.Add(e.resources...)
	f.addToShare(e.resources)
}

// removeExecutor removes an executor from those that the master knows, if it is among them, and recovers its resources.
func (m *Mesos) removeExecutor(a *agent, key executorKey) {
	e := a.knownExecutors[key]
	if e == nil {
		return
	}
	delete(a.knownExecutors, key)
	a.used.Subtract(e.resources...)
	if f := m.master.frameworks[key.framework]; f != nil {
		f.subtractFromShare(e.resources)
	}
	m.wakeAllocator()
}

// recoverExecutors registers a re-registered agent's executors with the master, and removes those that have exited
// in the meantime. Frameworks are not notified of such exits, because Mesos does not send that message reliably.
func (m *Mesos) recoverExecutors(a *agent) {
	for key, e := range a.knownExecutors {
		if a.executors[key] != e || e.state == terminated {
			m.removeExecutor(a, key)
		}
	}
	for key, e := range a.executors {
		if a.knownExecutors[key] == nil && e.state != terminated && !e.orphan && m.master.completed[key.framework] == nil {
			m.addExecutor(m.recoverFramework(a, key.framework), a, e)
		}
	}
}

// executorExited handles the agent's message that an executor has ended. If the agent is disconnected, the message is
// lost; see recoverExecutors.
func (m *Mesos) executorExited(e *executor) {
	a := e.agent
	if !a.connected || a.knownExecutors[e.key()] != e {
		return
	}
	m.removeExecutor(a, e.key())
	if f := m.master.frameworks[e.frameworkID]; f != nil {
		m.sendFailure(f, a, e.executorID, e.exitStatus)
	}
}

// sendFailure notifies the framework that an executor has exited. status is as in wait(2).
func (m *Mesos) sendFailure(f *framework, a *agent, executorID string, status int) {
	m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_FAILURE, Failure: &scheduler.Event_Failure{
		AgentID: &mesos.AgentID{Value: a.id}, ExecutorID: &mesos.ExecutorID{Value: executorID}, Status: new(int32(status)),
	}})
}

// executorIDs returns the sorted IDs of the framework's executors that the master knows on this agent. Offers list
// them.
func (a *agent) executorIDs(frameworkID string) (ids []mesos.ExecutorID) {
	for key := range a.knownExecutors {
		if key.framework == frameworkID {
			ids = append(ids, mesos.ExecutorID{Value: key.executor})
		}
	}
	slices.SortFunc(ids, func(x, y mesos.ExecutorID) int { return strings.Compare(x.Value, y.Value) })
	return ids
}

// shutdownExecutor forwards a scheduler's SHUTDOWN.
func (m *Mesos) shutdownExecutor(f *framework, call *scheduler.Call_Shutdown) {
	if e := m.executorAt(f, call.AgentID, call.ExecutorID); e != nil {
		e.shutdown()
	}
}

// schedulerMessage forwards a scheduler's MESSAGE to a running executor. Delivery is best effort, as in Mesos.
func (m *Mesos) schedulerMessage(f *framework, call *scheduler.Call_Message) {
	if e := m.executorAt(f, call.AgentID, call.ExecutorID); e != nil && e.state == running {
		e.send(&execproto.Event{Type: execproto.Event_MESSAGE, Message: &execproto.Event_Message{Data: call.Data}})
	}
}

// executorAt returns the executor that a scheduler's call addresses, or nil if there is none or its agent is not
// connected.
func (m *Mesos) executorAt(f *framework, agentID mesos.AgentID, executorID mesos.ExecutorID) *executor {
	a := m.agent(agentID.Value)
	if a == nil || !a.connected {
		m.log.Info("call lost: the agent is not connected", "framework", f.id, "agent", agentID.Value)
		return nil
	}
	return a.executors[executorKey{f.id, executorID.Value}]
}

// executorMessage forwards an executor's MESSAGE to its scheduler. Delivery is best effort, as in Mesos.
func (m *Mesos) executorMessage(e *executor, data []byte) {
	f := m.master.frameworks[e.frameworkID]
	if f == nil || !e.agent.connected || e.orphan {
		return
	}
	m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_MESSAGE, Message: &scheduler.Event_Message{
		AgentID: mesos.AgentID{Value: e.agent.id}, ExecutorID: mesos.ExecutorID{Value: e.executorID}, Data: data,
	}})
}
