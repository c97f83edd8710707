package localmesos

import (
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// reregister registers an agent and everything that runs on it with the leading
// master.
func (m *Mesos) reregister(a *agent) {
	if m.leader < 0 || a.partitioned || a.phase != agentUp || a.registered && a.connected || !m.master.gone[a.id].IsZero() {
		return
	}
	wasKnown := m.master.recovered[a.id] || a.registered
	if !a.registered {
		a.used = nil
		clear(a.known)
		for _, r := range a.runs {
			m.recoverRun(a, r, wasKnown)
		}
	}
	m.recoverExecutors(a)
	delete(m.master.recovered, a.id)
	delete(m.master.lost, a.id)
	a.registered, a.connected, a.registeredAt = true, true, time.Now()
	m.log.Info("agent registered", "agent", a.id)
	for id := range a.frameworks {
		if m.master.completed[id] != nil {
			a.shutdownFramework(id)
		}
	}
	for _, r := range a.runs {
		r.resumeUpdates()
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

// recoverRun re-registers a task, and its framework if necessary, with the
// master. The framework is notified unless the master's registry listed the
// agent as alive.
func (m *Mesos) recoverRun(a *agent, r *run, wasKnown bool) {
	if m.master.completed[r.frameworkID] != nil || r.orphan {
		return
	}
	f := m.recoverFramework(a, r.frameworkID)
	delete(f.unreachable, r.id())
	t := &task{frameworkID: f.id, agent: a, info: r.info, role: r.role, resources: r.resources,
		state: r.state, container: r.containerStatus()}
	m.addTask(f, t)
	if !wasKnown {
		s := m.masterStatus(t, r.state, mesos.REASON_AGENT_REREGISTERED, "Unreachable agent re-reregistered")
		s.ContainerStatus = t.container
		m.sendStatus(f, s)
	}
}

// recoverFramework returns the framework of something that an agent reports.
func (m *Mesos) recoverFramework(a *agent, id string) *framework {
	f := m.master.frameworks[id]
	if f == nil {
		f = newFramework(id, a.frameworks[id])
		f.recovered = true
		m.master.frameworks[id] = f
	}
	return f
}

// removeAgent removes an agent from the master's list.
func (m *Mesos) removeAgent(a *agent, state mesos.TaskState, reason mesos.TaskStatus_Reason, message string) {
	if !m.master.lost[a.id].IsZero() && state == mesos.TASK_UNREACHABLE {
		return
	}
	m.log.Info("agent removed", "agent", a.id, "reason", reason)
	now := time.Now()
	a.registered, a.connected = false, false
	delete(m.master.recovered, a.id)
	if state == mesos.TASK_UNREACHABLE {
		m.master.lost[a.id] = now
	} else {
		m.master.gone[a.id] = now
		delete(m.master.lost, a.id)
	}
	for _, f := range m.master.frameworks {
		for id, t := range f.unreachable {
			if t.agent == a && state != mesos.TASK_UNREACHABLE {
				delete(f.unreachable, id)
				m.loseTask(f, t, state, reason, message, now)
			}
		}
		for _, t := range m.sortedTasks(f) {
			if t.agent == a {
				m.loseTask(f, t, state, reason, message, now)
			}
		}
	}
	m.rescindAll(a)
	for key := range a.known {
		m.removeExecutor(a, key)
	}
	for _, f := range m.master.frameworks {
		m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_FAILURE,
			Failure: &scheduler.Event_Failure{AgentID: &mesos.AgentID{Value: a.id}}})
	}
}

func (m *Mesos) loseTask(f *framework, t *task, state mesos.TaskState, reason mesos.TaskStatus_Reason, message string, now time.Time) {
	unreachable := state == mesos.TASK_UNREACHABLE
	if !f.partitionAware() {
		state, reason = mesos.TASK_LOST, mesos.REASON_AGENT_REMOVED
	}
	s := m.masterStatus(t, state, reason, message)
	if unreachable {
		s.UnreachableTime = &mesos.TimeInfo{Nanoseconds: now.UnixNano()}
	}
	t.record(s)
	m.freeTask(f, t)
	if unreachable {
		delete(f.tasks, t.id())
		f.unreachable[t.id()] = t
	} else {
		m.complete(f, t)
	}
	m.sendStatus(f, s)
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

// addExecutor adds to the master's view of executors, which holds those that it asked an agent to start or that an
// agent reported, until it learns that they have exited. Their resources count as used until then.

func (m *Mesos) addExecutor(f *framework, a *agent, e *executor) {
	a.known[e.key()] = e
	a.used.Add(e.resources...)
	f.account(e.resources, 1)
}

func (m *Mesos) removeExecutor(a *agent, key executorKey) {
	e := a.known[key]
	if e == nil {
		return
	}
	delete(a.known, key)
	a.used.Subtract(e.resources...)
	if f := m.master.frameworks[key.framework]; f != nil {
		f.account(e.resources, -1)
	}
	m.wakeAllocator()
}

// recoverExecutors registers a re-registered agent's executors with the master, and removes those that have exited
// in the meantime. Frameworks are not notified of these, because Mesos does not send that message reliably.
func (m *Mesos) recoverExecutors(a *agent) {
	for key, e := range a.known {
		if a.executors[key] != e || e.state == terminated {
			m.removeExecutor(a, key)
		}
	}
	for key, e := range a.executors {
		if a.known[key] == nil && e.state != terminated && !e.orphan && m.master.completed[key.framework] == nil {
			m.addExecutor(m.recoverFramework(a, key.framework), a, e)
		}
	}
}

// executorExited handles the agent's message that an executor has ended.
func (m *Mesos) executorExited(e *executor) {
	a := e.agent
	if !a.connected || a.known[e.key()] != e {
		return
	}
	m.removeExecutor(a, e.key())
	if f := m.master.frameworks[e.frameworkID]; f != nil {
		m.sendFailure(f, a, e.executorID, e.exit)
	}
}

// sendFailure notifies the framework that an executor has exited. status is as in wait(2).
func (m *Mesos) sendFailure(f *framework, a *agent, executorID string, status int) {
	code := int32(status)
	m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_FAILURE, Failure: &scheduler.Event_Failure{
		AgentID: &mesos.AgentID{Value: a.id}, ExecutorID: &mesos.ExecutorID{Value: executorID}, Status: &code}})
}

// executorIDs returns the executors of a framework, for its offers.
func (a *agent) executorIDs(frameworkID string) (ids []mesos.ExecutorID) {
	for key := range a.known {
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

// message forwards a scheduler's message to a running executor.
func (m *Mesos) message(f *framework, call *scheduler.Call_Message) {
	if e := m.executorAt(f, call.AgentID, call.ExecutorID); e != nil && e.state == running {
		e.send(&execproto.Event{Type: execproto.Event_MESSAGE, Message: &execproto.Event_Message{Data: call.Data}})
	}
}

func (m *Mesos) executorAt(f *framework, agentID mesos.AgentID, executorID mesos.ExecutorID) *executor {
	a := m.agent(agentID.Value)
	if a == nil || !a.connected {
		m.log.Info("call lost: the agent is not connected", "framework", f.id, "agent", agentID.Value)
		return nil
	}
	return a.executors[executorKey{f.id, executorID.Value}]
}

// frameworkMessage forwards an executor's message to its scheduler.
func (m *Mesos) frameworkMessage(e *executor, data []byte) {
	f := m.master.frameworks[e.frameworkID]
	if f == nil || !e.agent.connected || e.orphan {
		return
	}
	m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_MESSAGE, Message: &scheduler.Event_Message{
		AgentID: mesos.AgentID{Value: e.agent.id}, ExecutorID: mesos.ExecutorID{Value: e.executorID}, Data: data}})
}
