package localmesos

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// run is a task on its agent, with its unacknowledged updates. The fields are
// guarded by Mesos.mu.
//
// A command task runs in its own container, directly under this type, which
// replaces Mesos' command executor. A task with an executor shares the
// executor's container, and the executor runs it: see executor.go.
type run struct {
	*container
	exec      *executor // nil for a command task
	info      *mesos.TaskInfo
	resources mesos.Resources
	user      string // that a real agent would run it as

	state          mesos.TaskState
	started, ended time.Time
	pending        []*mesos.TaskStatus
	retry          *timer
	orphan         bool // its framework has been removed: no updates

	// For tasks of an executor:
	queued   bool            // not delivered to it yet
	received map[string]bool // UUIDs of its updates

	// For command tasks:
	killed      bool // by KILL, because its framework was removed, or after its time limit
	expired     bool
	interrupted bool   // its agent was stopped before it had started
	killTimer   *timer // SIGKILL
	killAt      time.Time
	exit        *syscall.WaitStatus // set by EndTask
}

func (r *run) id() string { return r.info.TaskID.Value }

// over reports whether all processes of the task have ended.
func (r *run) over() bool {
	if r.exec != nil {
		return terminal(r.state)
	}
	return r.exited
}

func (r *run) containerStatus() *mesos.ContainerStatus {
	if r.queued {
		return nil
	}
	return r.status()
}

// begin starts the goroutine that runs the task.
func (m *Mesos) begin(r *run) {
	if m.closed {
		return
	}
	ctx, cancel := context.WithCancel(m.ctx)
	r.cancel = cancel
	m.work.Go(func() {
		defer cancel()
		if m.opts.Simulated {
			m.simulate(ctx, r)
		} else if m.prepare(ctx, r) {
			m.execute(r)
		}
	})
}

// simulate reports a task as running until it is killed or ended.
func (m *Mesos) simulate(ctx context.Context, r *run) {
	m.mu.Lock()
	r.report(mesos.TASK_RUNNING, mesos.SOURCE_EXECUTOR, nil, "")
	m.mu.Unlock()
	<-ctx.Done()
	m.mu.Lock()
	defer m.mu.Unlock()
	r.exited = true
	if r.exit != nil {
		r.finishWith(*r.exit)
		return
	}
	r.finish(mesos.TASK_KILLED, mesos.SOURCE_EXECUTOR, nil, "Command terminated")
}

// prepare creates the sandbox. If it fails, the task does not run.
func (m *Mesos) prepare(ctx context.Context, r *run) bool {
	err := unsupported(r.info.Container)
	if err == nil {
		err = r.prepare(ctx, r.info.Command, r.info.Container)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case r.killed:
		r.exited = true
		r.finish(mesos.TASK_KILLED, mesos.SOURCE_AGENT, mesos.REASON_TASK_KILLED_DURING_LAUNCH.Enum(),
			"Killed before delivery to the executor")
	case r.interrupted:
		r.exited = true
		r.finish(mesos.TASK_FAILED, mesos.SOURCE_AGENT, mesos.REASON_EXECUTOR_TERMINATED.Enum(), "Executor terminated")
	case err != nil:
		r.exited = true
		m.log.Info("launch failed", "task", r.id(), "err", err)
		r.note(err)
		r.finish(mesos.TASK_FAILED, mesos.SOURCE_AGENT, mesos.REASON_CONTAINER_LAUNCH_FAILED.Enum(),
			"Failed to launch container: "+err.Error())
	default:
		return true
	}
	return false
}

// execute runs the command until it ends.
func (m *Mesos) execute(r *run) {
	m.mu.Lock()
	extra := map[string]string{"MESOS_TASK_ID": r.id(), "MESOS_AGENT_ID": r.agent.id,
		"MESOS_CONTAINER_ID": r.containerID, "MESOS_ALLOCATION_ROLE": r.role}
	if r.agent.frameworks[r.frameworkID].GetCheckpoint() {
		extra["MESOS_CHECKPOINT"] = "1"
	}
	m.mu.Unlock()
	spec, err := r.process(r.info.Command, extra)
	m.mu.Lock()
	r.report(mesos.TASK_STARTING, mesos.SOURCE_EXECUTOR, nil, "")
	m.mu.Unlock()
	var p process
	if err == nil {
		p, err = m.start(withinLimit(spec, r.info))
	}
	m.mu.Lock()
	if err != nil {
		r.exited = true
		r.finish(mesos.TASK_FAILED, mesos.SOURCE_EXECUTOR, nil, "Failed to launch: "+err.Error())
		m.mu.Unlock()
		return
	}
	r.proc, r.pid = p, p.id()
	if r.killed { // requested during the start
		r.terminate()
	} else {
		r.report(mesos.TASK_RUNNING, mesos.SOURCE_EXECUTOR, nil, "")
	}
	limit := m.limitTime(r)
	m.mu.Unlock()

	dontKill := context.AfterFunc(m.ctx, func() { p.signal(syscall.SIGKILL) })
	status := p.wait()
	dontKill()

	m.mu.Lock()
	defer m.mu.Unlock()
	m.cancel(limit)
	r.exited = true
	m.cancel(r.killTimer)
	if r.exit != nil {
		status = *r.exit
	}
	r.finishWith(status)
}

// finishWith reports the end of the command.
func (r *run) finishWith(status syscall.WaitStatus) {
	r.agent.m.log.Info("task ended", "task", r.id(), "status", describe(status))
	switch {
	case r.expired:
		r.finish(mesos.TASK_FAILED, mesos.SOURCE_EXECUTOR, mesos.REASON_MAX_COMPLETION_TIME_REACHED.Enum(), describe(status))
	case r.killed:
		r.finish(mesos.TASK_KILLED, mesos.SOURCE_EXECUTOR, nil, describe(status))
	case status.ExitStatus() == 0:
		r.finish(mesos.TASK_FINISHED, mesos.SOURCE_EXECUTOR, nil, describe(status))
	default:
		r.finish(mesos.TASK_FAILED, mesos.SOURCE_EXECUTOR, nil, describe(status))
	}
}

// finish reports the final state. If the framework has been removed, it also
// forgets the run.
func (r *run) finish(state mesos.TaskState, source mesos.TaskStatus_Source, reason *mesos.TaskStatus_Reason, message string) {
	r.report(state, source, reason, message)
	if r.orphan {
		r.agent.forget(r)
	}
}

// limitTime enforces a task's max_completion_time.
func (m *Mesos) limitTime(r *run) *timer {
	limit := r.info.GetMaxCompletionTime()
	if limit == nil {
		return nil
	}
	return m.after(time.Duration(limit.Nanoseconds), func() {
		if !r.exited && !r.killed {
			r.killed, r.expired = true, true
			r.signal(syscall.SIGKILL)
		}
	})
}

// describe returns Mesos' text for the end of a command (stout's WSTRINGIFY).
func describe(s syscall.WaitStatus) string {
	if s.Signaled() {
		name := s.Signal().String()
		return "Command terminated with signal " + strings.ToUpper(name[:1]) + name[1:]
	}
	return fmt.Sprintf("Command exited with status %d", s.ExitStatus())
}

// kill sends SIGTERM to all of a run's processes, and SIGKILL after a grace period. A second kill can only shorten
// the grace period.
func (r *run) kill(policy *mesos.KillPolicy) {
	if r.over() {
		return
	}
	if r.exec != nil {
		r.exec.kill(r, policy)
		return
	}
	grace := r.agent.m.opts.KillGracePeriod
	for _, p := range []*mesos.KillPolicy{policy, r.info.KillPolicy} {
		if p.GetGracePeriod() != nil {
			grace = max(0, time.Duration(p.GetGracePeriod().Nanoseconds))
			break
		}
	}
	at := time.Now().Add(grace)
	first := !r.killed
	if first || at.Before(r.killAt) {
		r.killAt = at
	}
	r.killed = true
	if r.proc == nil {
		r.cancel()
		return
	}
	if first {
		r.terminate()
	} else {
		r.armSIGKILL()
	}
}

func (r *run) terminate() {
	info := r.agent.frameworks[r.frameworkID]
	if info != nil && (&framework{info: info}).can(mesos.FrameworkInfo_Capability_TASK_KILLING_STATE) {
		r.report(mesos.TASK_KILLING, mesos.SOURCE_EXECUTOR, nil, "")
	}
	r.signal(syscall.SIGTERM)
	r.armSIGKILL()
}

func (r *run) armSIGKILL() {
	m := r.agent.m
	m.cancel(r.killTimer)
	r.killTimer = m.after(time.Until(r.killAt), func() { r.signal(syscall.SIGKILL) })
}

// abandon kills a run whose framework has been removed.
func (r *run) abandon() {
	r.orphan = true
	r.pending = nil
	r.agent.m.cancel(r.retry)
	switch {
	case r.over():
		r.agent.forget(r)
	case r.exec == nil:
		r.kill(nil)
	} // an executor stops its own tasks, or takes them down with it
}
