package localmesos

import (
	"bytes"
	"slices"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"
)

// task is the master's state of one task. The task itself is a [run] on its
// agent.
type task struct {
	frameworkID string
	agent       *agent
	info        *mesos.TaskInfo // never changed
	role        string
	resources   mesos.Resources
	holds       bool // its resources count as used

	state     mesos.TaskState // the latest reported by the agent
	sentState *mesos.TaskState
	sentUUID  []byte // UUID of the update that awaits the framework's acknowledgment
	statuses  []mesos.TaskStatus
	container *mesos.ContainerStatus
}

func (t *task) id() string { return t.info.TaskID.Value }

// seenState returns the state that the framework knows.
func (t *task) seenState() mesos.TaskState {
	if t.sentState != nil {
		return *t.sentState
	}
	return t.state
}

// record stores a status for the state endpoints: the latest one for each
// state.
func (t *task) record(s *mesos.TaskStatus) {
	if c := s.ContainerStatus; c != nil {
		t.container = c
	}
	if n := len(t.statuses); n > 0 && t.statuses[n-1].GetState() == s.GetState() {
		t.statuses[n-1] = *s
	} else {
		t.statuses = append(t.statuses, *s)
	}
	t.state = s.GetState()
}

// accept handles an ACCEPT for one agent's offers, which are always consumed. Resources that no task uses become
// available again, subject to the call's filters.
func (m *Mesos) accept(f *framework, call *scheduler.Call_Accept) {
	offers, err := m.validateOffers(f, call.OfferIDs)
	for _, id := range call.OfferIDs {
		if o := m.master.offers[id.Value]; o != nil && o.framework == f {
			m.removeOffer(o)
		}
	}
	if err != nil {
		m.refuseTasks(f, call.Operations, err)
		return
	}
	a, role := offers[0].agent, offers[0].role
	var left mesos.Resources
	for _, o := range offers {
		left.Add(o.resources...)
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
				m.taskError(f, info, "The `id` field cannot be set on LAUNCH operations")
				continue
			}
			wanted, err := m.validateTask(f, a, role, info, left)
			if err != nil {
				m.taskError(f, info, err.Error())
				continue
			}
			left = left.Minus(wanted.all()...)
			m.launch(f, a, role, info, wanted)
		}
	}
	m.refuse(f, a, role, left, call.Filters)
}

func (m *Mesos) refuseTasks(f *framework, operations []mesos.Offer_Operation, err error) {
	state := mesos.TASK_LOST
	if f.partitionAware() {
		state = mesos.TASK_DROPPED
	}
	for i := range operations {
		for _, info := range operations[i].GetLaunch().GetTaskInfos() {
			m.sendStatus(f, newStatus(info.TaskID.Value, info.AgentID.Value, state,
				mesos.REASON_INVALID_OFFERS, "Task launched with invalid offers: "+err.Error()))
		}
	}
}

func (m *Mesos) taskError(f *framework, info *mesos.TaskInfo, message string) {
	m.sendStatus(f, newStatus(info.TaskID.Value, info.AgentID.Value, mesos.TASK_ERROR, mesos.REASON_TASK_INVALID, message))
}

// demand is what a task takes from an offer.
type demand struct {
	task     mesos.Resources
	executor mesos.Resources // empty if it is already running
}

func (d demand) all() (all mesos.Resources) {
	all.Add(d.task...)
	all.Add(d.executor...)
	return all
}

// launch registers a valid task, and its executor if that is new, with the
// master and passes it to the agent.
func (m *Mesos) launch(f *framework, a *agent, role string, info *mesos.TaskInfo, d demand) {
	t := &task{frameworkID: f.id, agent: a, info: info, role: role, resources: d.task, state: mesos.TASK_STAGING}
	newExecutor := info.Executor != nil && a.known[executorKey{f.id, info.Executor.ExecutorID.Value}] == nil
	m.addTask(f, t)
	m.log.Info("launching task", "task", t.id(), "framework", f.id, "agent", a.id)
	a.launch(f, t, newExecutor)
}

// addTask counts the task's resources as used, unless it has ended.
func (m *Mesos) addTask(f *framework, t *task) {
	f.tasks[t.id()] = t
	if !terminal(t.state) {
		t.holds = true
		t.agent.used.Add(t.resources...)
		f.account(t.resources, 1)
	}
}

// freeTask releases the resources of a task, once.
func (m *Mesos) freeTask(f *framework, t *task) {
	if t.holds {
		t.holds = false
		t.agent.used.Subtract(t.resources...)
		f.account(t.resources, -1)
		m.wakeAllocator()
	}
}

// kill forwards a KILL to the agent. For a task that the master does not know,
// it responds with reconciliation.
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

// acknowledge forwards an ACKNOWLEDGE to the agent. Once a terminal update is acknowledged, the master forgets the
// task.
func (m *Mesos) acknowledge(f *framework, call *scheduler.Call_Acknowledge) {
	a := m.agent(call.AgentID.Value)
	if a == nil || !a.connected {
		return // the agent will repeat the update
	}
	if t := f.tasks[call.TaskID.Value]; t != nil && bytes.Equal(t.sentUUID, call.UUID) &&
		t.sentState != nil && terminal(*t.sentState) {
		m.complete(f, t)
	}
	a.acknowledged(f.id, call.TaskID.Value, call.UUID)
}

// reconcile sends the states of the requested tasks, or of all current ones if
// none are requested. It does not report a task if the agent that may have it
// has not re-registered with this master yet (master.cpp, Master::reconcile).
func (m *Mesos) reconcile(f *framework, call *scheduler.Call_Reconcile) {
	if len(call.Tasks) == 0 {
		for _, t := range m.sortedTasks(f) {
			m.sendStatus(f, m.latestStatus(t))
		}
		return
	}
	for _, want := range call.Tasks {
		id, agentID := want.TaskID.Value, want.GetAgentID().GetValue()
		if t := f.tasks[id]; t != nil {
			m.sendStatus(f, m.latestStatus(t))
		} else if s := m.unknownTask(f, id, agentID); s != nil {
			m.sendStatus(f, s)
		}
	}
}

func (m *Mesos) latestStatus(t *task) *mesos.TaskStatus {
	s := m.masterStatus(t, t.seenState(), mesos.REASON_RECONCILIATION, "Reconciliation: Latest task state")
	s.ContainerStatus = t.container
	return s
}

// unknownTask returns the status of a task that the master does not have, or
// nil while it is undetermined.
func (m *Mesos) unknownTask(f *framework, id, agentID string) *mesos.TaskStatus {
	if m.master.recovered[agentID] || agentID == "" && len(m.master.recovered) > 0 {
		return nil
	}
	a := m.agent(agentID)
	since, lost := m.master.lost[agentID]
	state, message := mesos.TASK_UNKNOWN, "Reconciliation: Task is unknown"
	switch {
	case a != nil && a.registered:
		state, message = mesos.TASK_GONE, "Reconciliation: Task is unknown to the agent"
	case lost:
		state, message = mesos.TASK_UNREACHABLE, "Reconciliation: Task is unreachable"
	case !m.master.gone[agentID].IsZero():
		state, message = mesos.TASK_GONE_BY_OPERATOR, "Reconciliation: Task is gone"
	}
	if !f.partitionAware() {
		state = mesos.TASK_LOST
	}
	s := newStatus(id, agentID, state, mesos.REASON_RECONCILIATION, message)
	if lost {
		s.UnreachableTime = &mesos.TimeInfo{Nanoseconds: since.UnixNano()}
	}
	return s
}

// complete moves a task to its framework's completed list.
func (m *Mesos) complete(f *framework, t *task) {
	m.freeTask(f, t)
	delete(f.tasks, t.id())
	f.completed = append(f.completed, t)
	if n := len(f.completed); n > maxCompleted {
		f.completed = slices.Delete(f.completed, 0, n-maxCompleted)
	}
}

func (m *Mesos) sortedTasks(f *framework) []*task {
	all := make([]*task, 0, len(f.tasks))
	for _, t := range f.tasks {
		all = append(all, t)
	}
	slices.SortFunc(all, func(x, y *task) int { return strings.Compare(x.id(), y.id()) })
	return all
}

func terminal(s mesos.TaskState) bool {
	switch s {
	case mesos.TASK_FINISHED, mesos.TASK_FAILED, mesos.TASK_KILLED, mesos.TASK_ERROR, mesos.TASK_LOST,
		mesos.TASK_DROPPED, mesos.TASK_GONE, mesos.TASK_GONE_BY_OPERATOR:
		return true
	}
	return false
}

// newStatus returns a status created by the master itself. It has no UUID: it
// is sent once and needs no acknowledgement.
func newStatus(taskID, agentID string, state mesos.TaskState, reason mesos.TaskStatus_Reason, message string) *mesos.TaskStatus {
	s := &mesos.TaskStatus{
		TaskID: mesos.TaskID{Value: taskID}, State: &state, Reason: &reason, Message: &message,
		Source: mesos.SOURCE_MASTER.Enum(), Timestamp: timestamp(time.Now()),
	}
	if agentID != "" {
		s.AgentID = &mesos.AgentID{Value: agentID}
	}
	return s
}

// masterStatus is newStatus for a task that the master knows.
func (m *Mesos) masterStatus(t *task, state mesos.TaskState, reason mesos.TaskStatus_Reason, message string) *mesos.TaskStatus {
	s := newStatus(t.id(), t.agent.id, state, reason, message)
	if t.info.Executor != nil {
		s.ExecutorID = &t.info.Executor.ExecutorID
	}
	return s
}

func (m *Mesos) sendStatus(f *framework, s *mesos.TaskStatus) {
	m.sendEvent(f, &scheduler.Event{Type: scheduler.Event_UPDATE, Update: &scheduler.Event_Update{Status: *s}})
}

func timestamp(t time.Time) *float64 {
	s := float64(t.UnixNano()) / 1e9
	return &s
}
