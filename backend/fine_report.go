package backend

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// reporter tells this node's task scheduler what happens to its tasks and executors, and makes
// sure that it hears of the end of each exactly once.
//
// That takes care, because an end can become known in several ways, in any order and repeatedly:
// from a status update, from the response to a reconciliation, or from the log. Only the status
// update carries the task's result, which is not in the log. Mesos resends that update, to the
// next leader if necessary, until it is acknowledged. The rules are:
//
//  1. A task is open while the scheduler believes it to be running: from its launch, from its
//     adoption by a new leader, or from a call of Fine.Running.
//  2. Every end goes through reportEnd, which closes the task and remembers its ID. Nothing more
//     is reported about that task.
//  3. Until then, every status update is reported once before it is acknowledged, whatever the log
//     makes of it. An AsyncScheduler receives it later, so the acknowledgment of a final update
//     waits for the scheduler's receipt.
//  4. A task that has ended in the log, or that the log has forgotten, stays open until its final
//     update arrives or Mesos says that none will. In that case, its end is reported from the log,
//     without a result.
//  5. After a new subscription or a gap in the change feed, the open tasks are compared with the log.
//  6. What was reported is remembered for the life of the Fine, with one exception. An
//     AsyncScheduler may have missed what was sent before this node last lost the leadership, so
//     each new leadership starts afresh. Like another node, it may then repeat an end.
//  7. An executor is reported once when its first task is launched, and once when the log has its
//     end. Until its end has been reported, no other executor is started on its agent.
//
// A reporter belongs to the engine, which uses it on the session's goroutine or between sessions, but
// never concurrently. Only claimed and the receipts that an AsyncScheduler is given may be used
// from other goroutines.
type reporter struct {
	app       *application
	scheduler FineScheduler
	async     AsyncScheduler // scheduler, if it is an AsyncScheduler; else nil

	leadership uint64           // the application.leadershipCount at which the scheduler last adopted the tasks
	open       map[int64]string // the open tasks (rule 1), each with the UUID of the update last reported
	reported   taskSet          // the tasks whose end has been reported (rule 2)
	executors  map[string]bool  // agents on which the scheduler believes an executor to be running
	claimed    inbox[int64]     // the tasks from Fine.Running, not open yet

	mu sync.Mutex // guards unconfirmed
	// unconfirmed has the ends that an AsyncScheduler has not received yet (rule 3). Each function acknowledges the
	// task's final update to Mesos, or does nothing if no update is waiting.
	unconfirmed map[int64]func()
}

func newReporter(app *application, ts FineScheduler, async AsyncScheduler) *reporter {
	r := &reporter{app: app, scheduler: ts, async: async}
	r.reset()
	return r
}

// reset forgets everything that the scheduler has been told.
func (r *reporter) reset() {
	r.open, r.reported, r.executors = make(map[int64]string), make(taskSet), make(map[string]bool)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unconfirmed = make(map[int64]func())
}

// adopt opens the live tasks in a view, and passes the tasks and executors to the scheduler's Adopt. It does so once
// per leadership, however often the engine resubscribes.
func (r *reporter) adopt(v *fsm.View, a *fsm.App) {
	if r.leadership == r.app.leadershipCount() {
		return
	}
	if r.async != nil {
		r.reset()
	}
	r.leadership = r.app.leadershipCount()
	adoption := adoptionOf(v, a)
	for _, t := range adoption.Live {
		r.reopen(t.ID)
	}
	clear(r.executors)
	for _, x := range adoption.Executors {
		r.executors[x.ExecutorID] = true
	}
	r.app.cfg.Logger.Info("adopting tasks", "live", len(adoption.Live), "executors", len(adoption.Executors))
	r.scheduler.Adopt(adoption)
}

// openLaunched opens a task that the scheduler has chosen to launch. From then on, the scheduler is owed a report of
// its end.
func (r *reporter) openLaunched(id int64) { r.open[id] = "" }

// reopen opens a task unless it is open or its end has been reported, and reports whether it did.
func (r *reporter) reopen(id int64) bool {
	if r.isOpen(id) || r.reported.has(id) {
		return false
	}
	r.open[id] = ""
	return true
}

func (r *reporter) isOpen(id int64) bool {
	_, open := r.open[id]
	return open
}

// openClaimed opens the tasks from Fine.Running, and returns those that were not open.
func (r *reporter) openClaimed() []int64 {
	return slices.DeleteFunc(r.claimed.take(), func(id int64) bool { return !r.reopen(id) })
}

// reportStatus passes on a status that is committed but not acknowledged yet (rule 3). It must be called from
// finePolicy.StatusCommitted, because it may defer the acknowledgment.
func (r *reporter) reportStatus(s *framework.Session, id int64, st *mesos.TaskStatus) {
	up := TaskUpdate{
		ID: id, ExecutorID: st.GetAgentID().GetValue(), State: mesosutil.SparkState(st.GetState()), Data: st.Data,
		Message: st.GetMessage(),
	}
	switch {
	case len(st.UUID) == 0: // from the master, such as the response to a reconciliation; it has no result
		if r.isOpen(id) && framework.IsConclusive(st.GetState(), nil) {
			r.reportFromLog(id)
		}
	case up.State.Finished():
		// The state decides how a task has ended, except that a result is still good after its task was given up as
		// lost.
		if e, found := r.lookup(id); found && (up.State != mesosutil.TaskFinished || e.State == fsm.ExecutorKilled) {
			up.State = taskState(e.State)
		}
		r.reportEnd(id, up)
		// Until an AsyncScheduler has received the end, Mesos must keep the update, which has the only copy of the
		// result. That also holds if the update is a repetition, and the end was sent earlier.
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.unconfirmed[id] != nil {
			r.unconfirmed[id] = s.AcknowledgeLater(st)
		}
	case !r.reported.has(id) && r.open[id] != string(st.UUID): // an intermediate update that is not a repetition
		if r.reopen(id) { // the task had ended in the state before this leadership
			s.ReconcileUntilConclusive(st.TaskID.Value, up.ExecutorID)
		}
		r.open[id] = string(st.UUID)
		r.send(up, func() {})
	}
}

// check compares an open task with the state (rule 4). If the task is not live there, check reports its end at once if
// Mesos cannot have the task. Otherwise it reconciles the task, so that either its final update arrives or Mesos says
// that none will.
func (r *reporter) check(s *framework.Session, id int64) {
	if !r.isOpen(id) {
		return
	}
	e, found := r.lookup(id)
	switch a, known := r.app.current(); {
	// Nothing is due while the task is live.
	case found && !e.State.Terminal():
	case !known || a.Framework.State == fsm.FrameworkRemoved || uint64(id) >= a.NextNumber: // Mesos cannot have the task
		r.reportFromLog(id)
	case found:
		s.ReconcileUntilConclusive(e.TaskID(), e.AgentID)
	default:
		s.ReconcileUntilConclusive(strconv.FormatInt(id, 10), "")
	}
}

// checkAll checks every open task (rule 5). That finds those that ended before this session, and those whose launch was
// never committed.
func (r *reporter) checkAll(s *framework.Session) {
	for id := range r.open {
		r.check(s, id)
	}
}

// onFrameworkRemoved reports the end of all open tasks, because Mesos no longer has the framework, and the loss of all
// executors unless the application was stopped. The engine calls it after the session has ended, and before it commits
// the removal. A new leader may learn of the removal instead of subscribing, so the scheduler may have to adopt the
// tasks first.
func (r *reporter) onFrameworkRemoved() {
	v := r.app.cfg.State.View()
	a, found := v.App(r.app.cfg.AppID)
	if !found || a.Framework.State == fsm.FrameworkNew {
		return
	}
	r.adopt(v, a)
	r.openClaimed()
	reason := "framework " + a.Framework.ID + " was removed from Mesos"
	for _, id := range slices.Sorted(maps.Keys(r.open)) {
		switch e, found := r.lookup(id); {
		case !found || e.State.Terminal():
			r.reportFromLog(id)
		case e.State == fsm.ExecutorDraining:
			r.reportEnd(id, TaskUpdate{ExecutorID: e.AgentID, State: mesosutil.TaskKilled, Message: reason})
		default:
			r.reportEnd(id, TaskUpdate{ExecutorID: e.AgentID, State: mesosutil.TaskLost, Message: reason})
		}
	}
	if !a.Stopped {
		for agent := range r.executors {
			r.scheduler.ExecutorLost(agent, reason)
		}
	}
	clear(r.executors)
}

// lookup returns a task from this node's state. The state drops the oldest of the tasks that have ended.
func (r *reporter) lookup(id int64) (*fsm.Executor, bool) {
	return r.app.cfg.State.Executor(r.app.cfg.AppID, strconv.FormatInt(id, 10))
}

// reportEnd closes a task, and tells the scheduler of its end unless it has been told before. Every end passes through
// here, which is what makes the report unique (rule 2).
func (r *reporter) reportEnd(id int64, up TaskUpdate) {
	delete(r.open, id)
	if !r.reported.add(id) {
		return
	}
	up.ID = id
	received := func() {}
	if r.async != nil {
		received = r.expectReceipt(id)
	}
	r.send(up, received)
}

// reportFromLog reports the end of a task as the log has it, without a result.
func (r *reporter) reportFromLog(id int64) {
	up := TaskUpdate{State: mesosutil.TaskLost, Message: "it was not launched, or nobody knows how it ended"}
	if e, found := r.lookup(id); found {
		up = TaskUpdate{ExecutorID: e.AgentID, State: taskState(e.State), Message: cmp.Or(e.Reason, e.Last.GetMessage())}
	}
	r.reportEnd(id, up)
}

// send passes an update to the scheduler. Only an AsyncScheduler calls received.
func (r *reporter) send(up TaskUpdate, received func()) {
	if r.async != nil {
		r.async.StatusUpdateAsync(up, received)
		return
	}
	r.scheduler.StatusUpdate(up)
}

// expectReceipt records that the end of a task is unconfirmed, and returns the function that the scheduler calls once
// it has received that end. The function may be called from any goroutine, and releases the acknowledgment that
// reportStatus has deferred.
func (r *reporter) expectReceipt(id int64) (received func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// Capture the map, which reset replaces, so that a late receipt does not count for the next leadership.
	unconfirmed := r.unconfirmed
	unconfirmed[id] = func() {}
	return func() {
		r.mu.Lock()
		acknowledge := unconfirmed[id]
		delete(unconfirmed, id)
		r.mu.Unlock()
		if acknowledge != nil {
			acknowledge()
		}
	}
}

// reportExecutorAdded tells the scheduler of the executor on an agent, unless it knows of one there.
func (r *reporter) reportExecutorAdded(agent, host string, cores int) {
	if !r.executors[agent] {
		r.executors[agent] = true
		r.scheduler.ExecutorAdded(agent, host, cores)
	}
}

// reportExecutorLost tells the scheduler if the executor that it knows on an agent has ended, and
// reports whether it did.
func (r *reporter) reportExecutorLost(agent, reason string) bool {
	if a, found := r.app.current(); !found || !r.isLossUnreported(a, agent) {
		return false
	}
	delete(r.executors, agent)
	r.scheduler.ExecutorLost(agent, reason)
	return true
}

// isLossUnreported reports whether the executor on an agent has ended in the state, but the scheduler has not been told
// yet. Until it has, the agent gets no new executor (rule 7).
func (r *reporter) isLossUnreported(a *fsm.App, agent string) bool {
	return r.executors[agent] && a.OnAgent(agent) == nil
}

// taskSet is a set of task IDs. They are mostly consecutive, so it is a sparse bitmap: the key is an ID divided by 64,
// and the value has one bit for each remainder.
type taskSet map[int64]uint64

func (s taskSet) has(id int64) bool { return s[id>>6]&(1<<(id&63)) != 0 }

// add adds an ID, and reports whether it was new.
func (s taskSet) add(id int64) bool {
	if s.has(id) {
		return false
	}
	s[id>>6] |= 1 << (id & 63)
	return true
}
