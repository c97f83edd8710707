package localmesos

import (
	"bytes"
	"slices"
	"time"

	"github.com/google/uuid"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// This file does the work of an agent's status update manager. Status updates are reliable: the agent keeps those of
// each task in order. It repeats the first one, at growing intervals, until the framework has acknowledged it, and only
// then sends the next. All methods expect Mesos.mu to be held.

// report creates a status update for the task's new state, and enqueues it. reason may be nil, and message empty.
func (at *agentTask) report(state mesos.TaskState, source mesos.TaskStatus_Source, reason *mesos.TaskStatus_Reason, message string) {
	id := uuid.New()
	s := &mesos.TaskStatus{
		TaskID: at.info.TaskID, State: &state, Source: &source, Reason: reason,
		AgentID: &mesos.AgentID{Value: at.agent.id}, ExecutorID: &mesos.ExecutorID{Value: at.executorID},
		Timestamp: new(unixSeconds(time.Now())), UUID: id[:], ContainerStatus: at.containerStatus(),
	}
	if message != "" {
		s.Message = &message
	}
	at.enqueueUpdate(s)
}

// enqueueUpdate sets the task's state to that of s, and queues s for delivery. It is sent at once unless an earlier
// update awaits its acknowledgment.
func (at *agentTask) enqueueUpdate(s *mesos.TaskStatus) {
	at.state = s.GetState()
	if at.agent.draining && (at.state == mesos.TASK_KILLING || at.state == mesos.TASK_KILLED) {
		s.Reason = mesos.REASON_AGENT_DRAINING.Enum()
	}
	if at.orphan {
		return
	}
	at.pending = append(at.pending, s)
	if len(at.pending) == 1 {
		at.resumeUpdates()
	} else if t := at.masterTask(); t != nil && at.agent.connected {
		// The master gets the latest state at once, so it can offer the free
		// resources. The framework gets it in order.
		t.record(s)
		at.recoverIfTerminal(t)
	}
}

// resumeUpdates sends the first pending update, if any, and restarts its retry
// interval.
func (at *agentTask) resumeUpdates() {
	at.agent.m.cancelTimer(at.retryTimer)
	at.forwardUpdate(at.agent.m.opts.UpdateRetry)
}

// forwardUpdate sends the first pending update through the master to the framework, and schedules a retry after
// backoff, which doubles each time. The retry is scheduled even if the agent is disconnected.
func (at *agentTask) forwardUpdate(backoff time.Duration) {
	if len(at.pending) == 0 || at.orphan {
		return
	}
	head := at.pending[0]
	at.retryTimer = at.agent.m.after(backoff, func() { at.forwardUpdate(min(2*backoff, maxUpdateRetry)) })
	if !at.agent.connected {
		return
	}
	m := at.agent.m
	f := m.master.frameworks[at.frameworkID]
	if f == nil {
		return
	}
	if t := f.tasks[at.id()]; t != nil {
		// Along with the oldest update, the master learns the task's latest state.
		latest := at.pending[len(at.pending)-1]
		if !bytes.Equal(t.updateUUID, head.UUID) {
			t.record(head)
		}
		t.updateState, t.updateUUID = head.State, head.UUID
		t.state = latest.GetState()
		at.recoverIfTerminal(t)
	}
	m.sendStatus(f, head)
}

// masterTask returns the master's record of the task, or nil if it has none.
func (at *agentTask) masterTask() *task {
	if f := at.agent.m.master.frameworks[at.frameworkID]; f != nil {
		return f.tasks[at.id()]
	}
	return nil
}

// recoverIfTerminal recovers the resources of t, the master's record of the task, if it has ended.
func (at *agentTask) recoverIfTerminal(t *task) {
	if isTerminal(t.state) {
		at.agent.m.recoverResources(at.agent.m.master.frameworks[at.frameworkID], t)
	}
}

// acknowledge removes the task's first pending update if it has this UUID, and sends the next. After the terminal
// update, the task is completed. An acknowledgment of any other update is a duplicate, and is ignored.
func (a *agent) acknowledge(frameworkID, taskID string, updateUUID []byte) {
	at := a.tasks[taskKey{frameworkID, taskID}]
	if at == nil || len(at.pending) == 0 || !bytes.Equal(at.pending[0].UUID, updateUUID) {
		return
	}
	isLast := isTerminal(at.pending[0].GetState())
	at.pending = at.pending[1:]
	a.m.cancelTimer(at.retryTimer)
	if isLast {
		a.completeTask(at)
		return
	}
	at.resumeUpdates()
}

// completeTask moves a task to the completed list of its executor or of the agent, where its sandbox can still be
// found.
func (a *agent) completeTask(at *agentTask) {
	a.m.cancelTimer(at.retryTimer)
	delete(a.tasks, taskKey{at.frameworkID, at.id()})
	if at.executor != nil {
		at.executor.completeTask(at)
	} else {
		a.completedTasks = keepLast(append(a.completedTasks, at), maxCompletedTasks)
	}
	a.removeIdleFramework(at.frameworkID)
}

// keepLast trims list to its last limit elements, in place.
func keepLast[T any](list []T, limit int) []T {
	return slices.Delete(list, 0, max(0, len(list)-limit))
}

// removeIdleFramework forgets a framework if it has no tasks or executors left on this agent.
func (a *agent) removeIdleFramework(frameworkID string) {
	for key := range a.tasks {
		if key.framework == frameworkID {
			return
		}
	}
	for key := range a.executors {
		if key.framework == frameworkID {
			return
		}
	}
	delete(a.frameworks, frameworkID)
}
