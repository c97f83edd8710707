package localmesos

import (
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
)

// This file carries out an executor's SUBSCRIBE and UPDATE calls, which executor_api.go receives. Its methods expect
// Mesos.mu to be held.

// subscribe makes s the executor's stream (slave.cpp, Slave::subscribe). An executor that subscribes again, as after
// its agent's restart, repeats the updates and the tasks that were not acknowledged. The agent processes those before
// it delivers the queued tasks.
func (e *executor) subscribe(call *execproto.Call_Subscribe, s *stream) {
	if e.orphan || e.state == terminating || e.state == terminated {
		s.push(&execproto.Event{Type: execproto.Event_SHUTDOWN})
		s.finish()
		return
	}
	a, m := e.agent, e.agent.m
	if e.stream != nil {
		e.stream.finish()
	}
	m.cancelTimer(e.registrationTimer)
	e.state, e.stream = running, s
	m.log.Info("executor subscribed", "executor", e.executorID, "framework", e.frameworkID)
	var toAcknowledge []*mesos.TaskStatus
	for i := range call.UnacknowledgedUpdates {
		if status := &call.UnacknowledgedUpdates[i].Status; validateStatus(e.executorID, status) == nil && e.update(status) {
			toAcknowledge = append(toAcknowledge, status)
		}
	}
	e.dropUndelivered(call.UnacknowledgedTasks)
	if !e.hasHadTasks() {
		e.shutdown() // all tasks that it was started for have been killed meanwhile
		a.maybeFinishRecovery()
		return
	}
	e.send(e.subscribedEvent())
	for _, status := range toAcknowledge {
		e.acknowledge(status)
	}
	for _, at := range e.tasks {
		if at.queued && !isTerminal(at.state) {
			e.deliver(at)
		}
	}
	a.maybeFinishRecovery()
}

// dropUndelivered ends the tasks that the agent no longer has queued, but that never reached the executor: the executor
// has sent no update for them, and does not list them as unacknowledged.
func (e *executor) dropUndelivered(unacknowledged []mesos.TaskInfo) {
	state := visibleState(e.agent.frameworks[e.frameworkID], mesos.TASK_DROPPED)
	for _, at := range slices.Clone(e.tasks) {
		if !at.queued && at.state == mesos.TASK_STAGING &&
			!slices.ContainsFunc(unacknowledged, func(t mesos.TaskInfo) bool { return t.TaskID.Value == at.id() }) {
			at.report(state, mesos.SOURCE_AGENT, mesos.REASON_AGENT_RESTARTED.Enum(), "Task launched during agent restart")
		}
	}
}

// hasHadTasks reports whether the executor has ever reported on a task, or has one that has not ended.
func (e *executor) hasHadTasks() bool {
	return e.everSentTask || slices.ContainsFunc(e.tasks, func(at *agentTask) bool { return !isTerminal(at.state) })
}

// subscribedEvent returns the SUBSCRIBED event, which describes the executor, its framework and its agent.
func (e *executor) subscribedEvent() *execproto.Event {
	a, port := e.agent, address(e.agent.m.servers[0].addr).Port
	return &execproto.Event{Type: execproto.Event_SUBSCRIBED, Subscribed: &execproto.Event_Subscribed{
		ExecutorInfo: *e.info, FrameworkInfo: *a.frameworks[e.frameworkID], ContainerID: &mesos.ContainerID{Value: e.containerID},
		AgentInfo: mesos.AgentInfo{
			ID: &mesos.AgentID{Value: a.id}, Hostname: a.hostname, Port: &port,
			Resources: a.total, Attributes: a.attributes,
		},
	}}
}

// acknowledge confirms to the executor that the agent has stored an update and
// will deliver it.
func (e *executor) acknowledge(s *mesos.TaskStatus) {
	e.send(&execproto.Event{Type: execproto.Event_ACKNOWLEDGED,
		Acknowledged: &execproto.Event_Acknowledged{TaskID: s.TaskID, UUID: s.UUID}})
}

// update processes a status update from the executor, and reports whether to acknowledge it (slave.cpp,
// Slave::statusUpdate and what follows it). The agent may keep and modify s.
func (e *executor) update(s *mesos.TaskStatus) (acknowledge bool) {
	a := e.agent
	if e.orphan {
		return false
	}
	if s.AgentID == nil {
		s.AgentID = &mesos.AgentID{Value: a.id}
	}
	if s.Timestamp == nil {
		s.Timestamp = new(unixSeconds(time.Now()))
	}
	if s.AgentID.Value != a.id {
		a.m.log.Warn("update ignored: it names another agent", "task", s.TaskID.Value, "agent", s.AgentID.Value)
		return false
	}
	at := a.tasks[taskKey{e.frameworkID, s.TaskID.Value}]
	switch {
	case at == nil || at.executor == nil:
		// The agent has forgotten the task, for example because the update was
		// acknowledged before the agent restarted. Mesos forwards it but,
		// because no executor has the task, does not acknowledge it.
		e.forwardUnknownUpdate(s)
		return false
	case at.received[string(s.UUID)]: // a repetition
		return true
	case isTerminal(at.state), at.queued && !isTerminal(s.GetState()):
		a.m.log.Info("update dropped: the task has ended, or not begun", "task", at.id(), "state", s.GetState())
		return true
	}
	e.everSentTask = true
	at.received[string(s.UUID)] = true
	s.ContainerStatus = at.containerStatus()
	at.enqueueUpdate(s)
	return true
}

// forwardUnknownUpdate sends an update for a task that the agent does not have to the framework. It does so once,
// whereas Mesos would repeat it.
func (e *executor) forwardUnknownUpdate(s *mesos.TaskStatus) {
	m := e.agent.m
	if f := m.master.frameworks[e.frameworkID]; f != nil && e.agent.connected {
		m.sendStatus(f, s)
	}
}
