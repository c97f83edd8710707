package backend

import (
	"iter"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file translates between an application's records in the replicated state and the tasks that the engine and Spark
// know.

// record implements framework.Record for an application. The engine's tasks are the application's fsm.Executor records,
// which stand for executors in coarse-grained mode and for tasks in fine-grained mode.
type record struct {
	state   *fsm.State
	appID   string
	fixedID bool // the properties prescribe the framework ID
}

// Framework returns the committed state of the framework, or the zero value if the application is not registered.
func (r record) Framework() fsm.Framework {
	if a, found := r.state.App(r.appID); found {
		return a.Framework
	}
	return fsm.Framework{}
}

// Unused reports whether the framework ID may be replaced: it was chosen at random, and no subscription has been
// committed for it.
func (r record) Unused() bool { return !r.fixedID && r.Framework().State == fsm.FrameworkNew }

// EventCommand returns the command that records an event of the application's framework.
func (r record) EventCommand(e *fsmpb.FrameworkEvent) (fsmpb.Number, proto.Message) {
	return fsmpb.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: r.appID, Event: e}
}

// StatusCommand returns the command that records status updates of the application's tasks.
func (r record) StatusCommand(all []*fsm.Status) (fsmpb.Number, proto.Message) {
	return fsmpb.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{AppId: r.appID, Statuses: all}
}

// Task returns the committed state of a task. An unknown task counts as ended.
func (r record) Task(id string) framework.Task {
	if e, found := r.state.Executor(r.appID, id); found {
		t := taskOf(e)
		t.Recorded = true
		return t
	}
	return framework.Task{ID: id}
}

// VisitLiveTasks visits the tasks that have not ended, until visit returns false.
func (r record) VisitLiveTasks(visit func(framework.Task) bool) {
	r.state.View().Live(r.appID, func(e *fsm.Executor) bool { return visit(taskOf(e)) })
}

// TaskOf returns the task that a change concerns, or false if it concerns none of this application's.
func (r record) TaskOf(c *fsm.Change) (framework.Task, bool) {
	if c.Executor == nil || c.ID != r.appID {
		return framework.Task{}, false
	}
	t := taskOf(c.Executor)
	t.JustLaunched = c.Event == fsm.EventLaunch
	return t, true
}

// taskOf reduces an executor's state to what the engine must do about its Mesos task: keep it, kill it, or nothing.
func taskOf(e *fsm.Executor) framework.Task {
	t := framework.Task{ID: e.TaskID(), AgentID: e.AgentID}
	switch {
	case e.State == fsm.ExecutorDraining:
		t.State = framework.TaskKilling
	case !e.State.Terminal():
		t.State = framework.TaskLive
	}
	return t
}

// taskState converts the state of an executor or a task to Spark's task state. One that is being killed counts as
// running until it has ended.
func taskState(s fsm.ExecutorState) mesosutil.SparkTaskState {
	switch s {
	case fsm.ExecutorLaunching, fsm.ExecutorStarting:
		return mesosutil.TaskLaunching
	case fsm.ExecutorRunning, fsm.ExecutorDraining:
		return mesosutil.TaskRunning
	case fsm.ExecutorFinished:
		return mesosutil.TaskFinished
	case fsm.ExecutorFailed:
		return mesosutil.TaskFailed
	case fsm.ExecutorKilled:
		return mesosutil.TaskKilled
	}
	return mesosutil.TaskLost
}

// executorsOf yields the executors of an application that the state still keeps, by number.
func executorsOf(v *fsm.View, appID string) iter.Seq[*fsm.Executor] {
	return func(yield func(*fsm.Executor) bool) { v.Executors(appID, yield) }
}

// liveOf yields the executors of an application that have not ended, by number.
func liveOf(v *fsm.View, appID string) iter.Seq[*fsm.Executor] {
	return func(yield func(*fsm.Executor) bool) { v.Live(appID, yield) }
}
