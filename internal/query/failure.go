package query

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
)

// A failure is described at three levels of detail. Reason is the full explanation, with Mesos' message and the
// driver's own error. LastFailure and AttemptFailure are short, and prefer the driver's error. FailureCause also masks
// the details that vary, so that drivers that failed in the same way can be grouped and searched.

// sigkillMessage matches Mesos' message for a process that has received a SIGKILL (137 is 128 + 9). In a failed task,
// that signal did not come from Mesos.
var sigkillMessage = regexp.MustCompile(`signal Killed$|status 137$`)

// Reason returns why a driver is in its state, or "". If its latest attempt failed, the reason includes the
// driver's own error message.
func Reason(d *fsm.Driver) string {
	a := d.Current()
	if d.AwaitsAgent() {
		return Redact(silenceReason(d))
	}
	if failed := agenthealth.FailedLaunches(d); d.TimedOut && len(failed) > 0 {
		return Redact(d.Reason + "; an earlier launch had failed: " + AttemptFailure(failed[0]))
	}
	failed := d.State == fsm.DriverFailed || d.State == fsm.DriverRetrying || d.State == fsm.DriverLost
	if !isEndReported(a) || !failed {
		return Redact(d.Reason)
	}
	before, fromMesos := cutMesosMessage(d, a) // the fuller explanation replaces Mesos' message
	if !fromMesos {
		return Redact(d.Reason)
	}
	return Redact(before + describeEnd(a) + otherLaunchErrors(d))
}

// cutMesosMessage returns d.Reason without Mesos' last message about the attempt a, and reports whether the reason comes
// from that message rather than from the cluster, as after a time limit. An empty reason counts as Mesos'. The records
// of all releases, 0.1.0 to this one, have only the text to tell that by; see explainEnd in package fsm.
func cutMesosMessage(d *fsm.Driver, a *fsm.Attempt) (before string, fromMesos bool) {
	before, found := strings.CutSuffix(d.Reason, a.Last.Message)
	return before, found || d.Reason == ""
}

// otherLaunchErrors lists the errors of the earlier launches that differ from that of a driver's last launch, which has
// failed too. The last agent may have been a broken one, so its error may not be what is wrong with the driver.
func otherLaunchErrors(d *fsm.Driver) (text string) {
	if last := d.Current(); taskfault.LaunchFailed(last.Last, last.StartedMs != 0) {
		seen := map[string]bool{NormalizeCause(AttemptFailure(last)): true}
		for _, a := range agenthealth.FailedLaunches(d) {
			if cause := NormalizeCause(AttemptFailure(a)); !seen[cause] {
				seen[cause] = true
				text += "; before that, on " + cmp.Or(a.AgentHost, a.AgentID) + ": " + AttemptFailure(a)
			}
		}
	}
	return text
}

// isEndReported reports whether Mesos has reported the end of the attempt a, which may be nil. An attempt can end
// without such a report, if Mesos has removed the framework.
func isEndReported(a *fsm.Attempt) bool {
	return a != nil && a.Last != nil && !fsm.TaskState(a.Last.State).Alive()
}

// describeEnd returns the full, unredacted explanation of why a has ended. a.Last must not be nil.
func describeEnd(a *fsm.Attempt) string {
	status, driverError := endMessages(a)
	if driverError != "" {
		status += ": " + driverError
	}
	return status
}

// AttemptFailure returns a short reason for an attempt's failure, preferring the driver's own error message.
func AttemptFailure(a *fsm.Attempt) string {
	status, driverError := endMessages(a)
	return Redact(cmp.Or(driverError, status))
}

// endMessages returns the two explanations of why a has ended: status is based on Mesos' last update, and driverError
// comes from the attempt's output. If the driver was not at fault, its last output is not the reason, and driverError
// is empty.
func endMessages(a *fsm.Attempt) (status, driverError string) {
	st := Status(a.Last)
	status, _, _ = strings.Cut(cmp.Or(st.Message, st.State), "\n")
	if taskfault.LaunchFailed(a.Last, a.StartedMs != 0) { // Mesos quotes Docker's stderr, whose first line may be a mere warning
		status = strings.Join(strings.Fields(cmp.Or(st.Message, st.State)), " ")
	}
	agent := cmp.Or(a.AgentHost, a.AgentID)
	switch {
	case st.State == mesos.TASK_FAILED.String() && sigkillMessage.MatchString(status):
		return status + "; perhaps its host ran out of memory", ""
	case taskfault.LacksUser(a.Last, a.StartedMs != 0):
		return Redact(taskfault.ExplainUser(a.Last, agent)), ""
	case taskfault.LaunchTimedOut(a.Last):
		return status + "; the agent gave up waiting for the container, probably because its image or its files were slow to download. " +
			"Pull the image beforehand, or raise --executor_registration_timeout on the agent", ""
	case taskfault.IsHostReboot(a.Last, a.StartedMs != 0):
		return "the host of agent " + agent + " rebooted: " + status, ""
	case st.State == mesos.TASK_UNKNOWN.String():
		return "Mesos no longer knows the task or its agent " + agent, ""
	case st.State == mesos.TASK_GONE.String() && st.Reason == mesos.REASON_RECONCILIATION.String():
		return "agent " + agent + " no longer knows the task, so how it ended is unknown", ""
	case !a.Last.HasReason: // the cases below need a reason
	case strings.HasPrefix(st.Reason, "REASON_AGENT_REMOVED"):
		return "Mesos lost agent " + agent + ": " + status, ""
	case strings.HasPrefix(st.Reason, "REASON_CONTAINER_LIMITATION"):
		return status, ""
	}
	if a.Failure != nil && !strings.Contains(status, a.Failure.Reason) {
		driverError = a.Failure.Reason
	}
	if driverError != "" && st.Reason == mesos.REASON_CONTAINER_LAUNCH_FAILED.String() {
		return driverError, "" // Mesos' message only adds that the container did not start
	}
	if driverError == "" && a.StartedMs == 0 && st.Reason == mesos.REASON_EXECUTOR_TERMINATED.String() {
		status += "; the job had not started, and the agent's log says why" // Mesos' message may be only "Executor terminated"
	}
	return status, driverError
}

// FailureCause returns the reason for a driver's last failure, without the details that vary between similar failures:
// IDs, hosts, numbers and times. It returns "" whenever LastFailure does.
func FailureCause(d *fsm.Driver) string {
	text, a := lastFailure(d)
	if text == "" {
		return ""
	}
	for _, name := range []string{a.TaskID, d.ID, a.AgentHost, a.AgentID} {
		if strings.ContainsAny(name, ".0123456789") { // cannot be mistaken for an ordinary word
			text = strings.ReplaceAll(text, name, placeholder)
		} else if name != "" {
			text = strings.ReplaceAll(text, "agent "+name, "agent "+placeholder)
		}
	}
	return NormalizeCause(text)
}

// LastFailure returns a short reason for a driver's last failure, even if it has been restarted since. It returns "" if
// the driver has not failed, or has since finished or been killed by a user.
func LastFailure(d *fsm.Driver) string {
	text, _ := lastFailure(d)
	return text
}

// lastFailure implements LastFailure, and also returns the attempt that the text describes. If the text is the driver's
// own Reason, that attempt is empty. It is nil if the driver has no failure to report.
func lastFailure(d *fsm.Driver) (string, *fsm.Attempt) {
	endedInFailure := d.State.Terminal() && d.State != fsm.DriverFinished && d.State != fsm.DriverKilled
	switch {
	case d.State == fsm.DriverKilled && d.TimedOut:
		return Redact(d.Reason), &fsm.Attempt{}
	case d.State == fsm.DriverRetrying, endedInFailure:
		if a := d.Current(); isEndReported(a) {
			if _, fromMesos := cutMesosMessage(d, a); fromMesos {
				return AttemptFailure(a), a
			}
		}
		return Redact(d.Reason), &fsm.Attempt{}
	case d.State.Active() && d.Retries > 0:
		for _, a := range slices.Backward(d.Attempts) {
			if isEndReported(a) {
				return AttemptFailure(a), a
			}
		}
	}
	return "", nil
}

// Group is a set of drivers that failed for the same reason.
type Group[D any] struct {
	Cause   string `json:"cause"`
	Drivers []D    `json:"drivers"`
}

// GroupByCause groups drivers by cause. Groups are ordered by their first driver.
func GroupByCause[D any](drivers []D, cause func(D) string) []Group[D] {
	groups, indexOf := []Group[D]{}, make(map[string]int)
	for _, d := range drivers {
		text := cause(d)
		i, known := indexOf[text]
		if !known {
			i = len(groups)
			indexOf[text] = i
			groups = append(groups, Group[D]{Cause: text})
		}
		groups[i].Drivers = append(groups[i].Drivers, d)
	}
	return groups
}
