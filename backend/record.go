package backend

import (
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

// record is what the replicated state holds about the framework of an application.
type record struct {
	state   *fsm.State
	appID   string
	fixedID bool // the application brings its framework id
}

func (r record) Framework() fsm.Framework {
	if a, found := r.state.App(r.appID); found {
		return a.Framework
	}
	return fsm.Framework{}
}

func (r record) Unused() bool { return !r.fixedID && r.Framework().State == fsm.FrameworkNew }

func (r record) EventCommand(e *fsmpb.FrameworkEvent) (fsm.Number, proto.Message) {
	return fsm.NumberAppFrameworkEvent, &fsmpb.AppFrameworkEvent{AppId: r.appID, Event: e}
}

func (r record) StatusCommand(all []*fsm.Status) (fsm.Number, proto.Message) {
	return fsm.NumberRecordExecutorStatuses, &fsmpb.RecordExecutorStatuses{AppId: r.appID, Statuses: all}
}

func (r record) Task(id string) framework.Task {
	if e, found := r.state.Executor(r.appID, id); found {
		return taskOf(e)
	}
	return framework.Task{ID: id}
}

func (r record) VisitLiveTasks(visit func(framework.Task) bool) {
	r.state.View().Live(r.appID, func(e *fsm.Executor) bool { return visit(taskOf(e)) })
}

func (r record) TaskOf(c *fsm.Change) (framework.Task, bool) {
	if c.Executor == nil || c.ID != r.appID {
		return framework.Task{}, false
	}
	t := taskOf(c.Executor)
	t.JustLaunched = c.Event == fsm.EventLaunch
	return t, true
}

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
