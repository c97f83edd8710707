package localmesos

import (
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// This file has the master's side of agents: it registers and removes them, and updates the records of their tasks. All
// methods expect Mesos.mu to be held.

// reregister registers an agent with the leading master, whether for the first time or again. The master rebuilds its
// records from what runs on the agent, and then passes on what the agent has missed: removed frameworks, kills and
// draining. It does nothing if the agent cannot reach the master, is connected already, or is marked gone.
func (m *Mesos) reregister(a *agent) {
	if m.leader == noLeader || a.partitioned || a.phase != agentUp || (a.registered && a.connected) || !m.master.gone[a.id].IsZero() {
		return
	}
	wasKnown := m.master.recovered[a.id] || a.registered
	// If the agent was only disconnected, the master still has its tasks.
	if !a.registered {
		a.used = nil
		clear(a.knownExecutors)
		for _, at := range a.tasks {
			m.recoverTask(a, at, wasKnown)
		}
	}
	m.recoverExecutors(a)
	delete(m.master.recovered, a.id)
	delete(m.master.unreachable, a.id)
	a.registered, a.connected, a.registeredAt = true, true, time.Now()
	m.log.Info("agent registered", "agent", a.id)
	for id := range a.frameworks {
		if m.master.completed[id] != nil {
			a.shutdownFramework(id)
		}
	}
	for _, at := range a.tasks {
		at.resumeUpdates()
	}
	kills := a.pendingKills
	a.pendingKills = nil
	for _, k := range kills {
		a.kill(k.framework, k.task, k.policy)
	}
	if a.draining {
		a.startDraining(nil)
	}
	m.wakeAllocator()
}

// recoverTask adds a task that an agent reports to the master's records, and its framework too if necessary. wasKnown
// means that the registry listed the agent as reachable. If it did not, the framework gets the task's state again,
// because it may have been told that the task is unreachable.
func (m *Mesos) recoverTask(a *agent, at *agentTask, wasKnown bool) {
	if m.master.completed[at.frameworkID] != nil || at.orphan {
		return
	}
	f := m.recoverFramework(a, at.frameworkID)
	delete(f.unreachable, at.id())
	t := &task{
		frameworkID: f.id, agent: a, info: at.info, role: at.role, resources: at.resources,
		state: at.state, container: at.containerStatus(),
	}
	m.addTask(f, t)
	if !wasKnown {
		s := m.taskStatus(t, at.state, mesos.REASON_AGENT_REREGISTERED, "Unreachable agent re-reregistered")
		s.ContainerStatus = t.container
		m.sendStatus(f, s)
	}
}

// recoverFramework returns the framework of a task or an executor that an agent reports. If the framework has not
// subscribed with this master yet, it is created from the agent's FrameworkInfo.
func (m *Mesos) recoverFramework(a *agent, id string) *framework {
	f := m.master.frameworks[id]
	if f == nil {
		f = newFramework(id, a.frameworks[id])
		f.recovered = true
		m.master.frameworks[id] = f
	}
	return f
}

// removeAgent marks an agent as unreachable if state is TASK_UNREACHABLE, and otherwise as gone. Its tasks move to that
// state, its offers are rescinded, and all frameworks get a FAILURE event. Only the master's records change; the
// agent's processes keep running.
func (m *Mesos) removeAgent(a *agent, state mesos.TaskState, reason mesos.TaskStatus_Reason, message string) {
	if !m.master.unreachable[a.id].IsZero() && state == mesos.TASK_UNREACHABLE {
		return
	}
	m.log.Info("agent removed", "agent", a.id, "reason", reason)
	now := time.Now()
	a.registered, a.connected = false, false
	delete(m.master.recovered, a.id)
	if state == mesos.TASK_UNREACHABLE {
		m.master.unreachable[a.id] = now
	} else {
		m.master.gone[a.id] = now
		delete(m.master.unreachable, a.id)
	}
	for _, f := range m.master.frameworks {
		// Tasks that were unreachable are gone with their agent.
		for id, t := range f.unreachable {
			if t.agent == a && state != mesos.TASK_UNREACHABLE {
				delete(f.unreachable, id)
				m.transitionTask(f, t, state, reason, message, now)
			}
		}
		for _, t := range f.sortedTasks() {
			if t.agent == a {
				m.transitionTask(f, t, state, reason, message, now)
			}
		}
	}
	m.rescindAll(a)
	for key := range a.knownExecutors {
		m.removeExecutor(a, key)
	}
	for _, f := range m.master.frameworks {
		m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_FAILURE,
			Failure: &scheduler.Event_Failure{AgentID: &mesos.AgentID{Value: a.id}}})
	}
}

// transitionTask moves a task of a removed agent to state, and notifies the framework. An unreachable task is kept
// apart, because it may return. Any other is completed.
func (m *Mesos) transitionTask(
	f *framework, t *task, state mesos.TaskState, reason mesos.TaskStatus_Reason, message string, now time.Time,
) {
	unreachable := state == mesos.TASK_UNREACHABLE
	if !hasCapability(f.info, mesos.FrameworkInfo_Capability_PARTITION_AWARE) {
		state, reason = mesos.TASK_LOST, mesos.REASON_AGENT_REMOVED
	}
	s := m.taskStatus(t, state, reason, message)
	if unreachable {
		s.UnreachableTime = &mesos.TimeInfo{Nanoseconds: now.UnixNano()}
	}
	t.record(s)
	m.recoverResources(f, t)
	if unreachable {
		delete(f.tasks, t.id())
		f.unreachable[t.id()] = t
	} else {
		m.completeTask(f, t)
	}
	m.sendStatus(f, s)
}

// disconnectFramework removes a framework's tasks and executors from an agent that has stopped, and reports the tasks
// as TASK_LOST. It is for frameworks that do not checkpoint, whose tasks cannot survive the agent's restart.
func (m *Mesos) disconnectFramework(a *agent, id string) {
	f := m.master.frameworks[id]
	if f == nil {
		return
	}
	for _, t := range f.sortedTasks() {
		if t.agent == a {
			s := m.taskStatus(t, mesos.TASK_LOST, mesos.REASON_AGENT_DISCONNECTED, "Agent "+a.hostname+" disconnected")
			t.record(s)
			m.completeTask(f, t)
			m.sendStatus(f, s)
		}
	}
	for key := range a.knownExecutors {
		if key.framework == id {
			m.removeExecutor(a, key)
		}
	}
}
