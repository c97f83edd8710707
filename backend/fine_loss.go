package backend

import (
	"context"
	"fmt"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// loss is an executor that is gone or must be shut down. Its agent gets no tasks until the loss is
// committed. That waits for the terminal status of each task, because one that finished earlier has a
// result to deliver.
type loss struct {
	first  uint64 // of the executor meant
	reason string
	due    time.Time // then the tasks that are left count as lost, but see awaitTasks
	// planned means that it stays for LossWait after its last task, so that the driver can fetch the result.
	planned bool
}

// unresponsiveAgents are those whose executor does not respond to the scheduler. Safe for concurrent use.
type unresponsiveAgents struct {
	mu  sync.Mutex
	ids []string
}

func (s *unresponsiveAgents) add(ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ids = append(s.ids, ids...)
}

func (s *unresponsiveAgents) take() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := s.ids
	s.ids = nil
	return ids
}

// shutdownWait is how long to wait for the tasks of an unresponsive executor. Mesos gives it 5 s to
// exit.
const shutdownWait = 20 * time.Second

// endUnresponsive ends the executors that do not respond to the scheduler.
func (f *finePolicy) endUnresponsive(ctx context.Context, a *fsm.App) {
	for _, agent := range f.fine.unresponsive.take() {
		if a.OnAgent(agent) != nil && f.shutDown(ctx, agent) {
			f.lose(agent, "it did not respond to the driver", shutdownWait)
		}
	}
}

// shutDown asks Mesos to end the executor on an agent, and reports whether the call has arrived.
func (f *finePolicy) shutDown(ctx context.Context, agentID string) bool {
	err := f.session.Shutdown(ctx, agentID, agentID)
	if err != nil {
		f.fine.cfg.Logger.Warn("cannot shut down an executor; will retry", "agent", agentID, "error", err)
	}
	return err == nil
}

// shutDownOrphans asks Mesos to end the executors whose end is committed, because they may still run. Call it before
// offers are used, or it could hit their successors. One that outlives this leader is ended at the next offer of its agent.
func (f *finePolicy) shutDownOrphans(ctx context.Context) {
	for _, agent := range f.orphans {
		f.shutDown(ctx, agent)
	}
	f.orphans = nil
}

// lose gives up the executor on an agent once its tasks have ended, or after wait.
func (f *finePolicy) lose(agentID, reason string, wait time.Duration) {
	a, found := f.fine.app()
	if !found {
		return
	}
	x, due := a.OnAgent(agentID), f.fine.cfg.Clock().Add(wait)
	if x == nil {
		return
	}
	if l := f.losses[agentID]; l == nil {
		f.losses[agentID] = &loss{first: x.First, reason: reason, due: due}
	} else if due.Before(l.due) {
		l.due = due
	}
	f.session.WakeIn(wait)
}

// Drain ends the executors on these agents after their tasks.
func (f *finePolicy) Drain(_ context.Context, agents map[string]time.Time) (bool, error) {
	for agent := range agents {
		f.lose(agent, "its agent goes down for maintenance", mesosutil.MaintenanceNotice)
		if l := f.losses[agent]; l != nil {
			l.planned = true
		}
	}
	return true, nil
}

// HandleFailure handles the loss of an executor, or of an agent with everything that runs on it.
func (f *finePolicy) HandleFailure(e scheduler.EventFailure) {
	reason := "agent lost"
	if e.ExecutorID != "" {
		if e.ExecutorID != e.AgentID {
			return // none of ours
		}
		f.fine.cfg.Logger.Info("Mesos executor lost: " + e.ExecutorID)
		if reason = "executor lost"; e.Status != nil && *e.Status >= 0 {
			reason = executorEnd(*e.Status)
		}
	} else {
		f.fine.forget(e.AgentID)
	}
	f.lose(e.AgentID, reason, f.fine.cfg.LossWait)
}

// executorEnd describes the status of waitpid(2), which Mesos passes on.
func executorEnd(status int) string {
	if signal := status & 0x7f; signal != 0 {
		return fmt.Sprintf("executor terminated with signal %d", signal)
	}
	return fmt.Sprintf("executor exited with status %d", status>>8)
}

// noteLoss records what a task's status implies about its executor. Spark forgets the executor
// whenever a task fails, even though it is still alive.
func (f *finePolicy) noteLoss(st *mesos.TaskStatus, code fsm.Code) {
	if st.Reason == nil || code != fsm.CodeOK {
		return
	}
	reason := st.GetMessage()
	switch {
	case *st.Reason == mesos.REASON_AGENT_DRAINING:
		// The agent only kills tasks. While an executor is left, it drops those of all frameworks, even after it was reactivated.
		reason = "its agent is drained"
	case *st.Reason == mesos.REASON_TASK_INVALID:
		// Unless the executor in the log has tasks, it is gone or has been replaced.
		if f.liveOn(st.GetAgentID().GetValue(), func(e *fsm.Executor) bool { return e.StartedMs != 0 }) {
			return
		}
	case !taskfault.Of(framework.StatusOf(st), true).ExecutorEnded:
		return
	}
	// A late status does not apply to an executor that was started since.
	e, found := f.fine.cfg.State.Executor(f.fine.cfg.AppID, st.TaskID.Value)
	if a, known := f.fine.app(); found && known {
		// Such a status also has CodeStale, because Apply ends the tasks of an executor together with it.
		if x := a.OnAgent(e.AgentID); x != nil && x.First == e.First {
			f.lose(e.AgentID, reason, f.fine.cfg.LossWait)
		}
	}
}

// liveOn reports whether an agent has a live task that counts.
func (f *finePolicy) liveOn(agentID string, counts func(*fsm.Executor) bool) (some bool) {
	f.fine.cfg.State.View().Live(f.fine.cfg.AppID, func(e *fsm.Executor) bool {
		some = e.AgentID == agentID && counts(e)
		return !some
	})
	return some
}

func every(*fsm.Executor) bool { return true }

// awaitTasks has Mesos end the tasks on an agent. If results go into the log, a task must not be given up there: the agent
// may hold its result behind an earlier update, which no reconciliation reveals.
func (f *finePolicy) awaitTasks(ctx context.Context, agentID string) {
	f.shutDown(ctx, agentID)
	f.fine.cfg.State.View().Live(f.fine.cfg.AppID, func(e *fsm.Executor) bool {
		if e.AgentID == agentID {
			f.session.ReconcileUntilConclusive(e.TaskID(), agentID)
		}
		return true
	})
}

// commitLosses commits the end of each lost executor once all its tasks have ended, or the wait has
// expired.
func (f *finePolicy) commitLosses(ctx context.Context, now time.Time) error {
	a, found := f.fine.app()
	if !found {
		return nil
	}
	f.endUnresponsive(ctx, a)
	for agent, l := range f.losses {
		// Apply also ignores the end of an executor that is gone or has been replaced.
		if x := a.OnAgent(agent); x == nil || x.First != l.first {
			delete(f.losses, agent)
			continue
		}
		busy := f.liveOn(agent, every)
		if l.planned && !busy {
			f.lose(agent, l.reason, f.fine.cfg.LossWait)
		}
		if busy && f.fine.maxResult > 0 && !now.Before(l.due) {
			f.awaitTasks(ctx, agent)
			l.due = now.Add(shutdownWait)
		}
		if now.Before(l.due) && (busy || l.planned) {
			f.session.WakeIn(l.due.Sub(now))
			continue
		}
		r, err := f.session.Writer().Write(ctx, fsm.NumberEndAgentExecutor, &fsmpb.EndAgentExecutor{
			AppId: a.ID, AgentId: agent, First: l.first, Reason: fsm.Clip(l.reason, messageLimit),
		})
		if err == nil {
			err = fsm.ResultError(r)
		}
		if err != nil {
			// The next session does not know of this loss. checkExecutors finds it again when the agent is offered.
			return fmt.Errorf("commit the end of the executor on %s: %w", agent, err)
		}
		delete(f.losses, agent)
		f.session.Revive()
	}
	return nil
}
