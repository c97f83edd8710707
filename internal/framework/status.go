package framework

import (
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// This file converts and interprets single task statuses. updates.go takes them to the log.

// StatusOf converts a TaskStatus to its stored form. It makes the strings valid UTF-8, which Mesos does not
// guarantee. Otherwise a status that cannot be encoded would end the session, and Mesos would resend it forever.
func StatusOf(st *mesos.TaskStatus) *fsm.Status {
	clip := func(s string) string { return fsmpb.Clip(s, maxStringBytes) }
	out := &fsm.Status{
		TaskId: clip(st.TaskID.Value), State: int32(st.GetState()), Message: clip(st.GetMessage()),
		AgentId: clip(st.GetAgentID().GetValue()), ExecutorId: clip(st.GetExecutorID().GetValue()),
		Timestamp: st.GetTimestamp(), Uuid: st.UUID,
	}
	if st.Source != nil {
		out.HasSource, out.Source = true, int32(*st.Source)
	}
	if st.Reason != nil {
		out.HasReason, out.Reason = true, int32(*st.Reason)
	}
	if st.Healthy != nil {
		out.HasHealthy, out.Healthy = true, *st.Healthy
	}
	return out
}

// IsConclusive reports whether a status with this state and UUID is the last that is worth waiting for: either the
// task's final update, or the master's report that it doesn't have the task or cannot reach it.
//
// A status without a UUID comes from the master and never has data. The master keeps a task until its final update is
// acknowledged. So as long as the master responds to a reconciliation with a state in which executors end their tasks,
// the agent is still going to resend that update.
func IsConclusive(state mesos.TaskState, uuid []byte) bool {
	if state == mesos.TASK_FINISHED || state == mesos.TASK_FAILED || state == mesos.TASK_KILLED {
		return len(uuid) > 0
	}
	return !fsm.TaskState(state).Alive()
}

// reasonText returns the status's reason, or "" if it has none. GetReason would return the enum's first value.
func reasonText(st *mesos.TaskStatus) string {
	if st.Reason == nil {
		return ""
	}
	return st.Reason.String()
}

// redactTaskInfo shortens the message of an agent whose ACLs refuse a task. That message quotes the whole task,
// including its secrets, and would otherwise be logged and stored.
func redactTaskInfo(st *mesos.TaskStatus) {
	const refused = " is not authorized to launch task"
	if prefix, _, found := strings.Cut(st.GetMessage(), refused); found && st.GetState() == mesos.TASK_ERROR {
		st.Message = new(prefix + refused + " " + st.TaskID.Value + " on this agent")
	}
}

// MayStillRun reports whether an ended executor may still be running on an agent that Mesos cannot reach.
func MayStillRun(e *fsm.Executor) bool {
	state := fsm.TaskState(e.Last.GetState())
	return !e.Dropped && (state == fsmpb.TaskUnreachable || state == fsmpb.TaskLost || state == fsmpb.TaskUnknown)
}
