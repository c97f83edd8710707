package dispatcher

import (
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

// record implements framework.Record for the dispatcher's framework. It translates in both directions: from drivers to
// the tasks that the engine watches and kills, and from the engine's events and statuses to commands. It has no state
// of its own, and is safe for concurrent use.
type record struct{ svc *Service }

// Framework returns the committed state of the dispatcher's framework.
func (r record) Framework() fsm.Framework { return r.svc.state.Framework() }

// Unused reports whether nothing has ever run under the framework's id.
func (r record) Unused() bool { return r.svc.hasUnusedFramework() }

// EventCommand returns the command that records an event of the framework.
func (record) EventCommand(e *fsmpb.FrameworkEvent) (fsmpb.Number, proto.Message) {
	return fsmpb.NumberFrameworkEvent, e
}

// StatusCommand returns the command that records statuses. It first rewrites, in place, the statuses that would blame a
// driver for a failure of its agent or of the nodes, and redacts their messages. The leader does this rather than the
// state machine, because it takes the driver's description and this node's configuration.
func (r record) StatusCommand(all []*fsm.Status) (fsmpb.Number, proto.Message) {
	repeatFailedLaunches(all)
	r.svc.deferReconciledFailures(all)
	for _, st := range all {
		killedOrGone := st.State == int32(fsmpb.TaskKilled) || st.State == int32(fsmpb.TaskGoneByOperator)
		drained := hasReason(st, mesos.REASON_AGENT_DRAINING) && killedOrGone
		if drained { // nobody has killed the driver: it is lost with the agent
			st.State = int32(fsmpb.TaskGoneByOperator)
		}
		d, found := r.svc.state.Driver(fsm.DriverOfTask(st.TaskId))
		if !found {
			continue
		}
		switch _, a := d.Attempt(st.TaskId); {
		case a == nil:
		case a.EndedMs != 0 && a.Last.GetMessage() != "":
			// The agent was lost and is back. Keep the original reason: this status only adds how the task
			// ended.
			st.Message = a.Last.Message
			st.HasReason, st.Reason = a.Last.HasReason, a.Last.Reason
		case a.StartedMs == 0 && (drained || mayRelaunch(d, st)):
			// The driver has not started. A dropped launch returns to the queue without counting as a failure.
			st.State = int32(fsmpb.TaskDropped)
		}
		if st.State != int32(fsmpb.TaskFinished) { // Mesos may quote a URI, an image or a volume that contains a secret
			st.Message = r.svc.redact(d.Spec, st.Message)
		}
	}
	return fsmpb.NumberRecordStatuses, &fsmpb.RecordStatuses{Statuses: all}
}

// repeatFailedLaunches replaces a status of the master that follows the agent's report of a failed launch in the same
// batch, as happens after a failover, by a copy of that report. The state doesn't show the failure yet, and the master's
// status would hide its reason.
func repeatFailedLaunches(all []*fsm.Status) {
	failed := make(map[string]*fsm.Status)
	for i, st := range all {
		if taskfault.LaunchFailed(st, false /* started */) {
			failed[st.TaskId] = st
		} else if report := failed[st.TaskId]; report != nil && len(st.Uuid) == 0 {
			all[i] = proto.CloneOf(report)
		}
	}
}

// mayRelaunch reports whether st is a failed launch after which a driver that has not been seen to start returns to the
// queue.
func mayRelaunch(d *fsm.Driver, st *fsm.Status) bool {
	return taskfault.LaunchFailed(st, false /* started */) && len(agenthealth.FailedLaunches(d)) < agenthealth.MaxRelaunches
}

// hasReason reports whether Mesos has given this reason for st.
func hasReason(st *fsm.Status, reason mesos.TaskStatus_Reason) bool {
	return st.HasReason && st.Reason == int32(reason)
}

// Task returns the task with this id. Unless it is the current attempt of an active driver, its state is the zero
// value, framework.TaskEnded.
func (r record) Task(id string) framework.Task {
	if d, found := r.svc.state.Driver(fsm.DriverOfTask(id)); found {
		if t, ok := taskOf(d); ok && t.ID == id {
			return t
		}
		// If Mesos has rejected the launch, a live task with this id is not the one that the record describes.
		_, a := d.Attempt(id)
		return framework.Task{ID: id, Recorded: a != nil && fsm.TaskState(a.Last.GetState()) != fsmpb.TaskError}
	}
	return framework.Task{ID: id}
}

// VisitLiveTasks visits the current task of every active driver until visit returns false. This is how a new leader
// learns of the kills that were committed before its term.
func (r record) VisitLiveTasks(visit func(framework.Task) bool) {
	r.svc.state.View().Active(func(d *fsm.Driver) bool {
		t, ok := taskOf(d)
		return !ok || visit(t)
	})
}

// TaskOf returns the task that a change of a driver concerns, as of that change. The engine starts to send KILL when
// the task is framework.TaskKilling (see taskOf), and drops its pending calls when the task is framework.TaskEnded.
func (r record) TaskOf(c *fsm.Change) (framework.Task, bool) {
	if c.Driver == nil {
		return framework.Task{}, false
	}
	t, ok := taskOf(c.Driver)
	if !ok && c.TaskID != "" { // the attempt that changed has ended; the zero State is framework.TaskEnded
		return framework.Task{ID: c.TaskID}, true
	}
	t.JustLaunched = c.Event == fsm.EventLaunch
	return t, ok
}

// taskOf returns the task of a driver's current attempt, or false if the driver is not active.
//
// This is where the driver state KILLING becomes framework.TaskKilling, the engine's word for a task that it must send
// KILL for. It is unrelated to fsmpb.TaskKilling, which is Mesos' TASK_KILLING. The whole trail of a kill, from
// Service.Kill to the final status, is described beside the table driverLifecycle in fsm/driver_lifecycle.go.
func taskOf(d *fsm.Driver) (framework.Task, bool) {
	a := d.Current()
	if !d.State.Active() || a == nil {
		return framework.Task{}, false
	}
	t := framework.Task{ID: a.TaskID, AgentID: a.AgentID, State: framework.TaskLive}
	if d.State == fsm.DriverKilling {
		t.State = framework.TaskKilling
	}
	return t, true
}
