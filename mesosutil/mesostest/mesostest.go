// Package mesostest runs a small Mesos inside a test, as net/http/httptest runs a server.
//
//	m := mesostest.Start(t, mesostest.Options{Agents: 2})
//	// Give m.Addr() to a scheduler, a backend or a node, and wait for its task.
//	task := m.Tasks(mesos.TASK_RUNNING)[0]
//	m.LoseAgent(task.AgentID)
//
// It is the Mesos that "ha-dispatcher dev" runs. It speaks the v1 APIs for schedulers and executors as
// Mesos 1.11 does, on loopback. Tasks are processes of the current user, each in a sandbox. There
// are no containers and no isolation; a task that asks for an image fails.
//
// Packages backend/backendtest and dispatcher/node/nodetest start clusters on it. Where there is no
// test, as in an example, use a [storetest.Program].
package mesostest

import (
	"slices"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Options configures a Mesos. The zero value is one agent that runs real processes.
type Options struct {
	// Agents is the number of agents. Default 1, at most 1000.
	Agents int
	// Resources lists each agent's resources, in the syntax of Mesos' flag: "cpus:8;mem:16384;gpus:1".
	// Default 4 CPUs, 4 GiB of memory, 8 GiB of disk and 1000 ports.
	Resources string
	// Simulated tasks do not run their command, so a test needs no Spark. They are running
	// until their framework kills them, or until [Mesos.EndTask], and have no sandbox or logs. Fine-grained executors
	// are still real processes.
	Simulated bool
	// VirtualTime is for a test within testing/synctest's Test. Mesos then starts no process, and listens on a network in
	// memory; see [Mesos.Network]. Tasks are Simulated, and fine-grained executors need [Mesos.SimulateExecutors].
	VirtualTime bool
}

// Mesos is a master with its agents. Addr and Tasks are safe for concurrent use. The other
// methods can fail the test, so call them from the test's goroutine.
type Mesos struct {
	t       storetest.TB
	cluster *localmesos.Mesos
	virtual *virtualHost // nil in real time
}

// Start starts a Mesos, and returns when its agents are registered. It shuts down, along with all
// its tasks, when the test ends.
func Start(t storetest.TB, opts Options) *Mesos {
	t.Helper()
	if opts.VirtualTime != simnet.InVirtualTime() {
		t.Fatal("mesostest: set Options.VirtualTime if, and only if, you call Start within synctest.Test")
	}
	m := &Mesos{t: t}
	settings := localmesos.Options{Agents: opts.Agents, Resources: opts.Resources, Simulated: opts.Simulated}.WithShortIntervals()
	if opts.VirtualTime {
		m.virtual = newVirtualHost(t)
		settings.Network, settings.Program = m.virtual.network, m.virtual.runExecutor
		settings.Simulated = true
	}
	var err error
	m.cluster, err = localmesos.Start(t.Context(), settings)
	m.check(err)
	t.Cleanup(func() { m.check(m.cluster.Close()) })
	return m
}

// Addr returns the host:port of the master.
func (m *Mesos) Addr() string { return m.cluster.Addr() }

// Task is the state of a task at the time of the call to [Mesos.Tasks].
type Task struct {
	ID      string
	AgentID string
	State   mesos.TaskState

	framework string // task IDs are unique only within a framework
}

// Tasks returns the tasks that are in one of these states, ordered by id. Without states, it
// returns all that were launched, so it shows whether something ran twice. As in Mesos, only the
// last 1000 ended tasks of each framework and agent are kept.
func (m *Mesos) Tasks(states ...mesos.TaskState) []Task {
	var tasks []Task
	for _, v := range m.cluster.Tasks() {
		state := mesos.TaskState(mesos.TaskState_value[v.State])
		if len(states) == 0 || slices.Contains(states, state) {
			tasks = append(tasks, Task{ID: v.ID, AgentID: v.AgentID, State: state, framework: v.FrameworkID})
		}
	}
	return tasks
}

// EndTask ends a running task as if its command had exited with this code: 0 leads to
// TASK_FINISHED, any other to TASK_FAILED. It does not wait for that state. A fine-grained
// task can only be ended by its executor.
func (m *Mesos) EndTask(task Task, exitCode int) {
	m.t.Helper()
	if task.framework == "" {
		m.t.Fatal("mesostest: EndTask needs a task that Mesos.Tasks has returned")
	}
	m.check(m.cluster.EndTask(task.framework, task.ID, exitCode))
}

// LoseAgent cuts an agent off, and the master declares it unreachable at once. Its tasks keep
// running, but frameworks are told that they are unreachable or lost.
func (m *Mesos) LoseAgent(id string) {
	m.t.Helper()
	m.check(m.cluster.LoseAgent(id))
}

// ReturnAgent reconnects a lost agent, which reports its tasks again.
func (m *Mesos) ReturnAgent(id string) {
	m.t.Helper()
	m.check(m.cluster.ReturnAgent(id))
}

// RestartAgent kills an agent's process and starts it again, as in an upgrade. It does not wait for the agent
// to recover. The tasks of a framework that checkpoints keep running, provided that their executor, if they
// have their own, subscribes again within 2 seconds. Those of other frameworks are lost.
func (m *Mesos) RestartAgent(id string) {
	m.t.Helper()
	m.check(m.cluster.RestartAgent(id))
}

// RestartMaster kills the master and starts it again at the same address. It does not wait for the agents
// to register again. Tasks keep running, offers become invalid, and frameworks must subscribe again.
func (m *Mesos) RestartMaster() {
	m.t.Helper()
	m.check(m.cluster.FailoverMaster(m.t.Context()))
}

// check fails the test if err is not nil.
func (m *Mesos) check(err error) {
	if err != nil {
		m.t.Helper()
		m.t.Fatal("mesostest: ", err)
	}
}
