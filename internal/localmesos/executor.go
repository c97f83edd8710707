package localmesos

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/uuid"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
)

// This file has the agent's side of a custom executor, after src/slave/slave.cpp. One goroutine per executor prepares
// its sandbox, starts its process and waits for it. Except for startExecutor, which that goroutine runs, the methods
// expect Mesos.mu to be held.

// executor is a framework's own executor on an agent: one process, in one sandbox, that runs all tasks that name it.
// The agent starts it with the first of these tasks, and sends it tasks and kills over the executor API
// (executor_api.go). The agent forwards the executor's updates, and ends the remaining tasks when the executor has
// exited. The fields are guarded by Mesos.mu.
type executor struct {
	*container
	info      *mesos.ExecutorInfo
	resources mesos.Resources
	token     string // the bearer token that the executor's calls must have; empty without authentication

	state              executorState
	stream             *stream       // nil unless subscribed
	everSentTask       bool          // it has sent an update for one of its tasks, so it has received one
	tasks              []*agentTask  // not ended or not acknowledged, in launch order
	completed          []*agentTask  // ended and acknowledged, oldest first
	pendingTermination *termination  // what its tasks will report, if the agent has killed it or could not launch it
	orphan             bool          // the executor's framework has been shut down
	exitStatus         int           // as in wait(2), or unknownStatus
	started            chan struct{} // closed once its pid is known

	// registrationTimer limits the time until it subscribes, and shutdownTimer the time from SHUTDOWN until it exits.
	registrationTimer, shutdownTimer *time.Timer
}

// executorState is the agent's view of an executor's life, with the states of Mesos.
type executorState int

const (
	registering executorState = iota // not subscribed since its launch or its agent's restart
	running                          // subscribed, although its stream may have broken since
	terminating                      // told to shut down, or being killed
	terminated                       // the agent has seen it exit; it stays until its tasks' updates are acknowledged
)

func (s executorState) String() string {
	return [...]string{"REGISTERING", "RUNNING", "TERMINATING", "TERMINATED"}[s]
}

// termination is the status that the remaining tasks of an executor get when it has exited.
type termination struct {
	state   mesos.TaskState
	reason  mesos.TaskStatus_Reason
	message string
}

// unknownStatus is the exit status of an executor that never had a process, as in Mesos.
const unknownStatus = -1

// launchOnExecutor passes a task to its executor, and starts the executor if necessary. The task stays queued until the
// executor has subscribed. It is dropped if the executor is on its way out.
func (a *agent) launchOnExecutor(f *framework, t *task, at *agentTask, newExecutor bool) {
	key := executorKey{f.id, t.info.Executor.ExecutorID.Value}
	e := a.executors[key]
	// A terminated executor stays until its last update is acknowledged. The master
	// has already forgotten it and wants a new one.
	if newExecutor && e != nil {
		a.dropTask(f, key, at, "Master wants to launch executor, but one already exists")
		a.m.sendFailure(f, a, key.executor, unknownStatus)
		return
	}
	if e == nil {
		e = a.newExecutor(f, t)
	}
	if e.state == terminating || e.state == terminated {
		a.dropTask(f, key, at, "Executor "+strings.ToLower(e.state.String()))
		return
	}
	at.container, at.executor = e.container, e
	at.queued = true
	at.received = map[string]bool{}
	e.tasks = append(e.tasks, at)
	if e.state == running {
		e.deliver(at)
	}
}

// dropTask ends a task that never reached an executor. The task gets a container without a sandbox, which only
// identifies it in its update.
func (a *agent) dropTask(f *framework, key executorKey, at *agentTask, message string) {
	at.container = &container{agent: a, frameworkID: f.id, executorID: key.executor, exited: true}
	at.report(visibleState(f.info, mesos.TASK_DROPPED), mesos.SOURCE_AGENT, mesos.REASON_EXECUTOR_TERMINATED.Enum(), message)
}

// newExecutor creates the executor that a task names, registers it with the master, and launches it.
func (a *agent) newExecutor(f *framework, t *task) *executor {
	rs, _ := fromFramework(t.info.Executor.Resources) // valid, checked by validateResources
	e := &executor{
		container: a.newContainer(f.id, t.info.Executor.ExecutorID.Value, t.role),
		info:      t.info.Executor, resources: rs, started: make(chan struct{}),
	}
	if a.m.opts.AuthenticateExecutors {
		e.token = uuid.NewString()
	}
	a.executors[e.key()] = e
	a.m.addExecutor(f, a, e)
	a.m.log.Info("starting executor", "executor", e.executorID, "framework", f.id, "agent", a.id)
	a.m.launchExecutor(e)
	return e
}

func (e *executor) key() executorKey { return executorKey{e.frameworkID, e.executorID} }

// launchExecutor starts the goroutine that runs the executor's process and records its exit.
func (m *Mesos) launchExecutor(e *executor) {
	ctx, cancel := context.WithCancel(m.ctx)
	e.cancel = cancel
	if m.closed {
		return
	}
	m.wg.Go(func() {
		defer cancel()
		p, ok := m.startExecutor(ctx, e)
		if !ok {
			return
		}
		stopKillOnClose := context.AfterFunc(m.ctx, func() { p.signal(syscall.SIGKILL) })
		status := p.wait()
		stopKillOnClose()
		m.mu.Lock()
		defer m.mu.Unlock()
		m.log.Info("executor ended", "executor", e.executorID, "framework", e.frameworkID, "status", describeExit(status))
		e.processExited(int(status))
	})
}

// startExecutor prepares the sandbox and starts the process. If that fails, it ends the executor and returns false. The
// caller must not hold mu.
func (m *Mesos) startExecutor(ctx context.Context, e *executor) (p process, ok bool) {
	addr, err := m.openEndpoint(e.agent)
	if err == nil {
		err = e.prepare(ctx, e.info.Command, e.info.Container)
	}
	if err != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.log.Info("executor launch failed", "executor", e.executorID, "err", err)
		e.writeLaunchError(err)
		failure := &termination{mesos.TASK_FAILED, mesos.REASON_CONTAINER_LAUNCH_FAILED, "Failed to launch container: " + err.Error()}
		e.pendingTermination = cmp.Or(e.pendingTermination, failure)
		e.processExited(unknownStatus)
		return nil, false
	}
	m.mu.Lock()
	env := e.environment(addr)
	m.mu.Unlock()
	spec, err := e.processSpec(e.info.Command, env)
	if err == nil {
		p, err = m.startProcess(enforceArgLimit(spec, &mesos.TaskInfo{Executor: e.info}))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil { // in Mesos, the launcher in the container would exit with 1
		e.writeLaunchError(err)
		e.processExited(1 << 8) // wait(2) has the exit code in the second byte
		return nil, false
	}
	e.proc, e.pid = p, p.id()
	close(e.started)
	if ctx.Err() != nil { // destroy was called before there was a process to kill
		e.signal(syscall.SIGKILL)
	}
	if e.state == registering {
		e.registrationTimer = m.after(m.opts.ExecutorRegistrationTimeout, e.registrationTimedOut)
	}
	return p, true
}

// environment returns the variables that the agent sets only for executors, not for
// every container (slave.cpp, executorEnvironment).
func (e *executor) environment(addr string) map[string]string {
	o := e.agent.m.opts
	env := map[string]string{
		"MESOS_AGENT_ENDPOINT":                 addr,
		"MESOS_SLAVE_PID":                      fmt.Sprintf("slave(%d)@%s", e.agent.number, addr),
		"MESOS_HTTP_COMMAND_EXECUTOR":          "1",
		"MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD": formatDuration(e.gracePeriod()),
		"LIBPROCESS_PORT":                      "0",
	}
	if e.agent.frameworks[e.frameworkID].GetCheckpoint() {
		env["MESOS_CHECKPOINT"] = "1"
		env["MESOS_RECOVERY_TIMEOUT"] = formatDuration(o.RecoveryTimeout)
		env["MESOS_SUBSCRIPTION_BACKOFF_MAX"] = formatDuration(o.ExecutorReregistrationTimeout)
	}
	if e.token != "" {
		env["MESOS_EXECUTOR_AUTHENTICATION_TOKEN"] = e.token
	}
	return env
}

// gracePeriod returns how long the executor may take to exit after SHUTDOWN.
func (e *executor) gracePeriod() time.Duration {
	if g := e.info.ShutdownGracePeriod; g != nil {
		return time.Duration(g.Nanoseconds)
	}
	return executorShutdownGrace
}

// send puts an event on the executor's stream. If the executor is disconnected, the
// event is lost, as in Mesos.
func (e *executor) send(event *execproto.Event) {
	if e.stream == nil {
		e.agent.m.log.Debug("event lost: executor is not connected", "executor", e.executorID, "event", event.Type)
		return
	}
	action := Pass
	if hook := e.agent.m.faults.Load().ExecutorEvent; hook != nil {
		action = hook(e.executorID, event)
	}
	e.stream.pushAs(action, event)
}

// deliver sends a queued task to the executor.
func (e *executor) deliver(at *agentTask) {
	at.queued = false
	e.send(&execproto.Event{Type: execproto.Event_LAUNCH, Launch: &execproto.Event_Launch{Task: *at.info}})
}

// kill forwards a KILL to the executor. A task that is still queued ends at once. If the executor is terminating, the
// task ends with it anyway.
func (e *executor) kill(at *agentTask, policy *mesos.KillPolicy) {
	switch {
	case e.state == terminating || e.state == terminated:
	case at.queued:
		at.report(mesos.TASK_KILLED, mesos.SOURCE_AGENT, mesos.REASON_TASK_KILLED_DURING_LAUNCH.Enum(),
			"Killed before delivery to the executor")
	default:
		e.send(&execproto.Event{Type: execproto.Event_KILL, Kill: &execproto.Event_Kill{TaskID: at.info.TaskID, KillPolicy: policy}})
	}
}

// shutdown asks an executor to exit, and kills it after the grace period.
func (e *executor) shutdown() {
	if e.state == terminating || e.state == terminated {
		return
	}
	e.state = terminating
	e.agent.m.cancelTimer(e.registrationTimer)
	e.send(&execproto.Event{Type: execproto.Event_SHUTDOWN})
	e.shutdownTimer = e.agent.m.after(e.gracePeriod(), e.destroy)
}

// abandon shuts down an executor whose framework has been removed.
func (e *executor) abandon() {
	e.orphan = true
	if e.state == terminated {
		e.remove()
		return
	}
	e.shutdown()
}

// destroy kills all processes in the container, or cancels its preparation if there are none yet.
func (e *executor) destroy() {
	if e.proc == nil {
		e.cancel()
		return
	}
	e.signal(syscall.SIGKILL)
}

// expire destroys an executor that did not subscribe in time. Its tasks will get outcome as their status.
func (e *executor) expire(outcome termination) {
	e.agent.m.log.Info("executor did not subscribe", "executor", e.executorID, "reason", outcome.reason)
	e.state, e.pendingTermination = terminating, &outcome
	e.destroy()
}

// registrationTimedOut runs when Options.ExecutorRegistrationTimeout has passed since the start of the process.
func (e *executor) registrationTimedOut() {
	if e.state == registering {
		e.expire(termination{mesos.TASK_FAILED, mesos.REASON_EXECUTOR_REGISTRATION_TIMEOUT,
			"Executor did not register within " + formatDuration(e.agent.m.opts.ExecutorRegistrationTimeout)})
	}
}

// processExited records that the process has exited, or could not be started. If the agent is down, it finds out when
// it recovers.
func (e *executor) processExited(status int) {
	e.exited, e.exitStatus = true, status
	e.agent.m.cancelTimer(e.registrationTimer)
	e.agent.m.cancelTimer(e.shutdownTimer)
	if e.stream != nil {
		e.stream.finish()
		e.stream = nil
	}
	if e.agent.phase != agentDown {
		e.terminate()
	}
}

// terminate handles the exit of the executor: the agent tells the master, and ends the tasks that the executor has left
// unfinished.
func (e *executor) terminate() {
	e.state = terminated
	e.agent.m.executorExited(e)
	outcome := cmp.Or(e.pendingTermination, &termination{mesos.TASK_FAILED, mesos.REASON_EXECUTOR_TERMINATED, "Executor terminated"})
	for _, at := range slices.Clone(e.tasks) {
		if !isTerminal(at.state) {
			at.report(outcome.state, mesos.SOURCE_AGENT, &outcome.reason, outcome.message)
		}
	}
	if e.orphan || len(e.tasks) == 0 {
		e.remove()
	}
	if e.agent.phase == agentRecovering {
		e.agent.maybeFinishRecovery()
	}
}

// completeTask moves a task to the executor's completed list. A terminated executor is removed with its last task.
func (e *executor) completeTask(at *agentTask) {
	e.tasks = slices.DeleteFunc(e.tasks, func(x *agentTask) bool { return x == at })
	e.completed = keepLast(append(e.completed, at), maxCompletedExecutorTasks)
	if e.state == terminated && len(e.tasks) == 0 {
		e.remove()
	}
}

// remove moves an executor to the agent's completed list, so that its sandbox can still be found.
func (e *executor) remove() {
	a := e.agent
	if a.executors[e.key()] != e {
		return
	}
	delete(a.executors, e.key())
	a.completedExecutors = keepLast(append(a.completedExecutors, e), maxCompletedExecutors)
	for _, at := range slices.Clone(e.tasks) {
		at.orphan = true
		a.completeTask(at)
	}
	a.removeIdleFramework(e.frameworkID)
}
