package query

import (
	"cmp"
	"regexp"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
)

// killed matches Mesos' message for a SIGKILL that Mesos did not send.
var killed = regexp.MustCompile(`signal Killed$|status 137$`)

// Reason returns why a driver is in its state, or "". If its latest attempt failed, the reason includes the
// driver's own error message.
func Reason(d *fsm.Driver) string {
	a := d.Current()
	if !endReported(a) || d.State != fsm.DriverFailed && d.State != fsm.DriverRetrying && d.State != fsm.DriverLost {
		return Redact(d.Reason)
	}
	before, found := strings.CutSuffix(d.Reason, a.Last.Message)
	if !found && d.Reason != "" {
		return Redact(d.Reason)
	}
	return Redact(before + end(a))
}

// endReported reports whether Mesos has reported the end of an attempt. It never will if it has removed the framework.
func endReported(a *fsm.Attempt) bool {
	return a != nil && a.Last != nil && !fsm.TaskState(a.Last.State).Alive()
}

// end returns the full explanation of why an attempt ended.
func end(a *fsm.Attempt) string {
	status, said := ended(a)
	if said != "" {
		status += ": " + said
	}
	return status
}

// AttemptFailure returns a short reason for an attempt's failure, preferring the driver's own error message.
func AttemptFailure(a *fsm.Attempt) string {
	status, said := ended(a)
	return Redact(cmp.Or(said, status))
}

// ended returns Mesos' and the driver's explanations of why an attempt ended. If the driver was not at fault, its
// last output is not the reason, and said is empty.
func ended(a *fsm.Attempt) (status, said string) {
	st := Status(a.Last)
	status, _, _ = strings.Cut(cmp.Or(st.Message, st.State), "\n")
	agent := cmp.Or(a.AgentHost, a.AgentID)
	switch {
	case st.State == mesos.TASK_FAILED.String() && killed.MatchString(status):
		return status + "; perhaps its host ran out of memory", ""
	case taskfault.LacksUser(a.Last, a.StartedMs != 0):
		return Redact(taskfault.ExplainUser(a.Last, agent)), ""
	case taskfault.Rebooted(a.Last, a.StartedMs != 0):
		return "the host of agent " + agent + " rebooted: " + status, ""
	case st.State == mesos.TASK_UNKNOWN.String():
		return "Mesos no longer knows the task or its agent " + agent, ""
	case st.State == mesos.TASK_GONE.String() && st.Reason == mesos.REASON_RECONCILIATION.String():
		return "agent " + agent + " no longer knows the task, so how it ended is unknown", ""
	case !a.Last.HasReason:
	case strings.HasPrefix(st.Reason, "REASON_AGENT_REMOVED"):
		return "Mesos lost agent " + agent + ": " + status, ""
	case strings.HasPrefix(st.Reason, "REASON_CONTAINER_LIMITATION"):
		return status, ""
	}
	if a.Failure != nil && !strings.Contains(status, a.Failure.Reason) {
		said = a.Failure.Reason
	}
	if said != "" && st.Reason == mesos.REASON_CONTAINER_LAUNCH_FAILED.String() {
		return said, "" // Mesos' message only adds that the container did not start
	}
	return status, said
}
