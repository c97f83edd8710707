package localmesos

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"syscall"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// This file has the agent's side of a task. For a command task, it also does the work of Mesos' command executor: one
// goroutine prepares the sandbox, starts the process and waits for it. That goroutine takes Mesos.mu for each change of
// state, and releases it for anything slow. The methods of agentTask expect mu to be held.

// agentTask is a task on its agent, with its unacknowledged status updates. The fields are guarded by Mesos.mu.
//
// A command task has a container of its own. A task with an executor shares the executor's container, and the executor
// runs it; see executor.go.
type agentTask struct {
	*container
	executor  *executor // nil for a command task
	info      *mesos.TaskInfo
	resources mesos.Resources
	user      string // the Unix user that a real agent would run it as

	state      mesos.TaskState     // the latest, even if its update has not been sent yet
	pending    []*mesos.TaskStatus // unacknowledged updates, oldest first; see status_updates.go
	retryTimer *time.Timer         // repeats the first pending update
	orphan     bool                // the framework has been shut down, so the task sends no updates

	// For tasks of an executor:
	queued   bool            // not delivered to the executor yet
	received map[string]bool // UUIDs of the executor's updates, to recognize repeated ones

	// For command tasks:
	killed      bool                // by KILL, because its framework was removed, or after its time limit
	expired     bool                // it was killed at its max_completion_time
	interrupted bool                // the agent was stopped before the task's process had started
	killTimer   *time.Timer         // sends SIGKILL at killAt
	killAt      time.Time           // end of the grace period
	forcedExit  *syscall.WaitStatus // set by EndTask; replaces the status of the process
}

func (at *agentTask) id() string { return at.info.TaskID.Value }

// hasEnded reports whether the task is over: its executor has reported a terminal state or, for a command task, its
// process has exited.
func (at *agentTask) hasEnded() bool {
	if at.executor != nil {
		return isTerminal(at.state)
	}
	return at.exited
}

// containerStatus returns the container's status for an update, or nil if the task is still queued or the container has
// no process.
func (at *agentTask) containerStatus() *mesos.ContainerStatus {
	if at.queued {
		return nil
	}
	return at.status()
}

// startCommandTask starts the goroutine that runs a command task. The caller holds mu.
func (m *Mesos) startCommandTask(at *agentTask) {
	if m.closed {
		return
	}
	ctx, cancel := context.WithCancel(m.ctx)
	at.cancel = cancel
	m.wg.Go(func() {
		defer cancel()
		if m.opts.Simulated {
			m.simulate(ctx, at)
		} else if m.prepareTask(ctx, at) {
			m.execute(at)
		}
	})
}

// simulate reports a task as running, without a process, until a kill or EndTask cancels ctx.
func (m *Mesos) simulate(ctx context.Context, at *agentTask) {
	m.mu.Lock()
	at.report(mesos.TASK_RUNNING, mesos.SOURCE_EXECUTOR, nil, "")
	m.mu.Unlock()
	<-ctx.Done()
	m.mu.Lock()
	defer m.mu.Unlock()
	if at.forcedExit != nil {
		at.finishWith(*at.forcedExit)
		return
	}
	at.finish(mesos.TASK_KILLED, mesos.SOURCE_EXECUTOR, nil, "Command terminated")
}

// prepareTask creates the task's sandbox and fetches its files, and reports whether the task should run. If the
// preparation fails, or the task was killed or its agent stopped in the meantime, prepareTask sends the terminal
// update.
func (m *Mesos) prepareTask(ctx context.Context, at *agentTask) bool {
	err := at.prepare(ctx, at.info.Command, at.info.Container)
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case at.killed:
		at.finish(mesos.TASK_KILLED, mesos.SOURCE_AGENT, mesos.REASON_TASK_KILLED_DURING_LAUNCH.Enum(),
			"Killed before delivery to the executor")
	case at.interrupted:
		at.finish(mesos.TASK_FAILED, mesos.SOURCE_AGENT, mesos.REASON_EXECUTOR_TERMINATED.Enum(), "Executor terminated")
	case err != nil:
		m.log.Info("launch failed", "task", at.id(), "err", err)
		at.writeLaunchError(err)
		at.finish(mesos.TASK_FAILED, mesos.SOURCE_AGENT, mesos.REASON_CONTAINER_LAUNCH_FAILED.Enum(),
			"Failed to launch container: "+err.Error())
	default:
		return true
	}
	return false
}

// execute starts the process of a prepared task, waits for it, and sends the updates from TASK_STARTING to the terminal
// one.
func (m *Mesos) execute(at *agentTask) {
	m.mu.Lock()
	extra := map[string]string{
		"MESOS_TASK_ID": at.id(), "MESOS_AGENT_ID": at.agent.id,
		"MESOS_CONTAINER_ID": at.containerID, "MESOS_ALLOCATION_ROLE": at.role,
	}
	if at.agent.frameworks[at.frameworkID].GetCheckpoint() {
		extra["MESOS_CHECKPOINT"] = "1"
	}
	m.mu.Unlock()
	spec, err := at.processSpec(at.info.Command, extra)
	m.mu.Lock()
	at.report(mesos.TASK_STARTING, mesos.SOURCE_EXECUTOR, nil, "")
	m.mu.Unlock()
	var p process
	if err == nil {
		p, err = m.startProcess(enforceArgLimit(spec, at.info))
	}
	m.mu.Lock()
	if err != nil {
		at.finish(mesos.TASK_FAILED, mesos.SOURCE_EXECUTOR, nil, "Failed to launch: "+err.Error())
		m.mu.Unlock()
		return
	}
	at.proc, at.pid = p, p.id()
	// A kill that arrived during the start found no process to signal.
	if at.killed {
		at.terminate()
	} else {
		at.report(mesos.TASK_RUNNING, mesos.SOURCE_EXECUTOR, nil, "")
	}
	completionTimer := m.armCompletionTimer(at)
	m.mu.Unlock()

	stopKillOnClose := context.AfterFunc(m.ctx, func() { p.signal(syscall.SIGKILL) })
	status := p.wait()
	stopKillOnClose()

	m.mu.Lock()
	defer m.mu.Unlock()
	m.cancelTimer(completionTimer)
	m.cancelTimer(at.killTimer)
	if at.forcedExit != nil {
		status = *at.forcedExit
	}
	at.finishWith(status)
}

// finishWith sends the terminal update for a command that has exited with this status.
func (at *agentTask) finishWith(status syscall.WaitStatus) {
	at.agent.m.log.Info("task ended", "task", at.id(), "status", describeExit(status))
	switch {
	case at.expired:
		at.finish(mesos.TASK_FAILED, mesos.SOURCE_EXECUTOR, mesos.REASON_MAX_COMPLETION_TIME_REACHED.Enum(), describeExit(status))
	case at.killed:
		at.finish(mesos.TASK_KILLED, mesos.SOURCE_EXECUTOR, nil, describeExit(status))
	case status.ExitStatus() == 0:
		at.finish(mesos.TASK_FINISHED, mesos.SOURCE_EXECUTOR, nil, describeExit(status))
	default:
		at.finish(mesos.TASK_FAILED, mesos.SOURCE_EXECUTOR, nil, describeExit(status))
	}
}

// finish marks a command task as exited, and sends its terminal update. An orphan is completed at once, because no
// acknowledgment will come.
func (at *agentTask) finish(state mesos.TaskState, source mesos.TaskStatus_Source, reason *mesos.TaskStatus_Reason, message string) {
	at.exited = true
	at.report(state, source, reason, message)
	if at.orphan {
		at.agent.completeTask(at)
	}
}

// armCompletionTimer returns a timer that kills the task at its max_completion_time, or nil if it has none. The caller
// holds mu.
func (m *Mesos) armCompletionTimer(at *agentTask) *time.Timer {
	timeout := at.info.GetMaxCompletionTime()
	if timeout == nil {
		return nil
	}
	return m.after(time.Duration(timeout.Nanoseconds), func() {
		if !at.exited && !at.killed {
			at.killed, at.expired = true, true
			at.signal(syscall.SIGKILL)
		}
	})
}

// describeExit returns Mesos' text for the end of a command (stout's WSTRINGIFY).
func describeExit(s syscall.WaitStatus) string {
	if s.Signaled() {
		name := s.Signal().String()
		return "Command terminated with signal " + strings.ToUpper(name[:1]) + name[1:]
	}
	return fmt.Sprintf("Command exited with status %d", s.ExitStatus())
}

// kill forwards a KILL to the task's executor. For a command task, it sends SIGTERM to all of its processes, and
// SIGKILL after a grace period. The period is that of policy, or else of the task, or else of the options. A second
// kill can only shorten it.
func (at *agentTask) kill(policy *mesos.KillPolicy) {
	if at.hasEnded() {
		return
	}
	if at.executor != nil {
		at.executor.kill(at, policy)
		return
	}
	grace := at.agent.m.opts.KillGracePeriod
	if period := cmp.Or(policy.GetGracePeriod(), at.info.KillPolicy.GetGracePeriod()); period != nil {
		grace = max(0, time.Duration(period.Nanoseconds))
	}
	deadline := time.Now().Add(grace)
	firstKill := !at.killed
	if firstKill || deadline.Before(at.killAt) {
		at.killAt = deadline
	}
	at.killed = true
	if at.proc == nil {
		at.cancel() // the task's goroutine sees killed, and sends the update
		return
	}
	if firstKill {
		at.terminate()
	} else {
		at.armSIGKILL()
	}
}

// terminate sends SIGTERM and starts the grace period. Frameworks with the capability TASK_KILLING_STATE get
// TASK_KILLING.
func (at *agentTask) terminate() {
	if hasCapability(at.agent.frameworks[at.frameworkID], mesos.FrameworkInfo_Capability_TASK_KILLING_STATE) {
		at.report(mesos.TASK_KILLING, mesos.SOURCE_EXECUTOR, nil, "")
	}
	at.signal(syscall.SIGTERM)
	at.armSIGKILL()
}

// armSIGKILL schedules SIGKILL for killAt, replacing an earlier timer.
func (at *agentTask) armSIGKILL() {
	m := at.agent.m
	m.cancelTimer(at.killTimer)
	at.killTimer = m.after(time.Until(at.killAt), func() { at.signal(syscall.SIGKILL) })
}

// abandon makes the task an orphan, because its framework is being shut down, and discards its pending updates. It
// kills a command task. An executor stops its own tasks, or takes them down with it.
func (at *agentTask) abandon() {
	at.orphan = true
	at.pending = nil
	at.agent.m.cancelTimer(at.retryTimer)
	switch {
	case at.hasEnded():
		at.agent.completeTask(at)
	case at.executor == nil:
		at.kill(nil)
	}
}
