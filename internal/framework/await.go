package framework

import (
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// IsConclusive reports whether a status with this state and UUID is the last that is worth waiting for: either the
// task's final update, or the master's word that it doesn't have the task or cannot reach it.
//
// A status without a UUID comes from the master and never has data. The master keeps a task until its final update
// is acknowledged. So while it answers a reconciliation with a state in which executors end their tasks, the agent
// is still going to resend that update.
func IsConclusive(state mesos.TaskState, uuid []byte) bool {
	if state == mesos.TASK_FINISHED || state == mesos.TASK_FAILED || state == mesos.TASK_KILLED {
		return len(uuid) > 0
	}
	return !fsm.TaskState(state).Alive()
}

// ReconcileUntilConclusive reconciles a task, with backoff, until this session records a Conclusive status of it. It does so even if
// the task has ended in the log. agentID may be empty.
func (s *Session) ReconcileUntilConclusive(task, agentID string) {
	if p := &s.calls; p.awaited.get(task) == nil {
		p.awaited.put(task, time.Time{}, pendingCall{agentID: agentID, wait: p.first(false)})
	}
}

// dueAwaited returns the awaited tasks that are due for reconciliation, and reschedules them.
func (p *pendingCalls) dueAwaited(now time.Time) (tasks []scheduler.Task) {
	for _, d := range p.awaited.take(now) {
		e := d.value
		tasks = append(tasks, scheduler.Task{TaskID: d.task, AgentID: e.agentID})
		p.awaited.put(d.task, now.Add(e.wait), pendingCall{agentID: e.agentID, wait: min(2*e.wait, p.maxBackoff(false))})
	}
	if due, some := p.awaited.first(); some {
		p.session.WakeIn(due.Sub(now))
	}
	return tasks
}
