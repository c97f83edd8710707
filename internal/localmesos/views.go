package localmesos

import (
	"maps"
	"slices"
	"strings"
)

// This file lets tests inspect a Mesos without going through HTTP. Each view is a copy, which is taken with the lock
// held.

// TaskView describes a task. It combines what the master and the agent know.
type TaskView struct {
	ID          string
	FrameworkID string
	AgentID     string
	State       string // for example TASK_RUNNING; the latest, even if not acknowledged
	Sandbox     string // absolute path; empty if the task never reached its agent
	PID         int    // the task's process or executor, which leads its own group; 0 before the start
	Unacked     int    // number of unacknowledged updates
	User        string // the Unix user that a real agent would run it as
}

// ExecutorView describes an executor of a framework. Command tasks have none.
type ExecutorView struct {
	AgentID   string
	State     string // REGISTERING, RUNNING, TERMINATING or TERMINATED
	Connected bool   // has a stream
	Sandbox   string // absolute path
	PID       int    // the executor's process, which leads a session; 0 before the start
}

// Executors returns the executors of all agents, ordered by agent and id, with
// completed ones last.
func (m *Mesos) Executors() (list []ExecutorView) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.agents {
		current := slices.SortedFunc(maps.Values(a.executors), func(x, y *executor) int {
			return strings.Compare(x.executorID+"\x00"+x.frameworkID, y.executorID+"\x00"+y.frameworkID)
		})
		for _, e := range slices.Concat(current, a.completedExecutors) {
			list = append(list, ExecutorView{
				AgentID: a.id, State: e.state.String(), Connected: e.stream != nil, Sandbox: e.sandbox, PID: e.pid,
			})
		}
	}
	return list
}

// FrameworkView describes a framework.
type FrameworkView struct {
	ID, Name  string
	Connected bool
	Completed bool // torn down, or its failover timeout has passed
	Tasks     int  // number of current tasks
	Offers    int  // number of outstanding offers
}

// AgentView describes an agent.
type AgentView struct {
	ID, Hostname string
	Connected    bool // the leading master lists the agent, and can reach it
}

// Tasks returns all tasks that a master or an agent knows, by id. Completed
// tasks are limited to 1000 per framework and per agent.
func (m *Mesos) Tasks() []TaskView {
	m.mu.Lock()
	defer m.mu.Unlock()
	// A task ID may have been used more than once. Current records come last, so they replace the completed ones.
	views := map[taskKey]TaskView{}
	for _, all := range []map[string]*framework{m.master.completed, m.master.frameworks} {
		for _, f := range all {
			for _, t := range slices.Concat(f.completed, slices.Collect(maps.Values(f.unreachable)), f.sortedTasks()) {
				views[taskKey{f.id, t.id()}] = t.view()
			}
		}
	}
	for _, a := range m.agents {
		for _, at := range a.completedTasks {
			at.addToViews(views)
		}
		for _, e := range slices.Concat(a.completedExecutors, slices.Collect(maps.Values(a.executors))) {
			for _, at := range e.completed {
				at.addToViews(views)
			}
		}
		for _, at := range a.tasks {
			at.addToViews(views)
		}
	}
	return slices.SortedFunc(maps.Values(views), func(x, y TaskView) int {
		return strings.Compare(x.ID+"\x00"+x.FrameworkID, y.ID+"\x00"+y.FrameworkID)
	})
}

// addToViews adds what the agent knows about the task to its view, and creates the view if the master does not know the task.
// It leaves alone the view of a task with the same ID on another agent.
func (at *agentTask) addToViews(views map[taskKey]TaskView) {
	key := taskKey{at.frameworkID, at.id()}
	v, ok := views[key]
	if !ok {
		v = TaskView{ID: at.id(), FrameworkID: at.frameworkID, AgentID: at.agent.id, State: at.state.String()}
	}
	if v.AgentID == at.agent.id {
		v.Sandbox, v.PID = at.sandbox, at.pid
		v.Unacked = len(at.pending)
		v.User = at.user
		views[key] = v
	}
}

// view returns what the master knows about the task.
func (t *task) view() TaskView {
	return TaskView{ID: t.id(), FrameworkID: t.frameworkID, AgentID: t.agent.id, State: t.state.String()}
}

// Frameworks returns all frameworks that the leading master knows, by ID, with the completed ones last.
func (m *Mesos) Frameworks() []FrameworkView {
	m.mu.Lock()
	defer m.mu.Unlock()
	offers := map[*framework]int{}
	for _, o := range m.master.offers {
		offers[o.framework]++
	}
	var list []FrameworkView
	for _, f := range slices.Concat(sortedFrameworks(m.master.frameworks), sortedFrameworks(m.master.completed)) {
		list = append(list, FrameworkView{
			ID: f.id, Name: f.info.Name, Connected: f.stream != nil, Completed: m.master.completed[f.id] == f,
			Tasks: len(f.tasks), Offers: offers[f],
		})
	}
	return list
}

// Agents returns all agents, ordered by number.
func (m *Mesos) Agents() []AgentView {
	m.mu.Lock()
	defer m.mu.Unlock()
	return describeAll(m.agents, func(a *agent) AgentView { return AgentView{ID: a.id, Hostname: a.hostname, Connected: a.connected} })
}
