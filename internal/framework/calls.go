package framework

import (
	"context"
	"errors"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

const (
	// tasksPerReconcile is the maximum number of tasks in one RECONCILE call.
	tasksPerReconcile = 500
	// unknownTries limits how many times KILL is sent for a task that is not in the state, because there is no
	// reliable way to learn that such a task has ended.
	unknownTries = 8
	// firstTask and lastTask are sentinel IDs of tasks that do not exist. A new Mesos master does not answer for
	// an unknown task until every agent has re-registered or been marked unreachable, so an answer for firstTask
	// means that Mesos knows every task. Until then, a returning agent may bring a task that must not run, and Mesos
	// does not announce it. So an implicit reconciliation follows each question about firstTask. After a restore, one more
	// follows its answer, and then lastTask, whose answer marks the end of the list.
	firstTask = "ha-dispatcher-first-task"
	lastTask  = "ha-dispatcher-last-task"
)

// pendingCalls tracks the outstanding per-task calls: KILL for tasks that must stop, until they do, and RECONCILE
// for tasks with no recent status, until one arrives. A call can be lost, and a task's agent may not have
// re-registered with the master yet, so each call is retried with backoff.
type pendingCalls struct {
	session  *Session
	due      *dueQueue[pendingCall]
	awaited  *dueQueue[pendingCall] // see Session.Await
	round    time.Time              // when all tasks are next reconciled
	implicit bool                   // an implicit reconciliation is due, to find tasks that we do not know
	complete bool                   // Mesos knows every task
	reported bool                   // Mesos has reported every running task during this session
}

type pendingCall struct {
	agentID string
	kill    bool
	unknown bool          // the state does not know the task, or considers it ended
	wait    time.Duration // delay before the next retry
	tries   int
}

func newPendingCalls(s *Session) pendingCalls {
	return pendingCalls{session: s, due: newDueQueue[pendingCall](), awaited: newDueQueue[pendingCall]()}
}

// begin starts a reconciliation of all tasks for a new subscription.
func (p *pendingCalls) begin() {
	now := p.session.engine.cfg.Clock()
	p.due.moveAll(now, func(e *pendingCall) { e.wait = p.first(e.kill) })
	p.startRound(now)
	p.complete = false
	p.put(Task{ID: firstTask, State: TaskLive}, now)
}

// onSentinelStatus handles the status of a sentinel task, and reports whether task is a sentinel.
func (p *pendingCalls) onSentinelStatus(task string) bool {
	switch task {
	case firstTask:
		p.due.drop(firstTask)
		p.complete = true
		p.implicit = p.implicit || p.awaitsList()
	case lastTask:
		p.reported = true
	default:
		return false
	}
	return true
}

// awaitsList reports whether the state is from a backup, and Mesos has yet to report all its tasks.
func (p *pendingCalls) awaitsList() bool {
	return !p.reported && p.session.engine.cfg.Record.Framework().Restored
}

// startRound starts a round of reconciliation.
func (p *pendingCalls) startRound(now time.Time) {
	p.implicit, p.round = true, now.Add(p.session.engine.cfg.ReconcileEvery)
	p.session.engine.cfg.Record.VisitLiveTasks(func(t Task) bool {
		if e := p.due.get(t.ID); e == nil || !e.value.kill {
			p.put(t, now)
		}
		return true
	})
}

// rescan schedules calls after changes were missed. Any live task may have been launched by a missed change.
func (p *pendingCalls) rescan() {
	p.session.engine.cfg.Record.VisitLiveTasks(func(t Task) bool {
		t.JustLaunched = true
		p.follow(t)
		return true
	})
}

func (p *pendingCalls) put(t Task, due time.Time) {
	kill := t.State == TaskKilling
	p.due.put(t.ID, due, pendingCall{agentID: t.AgentID, kill: kill, wait: p.first(kill)})
}

// first returns the delay before a call's first retry.
func (p *pendingCalls) first(kill bool) time.Duration {
	if kill {
		return p.session.engine.cfg.KillAgain
	}
	return p.session.engine.cfg.ReconcileAgain
}

// follow schedules the calls that a change to a task requires.
func (p *pendingCalls) follow(t Task) {
	cfg := &p.session.engine.cfg
	e := p.due.get(t.ID)
	switch {
	case t.State == TaskEnded:
		if e != nil && !e.value.unknown {
			p.due.drop(t.ID)
		}
	case t.State == TaskKilling:
		if e == nil || !e.value.kill {
			p.put(t, cfg.Clock())
		}
	case t.JustLaunched && e == nil:
		// Its ACCEPT may get lost in the master, or may never be sent.
		p.put(t, cfg.Clock().Add(cfg.LaunchQuiet))
	}
}

// onStatus handles a status update for a task: it cancels the pending call, unless that is a kill of a known task.
func (p *pendingCalls) onStatus(task string) {
	if e := p.due.get(task); e != nil && (!e.value.kill || e.value.unknown) {
		p.due.drop(task)
	}
}

// killUnknown schedules the kill of a task that must not run.
func (p *pendingCalls) killUnknown(task, agentID string) {
	if e := p.due.get(task); e == nil || !e.value.kill {
		p.due.put(task, time.Time{}, pendingCall{agentID: agentID, kill: true, unknown: true, wait: p.first(true)})
	}
}

// run sends the calls that are due, and reschedules each one until it is removed from the queue.
func (p *pendingCalls) run(ctx context.Context) error {
	cfg := &p.session.engine.cfg
	now := cfg.Clock()
	if !now.Before(p.round) {
		p.startRound(now)
	}
	var kills, questions []scheduler.Task
	for _, d := range p.due.take(now) {
		e, task := d.value, scheduler.Task{TaskID: d.task, AgentID: d.value.agentID}
		switch t := cfg.Record.Task(d.task); {
		case e.unknown && e.tries == unknownTries, !e.unknown && t.State == TaskEnded && d.task != firstTask:
			continue
		case d.task == firstTask:
			p.implicit = true
		case e.kill:
			kills = append(kills, task)
		default:
			questions = append(questions, task)
		}
		again := now.Add(e.wait)
		e.tries++
		e.wait = min(2*e.wait, p.maxBackoff(e.kill))
		p.due.put(d.task, again, e)
	}
	if err := p.sendKills(ctx, kills); err != nil {
		return err
	}
	p.sendReconcile(ctx, append(questions, p.dueAwaited(now)...))
	p.session.WakeIn(p.round.Sub(now))
	if due, some := p.due.first(); some {
		p.session.WakeIn(due.Sub(now))
	}
	return nil
}

// maxBackoff returns the maximum delay between retries.
func (p *pendingCalls) maxBackoff(kill bool) time.Duration {
	if kill {
		return 32 * p.session.engine.cfg.KillAgain
	}
	return 64 * p.session.engine.cfg.ReconcileAgain
}

func (p *pendingCalls) sendKills(ctx context.Context, tasks []scheduler.Task) error {
	if len(tasks) == 0 {
		return nil
	}
	cfg := &p.session.engine.cfg
	if err := p.session.engine.failpoint(ctx, FailKillCommitted); err != nil {
		return err
	}
	for _, t := range tasks {
		cfg.Metrics.kills.Inc()
		if err := p.session.mesos.Kill(ctx, t.TaskID, t.AgentID, cfg.KillGrace); err != nil {
			p.session.log.Debug("kill was not sent; retrying", "task", t.TaskID, "error", err)
			if !errors.Is(err, mesosutil.ErrCallRejected) {
				return ctx.Err() // Mesos is unreachable; all calls become due again
			}
		}
	}
	return nil
}

func (p *pendingCalls) sendReconcile(ctx context.Context, tasks []scheduler.Task) {
	m, cfg := p.session.mesos, &p.session.engine.cfg
	cfg.Metrics.asked.Add(float64(len(tasks)))
	for len(tasks) > 0 {
		n := min(len(tasks), tasksPerReconcile)
		if err := m.Reconcile(ctx, tasks[:n]); err != nil {
			p.session.log.Debug("reconcile was not sent; retrying", "error", err)
			break // all of them become due again
		}
		tasks = tasks[n:]
	}
	if !p.implicit {
		return
	}
	var err error
	if !p.complete {
		err = m.Reconcile(ctx, []scheduler.Task{{TaskID: firstTask}})
	}
	if err == nil {
		err = m.Reconcile(ctx, nil)
	}
	if err == nil && p.complete && p.awaitsList() {
		err = m.Reconcile(ctx, []scheduler.Task{{TaskID: lastTask}})
	}
	if p.implicit = err != nil; p.implicit {
		p.session.WakeIn(cfg.ReconcileAgain)
	}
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
