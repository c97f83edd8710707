package localmesos

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// This file has the master's side of tasks: the calls ACCEPT, KILL, ACKNOWLEDGE and RECONCILE, and the accounting of
// the tasks' resources. All methods expect Mesos.mu to be held.

// task is the master's record of one task. The task itself is an agentTask on its agent.
//
// As in Mesos, the record has two states. state is the latest that the agent has reported, so resources are recovered
// as soon as the task ends. updateState is that of the update being delivered, which lags behind while the framework
// has not acknowledged earlier ones.
type task struct {
	frameworkID    string
	agent          *agent
	info           *mesos.TaskInfo // never modified
	role           string
	resources      mesos.Resources
	holdsResources bool // the task's resources count as used

	state       mesos.TaskState        // the latest reported by the agent
	updateState *mesos.TaskState       // the state in the latest update forwarded to the framework; nil if there was none
	updateUUID  []byte                 // the UUID of the latest update forwarded to the framework
	statuses    []mesos.TaskStatus     // for the state endpoints; see record
	container   *mesos.ContainerStatus // from the latest status that had one
}

func (t *task) id() string { return t.info.TaskID.Value }

// lastUpdateState returns the state that reconciliation reports: that of the latest update forwarded to the framework,
// or the task's own if there was none. So reconciliation does not get ahead of the status updates.
func (t *task) lastUpdateState() mesos.TaskState {
	return *cmp.Or(t.updateState, &t.state)
}

// record sets the task's state, and stores the status for the state endpoints. A status replaces the previous one if
// both have the same state.
func (t *task) record(s *mesos.TaskStatus) {
	t.container = cmp.Or(s.ContainerStatus, t.container)
	if n := len(t.statuses); n > 0 && t.statuses[n-1].GetState() == s.GetState() {
		t.statuses[n-1] = *s
	} else {
		t.statuses = append(t.statuses, *s)
	}
	t.state = s.GetState()
}

// accept handles an ACCEPT. The offers are consumed even if the call is invalid. Each task is validated on its own,
// against what the earlier ones have left. Resources that no task uses become available again, subject to the call's
// filters.
func (m *Mesos) accept(f *framework, call *scheduler.Call_Accept) {
	offers, err := m.validateOffers(f, call.OfferIDs)
	for _, id := range call.OfferIDs {
		if o := m.master.offers[id.Value]; o != nil && o.framework == f {
			m.removeOffer(o)
		}
	}
	if err != nil {
		m.dropTasks(f, call.Operations, err)
		return
	}
	a, role := offers[0].agent, offers[0].role
	var remaining mesos.Resources
	for _, o := range offers {
		remaining.Add(o.resources...)
	}
	for i := range call.Operations {
		op := &call.Operations[i]
		if op.Type != mesos.Offer_Operation_LAUNCH {
			// Mesos drops unsupported operations, and reports that only if they
			// have an id.
			m.log.Warn("operation dropped: not supported here", "operation", op.Type, "framework", f.id)
			continue
		}
		for j := range op.GetLaunch().GetTaskInfos() {
			info := &op.Launch.TaskInfos[j]
			if op.ID != nil {
				m.sendTaskError(f, info, "The `id` field cannot be set on LAUNCH operations")
				continue
			}
			needed, err := m.validateTask(f, a, role, info, remaining)
			if err != nil {
				m.sendTaskError(f, info, err.Error())
				continue
			}
			remaining = remaining.Minus(needed.all()...)
			m.launch(f, a, role, info, needed)
		}
	}
	m.addFilter(f, a, role, remaining, call.Filters)
}

// dropTasks reports the tasks of an ACCEPT with invalid offers as TASK_DROPPED, or as TASK_LOST.
func (m *Mesos) dropTasks(f *framework, operations []mesos.Offer_Operation, err error) {
	for i := range operations {
		for _, info := range operations[i].GetLaunch().GetTaskInfos() {
			m.sendStatus(f, newMasterStatus(info.TaskID.Value, info.AgentID.Value, visibleState(f.info, mesos.TASK_DROPPED),
				mesos.REASON_INVALID_OFFERS, "Task launched with invalid offers: "+err.Error()))
		}
	}
}

// sendTaskError reports an invalid task as TASK_ERROR. The master keeps no record of it.
func (m *Mesos) sendTaskError(f *framework, info *mesos.TaskInfo, message string) {
	m.sendStatus(f, newMasterStatus(info.TaskID.Value, info.AgentID.Value, mesos.TASK_ERROR, mesos.REASON_TASK_INVALID, message))
}

// taskResources is what launching a task takes from an offer.
type taskResources struct {
	task     mesos.Resources
	executor mesos.Resources // empty unless the task starts a new executor
}

// all returns the sum of the task's and the executor's resources.
func (r taskResources) all() (all mesos.Resources) {
	all.Add(r.task...)
	all.Add(r.executor...)
	return all
}

// launch adds a valid task to the master's records, and passes it to the agent.
func (m *Mesos) launch(f *framework, a *agent, role string, info *mesos.TaskInfo, needed taskResources) {
	t := &task{frameworkID: f.id, agent: a, info: info, role: role, resources: needed.task, state: mesos.TASK_STAGING}
	newExecutor := info.Executor != nil && a.knownExecutors[executorKey{f.id, info.Executor.ExecutorID.Value}] == nil
	m.addTask(f, t)
	m.log.Info("launching task", "task", t.id(), "framework", f.id, "agent", a.id)
	a.launch(f, t, newExecutor)
}

// addTask adds a task to its framework, and counts its resources as used unless it has ended.
func (m *Mesos) addTask(f *framework, t *task) {
	f.tasks[t.id()] = t
	if !isTerminal(t.state) {
		t.holdsResources = true
		t.agent.used.Add(t.resources...)
		f.addToShare(t.resources)
	}
}

// recoverResources returns the resources of a task to the allocator. Further calls for the same task do nothing.
func (m *Mesos) recoverResources(f *framework, t *task) {
	if t.holdsResources {
		t.holdsResources = false
		t.agent.used.Subtract(t.resources...)
		f.subtractFromShare(t.resources)
		m.wakeAllocator()
	}
}

// kill forwards a KILL to the task's agent, or keeps it until the agent re-registers. For a task that the master does
// not know, it responds as to a RECONCILE.
func (m *Mesos) kill(f *framework, call *scheduler.Call_Kill) {
	t := f.tasks[call.TaskID.Value]
	if t == nil {
		m.reconcile(f, &scheduler.Call_Reconcile{Tasks: []scheduler.Call_Reconcile_Task{
			{TaskID: call.TaskID, AgentID: call.AgentID}}})
		return
	}
	if call.AgentID != nil && call.AgentID.Value != t.agent.id {
		m.log.Warn("KILL names another agent than the task's", "task", t.id(), "agent", call.AgentID.Value)
		return
	}
	if !t.agent.connected {
		t.agent.pendingKills = append(t.agent.pendingKills, pendingKill{f.id, t.id(), call.KillPolicy})
		return
	}
	t.agent.kill(f.id, t.id(), call.KillPolicy)
}

// acknowledge forwards an ACKNOWLEDGE to the agent. Once the terminal update of a task is acknowledged, the master
// moves the task to the completed ones.
func (m *Mesos) acknowledge(f *framework, call *scheduler.Call_Acknowledge) {
	a := m.agent(call.AgentID.Value)
	if a == nil || !a.connected {
		return // the agent will repeat the update
	}
	if t := f.tasks[call.TaskID.Value]; t != nil && bytes.Equal(t.updateUUID, call.UUID) &&
		t.updateState != nil && isTerminal(*t.updateState) {
		m.completeTask(f, t)
	}
	a.acknowledge(f.id, call.TaskID.Value, call.UUID)
}

// reconcile sends the states of the requested tasks, or of all current ones if
// none are requested. It does not report a task if the agent that may have it
// has not re-registered with this master yet (master.cpp, Master::reconcile).
func (m *Mesos) reconcile(f *framework, call *scheduler.Call_Reconcile) {
	if len(call.Tasks) == 0 {
		for _, t := range f.sortedTasks() {
			m.sendStatus(f, m.latestStatus(t))
		}
		return
	}
	for _, requested := range call.Tasks {
		id, agentID := requested.TaskID.Value, requested.GetAgentID().GetValue()
		if t := f.tasks[id]; t != nil {
			m.sendStatus(f, m.latestStatus(t))
		} else if s := m.unknownTaskStatus(f, id, agentID); s != nil {
			m.sendStatus(f, s)
		}
	}
}

// latestStatus returns the response to the reconciliation of a task that the master knows.
func (m *Mesos) latestStatus(t *task) *mesos.TaskStatus {
	s := m.taskStatus(t, t.lastUpdateState(), mesos.REASON_RECONCILIATION, "Reconciliation: Latest task state")
	s.ContainerStatus = t.container
	return s
}

// unknownTaskStatus returns the response to the reconciliation of a task that the master does not know. It returns nil
// if an agent that may have the task has yet to re-register. agentID may be empty, in which case any agent may have it.
func (m *Mesos) unknownTaskStatus(f *framework, id, agentID string) *mesos.TaskStatus {
	if m.master.recovered[agentID] || (agentID == "" && len(m.master.recovered) > 0) {
		return nil
	}
	a := m.agent(agentID)
	since, unreachable := m.master.unreachable[agentID]
	state, message := mesos.TASK_UNKNOWN, "Reconciliation: Task is unknown"
	switch {
	case a != nil && a.registered:
		state, message = mesos.TASK_GONE, "Reconciliation: Task is unknown to the agent"
	case unreachable:
		state, message = mesos.TASK_UNREACHABLE, "Reconciliation: Task is unreachable"
	case !m.master.gone[agentID].IsZero():
		state, message = mesos.TASK_GONE_BY_OPERATOR, "Reconciliation: Task is gone"
	}
	s := newMasterStatus(id, agentID, visibleState(f.info, state), mesos.REASON_RECONCILIATION, message)
	if unreachable {
		s.UnreachableTime = &mesos.TimeInfo{Nanoseconds: since.UnixNano()}
	}
	return s
}

// completeTask moves a task to its framework's completed list, and recovers its resources.
func (m *Mesos) completeTask(f *framework, t *task) {
	m.recoverResources(f, t)
	delete(f.tasks, t.id())
	f.completed = keepLast(append(f.completed, t), maxCompletedTasks)
}

// sortedTasks returns the framework's current tasks by ID. The caller may remove tasks while it ranges over the result.
func (f *framework) sortedTasks() []*task {
	return slices.SortedFunc(maps.Values(f.tasks), func(x, y *task) int { return strings.Compare(x.id(), y.id()) })
}

// isTerminal reports whether a task in this state has ended. TASK_UNREACHABLE and TASK_UNKNOWN are not terminal.
func isTerminal(s mesos.TaskState) bool {
	switch s {
	case mesos.TASK_FINISHED, mesos.TASK_FAILED, mesos.TASK_KILLED, mesos.TASK_ERROR, mesos.TASK_LOST,
		mesos.TASK_DROPPED, mesos.TASK_GONE, mesos.TASK_GONE_BY_OPERATOR:
		return true
	}
	return false
}

// newMasterStatus returns a status created by the master itself. It has no UUID: it
// is sent once and needs no acknowledgement.
func newMasterStatus(taskID, agentID string, state mesos.TaskState, reason mesos.TaskStatus_Reason, message string) *mesos.TaskStatus {
	s := &mesos.TaskStatus{
		TaskID: mesos.TaskID{Value: taskID}, State: &state, Reason: &reason, Message: &message,
		Source: mesos.SOURCE_MASTER.Enum(), Timestamp: new(unixSeconds(time.Now())),
	}
	if agentID != "" {
		s.AgentID = &mesos.AgentID{Value: agentID}
	}
	return s
}

// taskStatus is like newMasterStatus, for a task that the master knows.
func (m *Mesos) taskStatus(t *task, state mesos.TaskState, reason mesos.TaskStatus_Reason, message string) *mesos.TaskStatus {
	s := newMasterStatus(t.id(), t.agent.id, state, reason, message)
	if t.info.Executor != nil {
		s.ExecutorID = &t.info.Executor.ExecutorID
	}
	return s
}

// sendStatus sends a status to the framework as an UPDATE event.
func (m *Mesos) sendStatus(f *framework, s *mesos.TaskStatus) {
	m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_UPDATE, Update: &scheduler.Event_Update{Status: *s}})
}
