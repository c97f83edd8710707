package query

import (
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestAFailedAttemptHasAShortAndALongReason(t *testing.T) {
	const oom = "Memory limit exceeded: Requested: 64MB Maximum Used: 64MB"
	said := &fsm.Failure{Reason: "ValueError: no rows", Stderr: "ValueError: no rows"}
	for name, c := range map[string]struct {
		state           mesos.TaskState
		reason          mesos.TaskStatus_Reason
		message, before string
		failure         *fsm.Failure
		short, long     string
	}{
		"an exception":    {message: "Command exited with status 1", failure: said, short: "ValueError: no rows", long: "Command exited with status 1: ValueError: no rows"},
		"given up":        {message: "exited", before: "gave up after 3 retries: ", failure: said, short: "ValueError: no rows", long: "gave up after 3 retries: exited: ValueError: no rows"},
		"silence":         {message: "exited", failure: &fsm.Failure{}, short: "exited", long: "exited"},
		"not fetched":     {reason: mesos.REASON_CONTAINER_LAUNCH_FAILED, message: "Failed to launch container: Failed to fetch all URIs for container '7d86': exited with status 1", failure: &fsm.Failure{Reason: "Failed to fetch 'app.jar'"}, short: "Failed to fetch 'app.jar'", long: "Failed to fetch 'app.jar'"},
		"not yet read":    {message: "exited", short: "exited", long: "exited"},
		"no message":      {short: "TASK_FAILED", long: "TASK_FAILED"},
		"memory limit":    {reason: mesos.REASON_CONTAINER_LIMITATION_MEMORY, message: oom + "\n\nMEMORY STATISTICS: \ncache 4096", failure: said, short: oom, long: oom},
		"killed":          {message: "Command terminated with signal Killed", failure: said, short: "Command terminated with signal Killed; perhaps its host ran out of memory", long: "Command terminated with signal Killed; perhaps its host ran out of memory"},
		"killed by mesos": {state: mesos.TASK_KILLED, message: "Command terminated with signal Killed", short: "Command terminated with signal Killed", long: "Command terminated with signal Killed"},
		"a lost agent":    {reason: mesos.REASON_AGENT_REMOVED, message: "health check timed out", short: "Mesos lost agent h1: health check timed out", long: "Mesos lost agent h1: health check timed out"},
		"a lost history":  {state: mesos.TASK_UNKNOWN, message: "Reconciliation: Task is unknown", short: "Mesos no longer knows the task or its agent h1", long: "Mesos no longer knows the task or its agent h1"},
		"a lost end":      {state: mesos.TASK_GONE, reason: mesos.REASON_RECONCILIATION, message: "Reconciliation: Task is unknown to the agent", short: "agent h1 no longer knows the task, so how it ended is unknown", long: "agent h1 no longer knows the task, so how it ended is unknown"},
	} {
		if c.state == 0 {
			c.state = mesos.TASK_FAILED
		}
		a := &fsm.Attempt{AgentHost: "h1", Failure: c.failure, Last: &fsm.Status{State: int32(c.state), Message: c.message, HasReason: true, Reason: int32(c.reason)}}
		d := &fsm.Driver{State: fsm.DriverFailed, Reason: c.before + c.message, Attempts: []*fsm.Attempt{a}, NextAttempt: 1}
		short, long := AttemptFailure(a), Reason(d)
		if short != c.short {
			t.Errorf("%s: Failure = %q, want %q", name, short, c.short)
		}
		if long != c.long {
			t.Errorf("%s: Reason = %q, want %q", name, long, c.long)
		}
	}
	d := &fsm.Driver{State: fsm.DriverLost, Reason: "the framework was removed", Attempts: []*fsm.Attempt{{Last: &fsm.Status{Message: "x"}}}, NextAttempt: 1}
	if got := Reason(d); got != d.Reason {
		t.Errorf("Reason of a lost driver = %q, want %q", got, d.Reason)
	}
}
