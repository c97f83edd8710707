package localmesos

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/google/uuid"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	execproto "github.com/mesos/mesos-go/api/v1/lib/executor"
)

// executor is a framework's own executor on an agent: one process, in one sandbox,
// that runs all tasks that name it. The agent starts it with the first of these
// tasks, and sends it tasks and kills over the executor API (executor_api.go). It
// forwards the executor's updates, and reports the state of its tasks when the
// executor has ended (src/slave/slave.cpp). The fields are guarded by Mesos.mu.
type executor struct {
	*container
	info      *mesos.ExecutorInfo
	resources mesos.Resources
	token     string // required in its calls, if not empty

	state      executorState
	stream     *stream // nil unless subscribed
	gotTask    bool    // has received at least one task
	tasks      []*run  // not ended or not acknowledged, in launch order
	completed  []*run
	killStatus *termination  // the status for its tasks if the agent killed it
	orphan     bool          // its framework has been removed
	exit       int           // as in wait(2)
	started    chan struct{} // closed once its pid is known

	registration, grace *timer
}

type executorState int

const (
	registering executorState = iota // not subscribed since its launch or its agent's restart
	running
	terminating // told to shut down, or being killed
	terminated
)

func (s executorState) String() string {
	return [...]string{"REGISTERING", "RUNNING", "TERMINATING", "TERMINATED"}[s]
}

type termination struct {
	state   mesos.TaskState
	reason  mesos.TaskStatus_Reason
	message string
}

const unknownStatus = -1 // exit status of an executor, as in Mesos

// launchOnExecutor passes a task to its executor, and starts the executor if
// necessary.
func (a *agent) launchOnExecutor(f *framework, t *task, r *run, newExecutor bool) {
	key := executorKey{f.id, t.info.Executor.ExecutorID.Value}
	e := a.executors[key]
	// A terminated executor stays until its last update is acknowledged. The master
	// has already forgotten it and wants a new one.
	if newExecutor && e != nil {
		a.drop(f, key, r, "Master wants to launch executor, but one already exists")
		a.m.sendFailure(f, a, key.executor, unknownStatus)
		return
	}
	if e == nil {
		e = a.newExecutor(f, t)
	}
	switch e.state {
	case terminating, terminated:
		a.drop(f, key, r, "Executor "+map[executorState]string{terminating: "terminating", terminated: "terminated"}[e.state])
		return
	case registering, running:
	}
	r.container, r.exec, r.queued, r.received = e.container, e, true, map[string]bool{}
	e.tasks = append(e.tasks, r)
	if e.state == running {
		e.deliver(r)
	}
}

// drop ends a task that never reached an executor.
func (a *agent) drop(f *framework, key executorKey, r *run, message string) {
	r.container = &container{agent: a, frameworkID: f.id, executorID: key.executor, exited: true}
	r.report(f.dropped(), mesos.SOURCE_AGENT, mesos.REASON_EXECUTOR_TERMINATED.Enum(), message)
}

// dropped returns the state that a framework sees for a task that never started.
func (f *framework) dropped() mesos.TaskState {
	if f.partitionAware() {
		return mesos.TASK_DROPPED
	}
	return mesos.TASK_LOST
}

func (a *agent) newExecutor(f *framework, t *task) *executor {
	rs, _ := fromFramework(t.info.Executor.Resources) // valid, checked by validateResources
	e := &executor{container: a.newContainer(f.id, t.info.Executor.ExecutorID.Value, t.role),
		info: t.info.Executor, resources: rs, started: make(chan struct{})}
	if a.m.opts.AuthenticateExecutors {
		e.token = uuid.NewString()
	}
	a.executors[e.key()] = e
	a.m.addExecutor(f, a, e)
	a.m.log.Info("starting executor", "executor", e.executorID, "framework", f.id, "agent", a.id)
	a.m.beginExecutor(e)
	return e
}

func (e *executor) key() executorKey { return executorKey{e.frameworkID, e.executorID} }

func (m *Mesos) beginExecutor(e *executor) {
	ctx, cancel := context.WithCancel(m.ctx)
	e.cancel = cancel
	if m.closed {
		return
	}
	m.work.Go(func() {
		defer cancel()
		p, ok := m.startExecutor(ctx, e)
		if !ok {
			return
		}
		dontKill := context.AfterFunc(m.ctx, func() { p.signal(syscall.SIGKILL) })
		status := p.wait()
		dontKill()
		m.mu.Lock()
		defer m.mu.Unlock()
		m.log.Info("executor ended", "executor", e.executorID, "framework", e.frameworkID, "status", describe(status))
		e.ended(int(status))
	})
}

// startExecutor prepares the sandbox and starts the process. If that fails, it ends
// the executor.
func (m *Mesos) startExecutor(ctx context.Context, e *executor) (p process, ok bool) {
	err := unsupported(e.info.Container)
	var addr string
	if err == nil {
		addr, err = m.openEndpoint(e.agent)
	}
	if err == nil {
		err = e.prepare(ctx, e.info.Command, e.info.Container)
	}
	if err != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.log.Info("executor launch failed", "executor", e.executorID, "err", err)
		e.note(err)
		if e.killStatus == nil {
			e.killStatus = &termination{mesos.TASK_FAILED, mesos.REASON_CONTAINER_LAUNCH_FAILED, "Failed to launch container: " + err.Error()}
		}
		e.ended(unknownStatus)
		return nil, false
	}
	m.mu.Lock()
	env := e.environment(addr)
	m.mu.Unlock()
	spec, err := e.process(e.info.Command, env)
	if err == nil {
		p, err = m.start(withinLimit(spec, &mesos.TaskInfo{Executor: e.info}))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil { // in Mesos, the launcher in the container would exit with 1
		e.note(err)
		e.ended(1 << 8)
		return nil, false
	}
	e.proc, e.pid = p, p.id()
	close(e.started)
	if ctx.Err() != nil { // destroyed meanwhile
		e.signal(syscall.SIGKILL)
	}
	if e.state == registering {
		e.registration = m.after(m.opts.ExecutorRegistrationTimeout, e.notRegistered)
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
	switch action {
	case Drop:
	case Duplicate:
		e.stream.push(event)
		e.stream.push(event)
	default:
		e.stream.push(event)
	}
}

func (e *executor) deliver(r *run) {
	r.queued = false
	e.send(&execproto.Event{Type: execproto.Event_LAUNCH, Launch: &execproto.Event_Launch{Task: *r.info}})
}

// kill forwards a KILL. A task that is still waiting for its executor ends immediately.
func (e *executor) kill(r *run, policy *mesos.KillPolicy) {
	switch {
	case e.state == terminating || e.state == terminated:
	case r.queued:
		r.report(mesos.TASK_KILLED, mesos.SOURCE_AGENT, mesos.REASON_TASK_KILLED_DURING_LAUNCH.Enum(),
			"Killed before delivery to the executor")
	default:
		e.send(&execproto.Event{Type: execproto.Event_KILL, Kill: &execproto.Event_Kill{TaskID: r.info.TaskID, KillPolicy: policy}})
	}
}

// shutdown asks an executor to exit, and kills it after the grace period.
func (e *executor) shutdown() {
	if e.state == terminating || e.state == terminated {
		return
	}
	e.state = terminating
	e.agent.m.cancel(e.registration)
	e.send(&execproto.Event{Type: execproto.Event_SHUTDOWN})
	e.grace = e.agent.m.after(e.gracePeriod(), e.destroy)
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

// destroy kills all processes in the container.
func (e *executor) destroy() {
	if e.proc == nil {
		e.cancel()
		return
	}
	e.signal(syscall.SIGKILL)
}

// expire destroys an executor that did not subscribe in time.
func (e *executor) expire(t termination) {
	e.agent.m.log.Info("executor did not subscribe", "executor", e.executorID, "reason", t.reason)
	e.state, e.killStatus = terminating, &t
	e.destroy()
}

func (e *executor) notRegistered() {
	if e.state == registering {
		e.expire(termination{mesos.TASK_FAILED, mesos.REASON_EXECUTOR_REGISTRATION_TIMEOUT,
			"Executor did not register within " + formatDuration(e.agent.m.opts.ExecutorRegistrationTimeout)})
	}
}

// ended records that the process has exited. If the agent is down, it finds out later.
func (e *executor) ended(status int) {
	e.exited, e.exit = true, status
	e.agent.m.cancel(e.registration)
	e.agent.m.cancel(e.grace)
	if e.stream != nil {
		e.stream.finish()
		e.stream = nil
	}
	if e.agent.phase != agentDown {
		e.terminate()
	}
}

// terminate reports to the master that an executor has ended, and ends its tasks.
func (e *executor) terminate() {
	e.state = terminated
	e.agent.m.executorExited(e)
	outcome := e.killStatus
	if outcome == nil {
		outcome = &termination{mesos.TASK_FAILED, mesos.REASON_EXECUTOR_TERMINATED, "Executor terminated"}
	}
	for _, r := range slices.Clone(e.tasks) {
		if !terminal(r.state) {
			r.report(outcome.state, mesos.SOURCE_AGENT, &outcome.reason, outcome.message)
		}
	}
	if e.orphan || len(e.tasks) == 0 {
		e.remove()
	}
	if e.agent.phase == agentRecovering {
		e.agent.recoveredAll()
	}
}

// forget moves a task to the completed list, and the executor too if it has exited.
func (e *executor) forget(r *run) {
	e.tasks = slices.DeleteFunc(e.tasks, func(x *run) bool { return x == r })
	e.completed = keepLast(append(e.completed, r), maxExecutorTasks)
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
	a.pastExecs = keepLast(append(a.pastExecs, e), maxPastExecutors)
	for _, r := range slices.Clone(e.tasks) {
		r.orphan = true
		a.forget(r)
	}
	a.forgetIdle(e.frameworkID)
}

// durationUnits are those of stout, smallest first.
var durationUnits = []struct {
	name string
	size time.Duration
}{
	{"ns", time.Nanosecond}, {"us", time.Microsecond}, {"ms", time.Millisecond}, {"secs", time.Second},
	{"mins", time.Minute}, {"hrs", time.Hour}, {"days", 24 * time.Hour}, {"weeks", 7 * 24 * time.Hour},
}

// formatDuration formats a duration like Mesos (stout's duration.hpp): in the
// largest unit that fits, or the next smaller one if the result would not be a
// whole number.
func formatDuration(d time.Duration) string {
	if d < 0 {
		return "-" + formatDuration(-d)
	}
	unit := 0
	for i, u := range durationUnits {
		if d >= u.size {
			unit = i
		}
	}
	if unit > 0 && d%durationUnits[unit].size != 0 {
		unit--
	}
	u := durationUnits[unit]
	return strconv.FormatFloat(float64(d)/float64(u.size), 'g', 15, 64) + u.name
}
