package localmesos

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/google/uuid"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// agent runs tasks. The fields in the first block belong to the agent itself and
// survive master failovers; those in the second are the leading master's view of
// it.
type agent struct {
	m          *Mesos
	id         string
	number     int // starting at 1
	hostname   string
	total      mesos.Resources
	attributes []mesos.Attribute
	runs       map[runKey]*run
	past       []*run // command tasks, ended and acknowledged, oldest first
	executors  map[executorKey]*executor
	pastExecs  []*executor
	frameworks map[string]*mesos.FrameworkInfo // those with runs or executors
	// partitioned disconnects the agent from all masters.
	partitioned bool
	draining    bool // by an operator
	drainingAt  time.Time
	deactivated bool // by an operator; its tasks keep running
	phase       agentPhase
	recovery    *timer // runs while recovering
	endpoint    endpoint

	registered   bool // listed by the master
	connected    bool // reachable from the master
	registeredAt time.Time
	known        map[executorKey]*executor
	used         mesos.Resources // by running tasks and known executors
	offered      mesos.Resources
	pendingKills []pendingKill // requested while the agent was disconnected

	unavailable *mesos.Unavailability
	inverse     map[string]*inverse // by framework
}

type (
	runKey      struct{ framework, task string }
	executorKey struct{ framework, executor string }
)

type pendingKill struct {
	framework, task string
	policy          *mesos.KillPolicy
}

func (m *Mesos) addAgent(i int) error {
	hostname, total, attributes, err := m.opts.agentSpec(i)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	a := &agent{
		m: m, id: fmt.Sprintf("%s-S%d", m.master.id, i), number: i + 1, hostname: hostname,
		total: total, attributes: attributes,
		runs: map[runKey]*run{}, executors: map[executorKey]*executor{}, known: map[executorKey]*executor{}, frameworks: map[string]*mesos.FrameworkInfo{},
	}
	m.agents, m.agentsByID[a.id] = append(m.agents, a), a
	m.reregister(a)
	return nil
}

func (m *Mesos) agent(id string) *agent { return m.agentsByID[id] }

func (a *agent) free() mesos.Resources {
	return a.total.Minus(a.used...).Minus(a.offered...)
}

// pid returns the agent's address in the format of libprocess. All agents here
// share the master's address and differ only in the name, as in mesos-local.
func (a *agent) pid() string {
	return fmt.Sprintf("slave(%d)@%s", a.number, a.m.servers[0].addr)
}

func (a *agent) url() *mesos.URL {
	path := fmt.Sprintf("/slave(%d)", a.number)
	return &mesos.URL{Scheme: "http", Address: address(a.m.servers[0].addr), Path: &path}
}

// launch starts a task without blocking. For a task with an executor,
// newExecutor says whether the master expects a new one.
func (a *agent) launch(f *framework, t *task, newExecutor bool) {
	r := &run{info: t.info, resources: t.resources, state: mesos.TASK_STAGING, started: time.Now()}
	a.frameworks[f.id] = f.info
	a.runs[runKey{f.id, t.id()}] = r
	r.user = userOf(f, t.info)
	if a.lacksUser(r.user) {
		a.dropForUser(f, r)
		return
	}
	if t.info.Executor != nil {
		a.launchOnExecutor(f, t, r, newExecutor)
		return
	}
	r.container = a.newContainer(f.id, t.id(), t.role)
	a.m.begin(r)
}

// kill stops a task that the agent knows. For any other task, the terminal update is already on its way.
func (a *agent) kill(frameworkID, taskID string, policy *mesos.KillPolicy) {
	if r := a.runs[runKey{frameworkID, taskID}]; r != nil {
		r.kill(policy)
	}
}

// shutdownFramework ends all tasks and executors of a removed framework, without
// updates, because nobody would receive them.
func (a *agent) shutdownFramework(id string) {
	for key, r := range a.runs {
		if key.framework == id {
			r.abandon()
		}
	}
	for key, e := range a.executors {
		if key.framework == id {
			e.abandon()
		}
	}
	a.forgetIdle(id)
}

// userOf returns the Unix user that a real agent would run a task as.
func userOf(f *framework, t *mesos.TaskInfo) string {
	return cmp.Or(t.GetCommand().GetUser(), t.GetExecutor().GetCommand().GetUser(), f.info.User)
}

func (a *agent) lacksUser(user string) bool {
	all := a.m.opts.AgentOptions
	return a.number <= len(all) && slices.Contains(all[a.number-1].MissingUsers, user)
}

// dropForUser ends a task whose user the agent lacks.
func (a *agent) dropForUser(f *framework, r *run) {
	key := executorKey{f.id, cmp.Or(r.info.GetExecutor().GetExecutorID().Value, r.id())}
	a.drop(f, key, r, fmt.Sprintf("Failed to create executor directory '%s': Failed to chown directory to '%s': No such user '%[2]s'",
		a.sandbox(f.id, key.executor, uuid.NewString()), r.user))
	if r.info.Executor != nil {
		a.m.sendFailure(f, a, key.executor, unknownStatus)
	}
}

// agentPhase is the state of the agent's process.
type agentPhase int

const (
	agentUp agentPhase = iota
	agentDown
	agentRecovering // waits for its executors before it re-registers
)

// StopAgent kills an agent's process, like kill -9: its offers are rescinded, and its executors lose their
// streams. The tasks and executors of checkpointing frameworks keep running and wait for [Mesos.StartAgent],
// unless their files are still being fetched, in which case the tasks fail because their executor is gone. All
// others are killed, and their tasks become TASK_LOST with REASON_AGENT_DISCONNECTED.
func (m *Mesos) StopAgent(id string) error {
	var err error
	notFound := m.withAgent(id, func(a *agent) {
		if a.phase == agentDown {
			err = fmt.Errorf("localmesos: agent %q is already stopped", id)
			return
		}
		m.log.Info("agent stopped", "agent", id)
		m.cancel(a.recovery)
		a.phase, a.connected = agentDown, false
		m.rescindAll(a)
		for id, info := range a.frameworks {
			if !info.GetCheckpoint() {
				m.disconnectFramework(a, id)
				a.shutdownFramework(id)
			}
		}
		for _, r := range a.runs {
			if r.exec == nil && r.proc == nil && !r.exited && !m.opts.Simulated {
				r.interrupted = true
				r.cancel()
			}
		}
		for _, e := range a.executors {
			if e.stream != nil {
				e.stream.cut()
				e.stream = nil
			}
		}
	})
	if notFound != nil {
		return notFound
	}
	return err
}

// StartAgent restarts a stopped agent with its work directory. The agent
// recovers: it waits until its executors have subscribed again, at most
// Options.ExecutorReregistrationTimeout, kills those that have not (their tasks
// become TASK_GONE, or TASK_LOST), and then registers with the master. A real
// agent always waits for the full timeout; this one continues as soon as all
// executors are back.
func (m *Mesos) StartAgent(id string) error {
	var err error
	notFound := m.withAgent(id, func(a *agent) {
		if a.phase != agentDown {
			err = fmt.Errorf("localmesos: agent %q is not stopped", id)
			return
		}
		m.log.Info("agent started", "agent", id)
		for _, e := range a.executors {
			e.recover()
		}
		a.phase = agentRecovering
		a.recovery = m.after(m.opts.ExecutorReregistrationTimeout, func() {
			a.expireLostExecutors()
			a.recoveryDone()
		})
		a.recoveredAll()
	})
	if notFound != nil {
		return notFound
	}
	return err
}

// RestartAgent calls StopAgent and then StartAgent.
func (m *Mesos) RestartAgent(id string) error {
	if err := m.StopAgent(id); err != nil {
		return err
	}
	return m.StartAgent(id)
}

// recover restores an executor that a restarted agent has found in its work
// directory.
func (e *executor) recover() {
	e.agent.m.cancel(e.registration)
	switch {
	case e.exited && e.state != terminated:
		e.terminate()
	case e.orphan: // its framework is not in the work directory
		e.destroy()
		e.remove()
	case e.state == running:
		e.state = registering
		for _, r := range e.tasks {
			r.queued = false // the executor will report whether it was delivered
		}
	}
}

// recoveredAll completes the recovery once every executor has reconnected.
func (a *agent) recoveredAll() {
	for _, e := range a.executors {
		if e.state == registering {
			return
		}
	}
	a.recoveryDone()
}

func (a *agent) recoveryDone() {
	if a.phase == agentRecovering {
		a.m.cancel(a.recovery)
		a.phase = agentUp
		a.m.reregister(a)
	}
}

// expireLostExecutors kills executors that did not reconnect to their restarted agent.
func (a *agent) expireLostExecutors() {
	state := func(e *executor) mesos.TaskState {
		if (&framework{info: a.frameworks[e.frameworkID]}).partitionAware() {
			return mesos.TASK_GONE
		}
		return mesos.TASK_LOST
	}
	for _, e := range a.executors {
		if e.state == registering {
			e.expire(termination{state(e), mesos.REASON_EXECUTOR_REREGISTRATION_TIMEOUT,
				"Executor did not reregister within " + formatDuration(a.m.opts.ExecutorReregistrationTimeout)})
		}
	}
}

func (m *Mesos) withAgent(id string, f func(*agent)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	a := m.agent(id)
	if a == nil || !m.master.gone[id].IsZero() {
		return fmt.Errorf("localmesos: no agent %q", id)
	}
	f(a)
	return nil
}

func address(hostport string) mesos.Address {
	host, port, _ := net.SplitHostPort(hostport)
	n, _ := strconv.Atoi(port)
	return mesos.Address{Hostname: &host, IP: &host, Port: int32(n)}
}
