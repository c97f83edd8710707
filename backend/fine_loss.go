package backend

import (
	"context"
	"fmt"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// This file ends the Mesos executor of an agent, because it has died, does not respond, is outdated, or must make way
// for maintenance. That takes three steps, all on the session's goroutine:
//
//  1. markLost records the loss in memory. From then on, the agent gets no tasks.
//  2. commitLosses commits the executor's end once its tasks have ended or a deadline has passed. The state machine
//     then ends the tasks that are left.
//  3. finePolicy.Changed sees that commit and tells the scheduler, and shutDownOrphans asks Mesos to stop the executor
//     in case it still runs.
//
// The scheduler thus hears of a loss only after its commit. If the leader dies between the steps, checkExecutors finds
// that the state and Mesos disagree when the agent is next offered.

// executorLoss is an executor that is gone or must be shut down, and whose end is not committed yet. The commit waits
// for the final status of each task, because a task that finished before the loss still has a result to deliver.
type executorLoss struct {
	firstTask uint64 // fsm.AgentExecutor.First, which tells the executor from its successors
	reason    string
	deadline  time.Time // when the remaining tasks count as lost, but see awaitTasks
	// planned means that the executor still works. It stays for Config.LossWait after its last task, so that the driver
	// can fetch that task's result.
	planned bool
}

// inbox passes IDs from any goroutine to the engine's.
type inbox[ID any] struct {
	mu  sync.Mutex
	ids []ID
}

// add queues IDs for the next call to take.
func (s *inbox[ID]) add(ids []ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ids = append(s.ids, ids...)
}

// take returns the IDs that have been added since the last call.
func (s *inbox[ID]) take() []ID {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := s.ids
	s.ids = nil
	return ids
}

// executorShutdownTimeout is how long to wait for the tasks of an unresponsive executor. Mesos gives it 5 s to
// exit.
const executorShutdownTimeout = 20 * time.Second

// endUnresponsive shuts down the executors that Fine.ShutDown has named. It marks one as lost only if Mesos has
// received the call. Otherwise, the scheduler must repeat its request.
func (f *finePolicy) endUnresponsive(ctx context.Context, a *fsm.App) {
	for _, agent := range f.fine.unresponsive.take() {
		if a.OnAgent(agent) != nil && f.shutDown(ctx, agent) {
			f.markLost(agent, "it did not respond to the driver", executorShutdownTimeout)
		}
	}
}

// shutDown asks Mesos to end the executor on an agent, and reports whether Mesos has received the call. The executor's
// ID is that of its agent.
func (f *finePolicy) shutDown(ctx context.Context, agentID string) bool {
	err := f.session.Shutdown(ctx, agentID, agentID)
	if err != nil {
		f.fine.cfg.Logger.Warn("cannot shut down an executor; will retry", "agent", agentID, "error", err)
	}
	return err == nil
}

// shutDownOrphans asks Mesos to end the executors whose end is committed, because they may still run. It must be called
// before offers are used: a successor has the same executor ID, and would be shut down instead. An orphan that outlives
// this leader is ended by checkExecutors at the next offer of its agent.
func (f *finePolicy) shutDownOrphans(ctx context.Context) {
	for _, agent := range f.orphans {
		f.shutDown(ctx, agent)
	}
	f.orphans = nil
}

// markLost records that the executor on an agent is to be given up once its tasks have ended, or after timeout at
// the latest. If the loss is already known, markLost can only bring its deadline forward. It does nothing if the agent
// has no executor.
func (f *finePolicy) markLost(agentID, reason string, timeout time.Duration) {
	a, found := f.fine.current()
	if !found {
		return
	}
	executor := a.OnAgent(agentID)
	deadline := f.fine.cfg.Clock().Add(timeout)
	if executor == nil {
		return
	}
	if loss := f.losses[agentID]; loss == nil {
		f.losses[agentID] = &executorLoss{firstTask: executor.First, reason: reason, deadline: deadline}
	} else if deadline.Before(loss.deadline) {
		loss.deadline = deadline
	}
	f.session.WakeIn(timeout)
}

// Drain marks the executors on these agents as lost, so that they get no new tasks, and end once their running tasks
// have.
func (f *finePolicy) Drain(_ context.Context, agents map[string]time.Time) (bool, error) {
	for agent := range agents {
		f.markLost(agent, "its agent goes down for maintenance", mesosutil.MaintenanceNotice)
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
			return // this backend's executors have the ID of their agent
		}
		f.fine.cfg.Logger.Info("Mesos executor lost: " + e.ExecutorID)
		reason = "executor lost"
		if e.Status != nil && *e.Status >= 0 {
			reason = describeWaitStatus(*e.Status)
		}
	} else {
		f.fine.forgetAgent(e.AgentID)
	}
	f.markLost(e.AgentID, reason, f.fine.cfg.LossWait)
}

// describeWaitStatus describes the status from waitpid(2) that Mesos passes on. Its low seven bits are the signal that
// killed the process, if any, and its second byte is the exit code.
func describeWaitStatus(status int) string {
	if signal := status & 0x7f; signal != 0 {
		return fmt.Sprintf("executor terminated with signal %d", signal)
	}
	return fmt.Sprintf("executor exited with status %d", status>>8)
}

// observeStatus marks a task's executor as lost if the task's status implies that. code is the result of applying the
// status. Spark, by contrast, forgets the executor whenever a task fails, even though it is still alive.
func (f *finePolicy) observeStatus(st *mesos.TaskStatus, code fsm.Code) {
	if st.Reason == nil || code != fsm.CodeOK {
		return
	}
	const started = true // for taskfault.Of: judge the status as that of a task that has started
	reason := st.GetMessage()
	switch {
	case *st.Reason == mesos.REASON_AGENT_DRAINING:
		// Draining only kills the tasks. As long as an executor is left, the agent drops new tasks of all frameworks,
		// even after it has been reactivated, so the executor must go too.
		reason = "its agent is drained"
	case *st.Reason == mesos.REASON_TASK_INVALID:
		// If a task is running there, the executor is alive and only this task is invalid. Otherwise, the executor in
		// the state is gone or has been replaced.
		if f.hasLiveTask(st.GetAgentID().GetValue(), func(task *fsm.Executor) bool { return task.StartedMs != 0 }) {
			return
		}
	case !taskfault.Of(framework.StatusOf(st), started).ExecutorEnded:
		return
	}
	// A late status must not end an executor that has been started since.
	task, found := f.fine.cfg.State.Executor(f.fine.cfg.AppID, st.TaskID.Value)
	if a, known := f.fine.current(); found && known {
		// This check is a safeguard: the state machine ends an executor's tasks together with it, so a late status also
		// has CodeStale.
		if executor := a.OnAgent(task.AgentID); executor != nil && executor.First == task.First {
			f.markLost(task.AgentID, reason, f.fine.cfg.LossWait)
		}
	}
}

// hasLiveTask reports whether an agent has a live task for which match returns true.
func (f *finePolicy) hasLiveTask(agentID string, match func(*fsm.Executor) bool) bool {
	for e := range liveOf(f.fine.cfg.State.View(), f.fine.cfg.AppID) {
		if e.AgentID == agentID && match(e) {
			return true
		}
	}
	return false
}

// anyTask is the argument of hasLiveTask that matches every task.
func anyTask(*fsm.Executor) bool { return true }

// awaitTasks shuts down the executor on an agent, and reconciles its tasks until Mesos has reported the end of each. If
// results go into the log, a task's end is final, so the tasks must not be given up as lost at a deadline. The agent
// may be holding a result behind an earlier, unacknowledged update, which no reconciliation reveals.
func (f *finePolicy) awaitTasks(ctx context.Context, agentID string) {
	f.shutDown(ctx, agentID)
	for e := range liveOf(f.fine.cfg.State.View(), f.fine.cfg.AppID) {
		if e.AgentID == agentID {
			f.session.ReconcileUntilConclusive(e.TaskID(), agentID)
		}
	}
}

// commitLosses commits the end of each lost executor once all its tasks have ended, or the wait has
// expired.
func (f *finePolicy) commitLosses(ctx context.Context, now time.Time) error {
	a, found := f.fine.current()
	if !found {
		return nil
	}
	f.endUnresponsive(ctx, a)
	for agent, loss := range f.losses {
		// Drop the loss of an executor that has ended or been replaced meanwhile. The state machine would ignore its
		// end anyway.
		if executor := a.OnAgent(agent); executor == nil || executor.First != loss.firstTask {
			delete(f.losses, agent)
			continue
		}
		busy := f.hasLiveTask(agent, anyTask)
		// After its last task, a draining executor stays only for LossWait.
		if loss.planned && !busy {
			f.markLost(agent, loss.reason, f.fine.cfg.LossWait)
		}
		// A Program's tasks are not given up at the deadline; see awaitTasks.
		if busy && f.fine.maxResultBytes > 0 && !now.Before(loss.deadline) {
			f.awaitTasks(ctx, agent)
			loss.deadline = now.Add(executorShutdownTimeout)
		}
		if now.Before(loss.deadline) && (busy || loss.planned) {
			f.session.WakeIn(loss.deadline.Sub(now))
			continue
		}
		r, err := f.session.Writer().Write(ctx, fsmpb.NumberEndAgentExecutor, &fsmpb.EndAgentExecutor{
			AppId: a.ID, AgentId: agent, First: loss.firstTask, Reason: fsmpb.Clip(loss.reason, maxMessageBytes),
		})
		if err == nil {
			err = fsm.ResultError(r)
		}
		if err != nil {
			// The error ends the session, and the next one does not know of this loss. checkExecutors finds it again
			// when the agent is offered.
			return fmt.Errorf("commit the end of the executor on %s: %w", agent, err)
		}
		delete(f.losses, agent)
		f.session.Revive()
	}
	return nil
}
