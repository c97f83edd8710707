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

// This file has an agent's state, and its handling of the master's requests. Except for addAgent and withAgent, the
// methods that use the agent's state expect Mesos.mu to be held.

// agent is a Mesos agent, together with the leading master's view of it. The fields are guarded by Mesos.mu, except for
// endpoint and for those that never change.
type agent struct {
	// The agent's own state, which survives master failovers.
	m                  *Mesos
	id                 string
	number             int // starts at 1, as in slave(1)
	hostname           string
	total              mesos.Resources
	attributes         []mesos.Attribute
	tasks              map[taskKey]*agentTask // not ended, or with unacknowledged updates
	completedTasks     []*agentTask           // command tasks, ended and acknowledged, oldest first
	executors          map[executorKey]*executor
	completedExecutors []*executor                     // oldest first
	frameworks         map[string]*mesos.FrameworkInfo // those with tasks or executors on this agent
	partitioned        bool                            // it cannot reach any master
	draining           bool                            // an operator has had its tasks killed; it gets no offers
	drainingAt         time.Time
	deactivated        bool // an operator has stopped its offers; its tasks keep running
	phase              agentPhase
	recoveryTimer      *time.Timer // ends the wait for executors in agentRecovering
	endpoint           endpoint

	// The leading master's view of the agent.
	registered     bool // listed by the master
	connected      bool // reachable from the master
	registeredAt   time.Time
	knownExecutors map[executorKey]*executor // those whose resources the master counts as used
	used           mesos.Resources           // by running tasks and known executors
	offered        mesos.Resources
	pendingKills   []pendingKill // requested while the agent was disconnected

	// Maintenance; see maintenance.go.
	unavailability *mesos.Unavailability    // nil unless maintenance is scheduled
	inverseOffers  map[string]*inverseOffer // by framework ID
}

// taskKey and executorKey include the ID of the framework, because the IDs of tasks and executors are unique only
// within their framework.
type (
	taskKey     struct{ framework, task string }
	executorKey struct{ framework, executor string }
)

// pendingKill is a KILL that the master passes on when the task's agent re-registers.
type pendingKill struct {
	framework, task string
	policy          *mesos.KillPolicy
}

// addAgent creates the agent at index i and registers it.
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
		tasks: map[taskKey]*agentTask{}, executors: map[executorKey]*executor{},
		knownExecutors: map[executorKey]*executor{}, frameworks: map[string]*mesos.FrameworkInfo{},
	}
	m.agents = append(m.agents, a)
	m.agentsByID[a.id] = a
	m.reregister(a)
	return nil
}

// agent returns the agent with this ID, or nil.
func (m *Mesos) agent(id string) *agent { return m.agentsByID[id] }

// free returns the resources that are neither used nor offered.
func (a *agent) free() mesos.Resources {
	return a.total.Minus(a.used...).Minus(a.offered...)
}

// pid returns the agent's address in the format of libprocess. All agents here
// share the master's address and differ only in the name, as in mesos-local.
func (a *agent) pid() string {
	return fmt.Sprintf("slave(%d)@%s", a.number, a.m.servers[0].addr)
}

// url returns the address of the agent's endpoints, as offers carry it.
func (a *agent) url() *mesos.URL {
	return &mesos.URL{Scheme: "http", Address: address(a.m.servers[0].addr), Path: new(fmt.Sprintf("/slave(%d)", a.number))}
}

// launch starts a task without blocking. For a task with an executor, newExecutor says whether the master expects a new
// executor to be started.
func (a *agent) launch(f *framework, t *task, newExecutor bool) {
	at := &agentTask{info: t.info, resources: t.resources, state: mesos.TASK_STAGING}
	a.frameworks[f.id] = f.info
	a.tasks[taskKey{f.id, t.id()}] = at
	at.user = taskUser(f, t.info)
	if a.lacksUser(at.user) {
		a.dropForMissingUser(f, at)
		return
	}
	if t.info.Executor != nil {
		a.launchOnExecutor(f, t, at, newExecutor)
		return
	}
	at.container = a.newContainer(f.id, t.id(), t.role)
	a.m.startCommandTask(at)
}

// kill kills a task, if the agent still has it. The agent forgets a task only after it has ended.
func (a *agent) kill(frameworkID, taskID string, policy *mesos.KillPolicy) {
	if at := a.tasks[taskKey{frameworkID, taskID}]; at != nil {
		at.kill(policy)
	}
}

// shutdownFramework ends all tasks and executors of a framework on this agent. It sends no status updates, because the
// framework has been removed, or has been told already that the tasks are lost.
func (a *agent) shutdownFramework(id string) {
	for key, at := range a.tasks {
		if key.framework == id {
			at.abandon()
		}
	}
	for key, e := range a.executors {
		if key.framework == id {
			e.abandon()
		}
	}
	a.removeIdleFramework(id)
}

// taskUser returns the Unix user that a real agent would run a task as.
func taskUser(f *framework, t *mesos.TaskInfo) string {
	return cmp.Or(t.GetCommand().GetUser(), t.GetExecutor().GetCommand().GetUser(), f.info.User)
}

// lacksUser reports whether user is among the agent's AgentOptions.MissingUsers.
func (a *agent) lacksUser(user string) bool {
	agentOpts := a.m.opts.AgentOptions
	return a.number <= len(agentOpts) && slices.Contains(agentOpts[a.number-1].MissingUsers, user)
}

// dropForMissingUser ends a task whose user the agent lacks, with the message of a real agent that cannot create the
// sandbox.
func (a *agent) dropForMissingUser(f *framework, at *agentTask) {
	key := executorKey{f.id, cmp.Or(at.info.GetExecutor().GetExecutorID().Value, at.id())}
	a.dropTask(f, key, at, fmt.Sprintf("Failed to create executor directory '%s': Failed to chown directory to '%s': No such user '%[2]s'",
		a.sandbox(f.id, key.executor, uuid.NewString()), at.user))
	if at.info.Executor != nil {
		a.m.sendFailure(f, a, key.executor, unknownStatus)
	}
}

// withAgent calls f for the agent with this ID, with mu held. It returns an error if there is no such agent, or if it
// is marked gone.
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

// address converts host:port, which must be valid, to a Mesos address. The host serves as both name and IP address.
func address(hostport string) mesos.Address {
	host, port, _ := net.SplitHostPort(hostport)
	n, _ := strconv.Atoi(port)
	return mesos.Address{Hostname: &host, IP: &host, Port: int32(n)}
}
