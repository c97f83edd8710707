package taskfault

import (
	"fmt"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestEveryReasonOfMesosHasARow(t *testing.T) {
	for number, name := range mesos.TaskStatus_Reason_name {
		if _, found := reasons[number]; !found {
			t.Errorf("%s has no row", name)
		}
	}
}

// The statuses are those that the master and the agent of Mesos 1.11 send.
func TestEachEndHasItsFault(t *testing.T) {
	const missing = "Abnormal executor termination: unknown container"
	for _, c := range []struct {
		what    string
		state   mesos.TaskState
		reason  mesos.TaskStatus_Reason
		message string
		started bool
		want    Fault
	}{
		{"success", mesos.TASK_FINISHED, -1, "", true, None},
		{"a drain", mesos.TASK_KILLED, mesos.REASON_AGENT_DRAINING, "", true, None},
		{"an exit code", mesos.TASK_FAILED, -1, "Command exited with status 1", true, Task},
		{"a crash of the worker", mesos.TASK_FAILED, mesos.REASON_EXECUTOR_TERMINATED, "Executor terminated", true, Task},
		{"too much memory", mesos.TASK_FAILED, mesos.REASON_CONTAINER_LIMITATION_MEMORY, "", true, Task},
		{"a missing file", mesos.TASK_FAILED, mesos.REASON_CONTAINER_LAUNCH_FAILED, "Failed to launch container; " + missing, false, Task},
		{"no containerizer for the image", mesos.TASK_FAILED, mesos.REASON_EXECUTOR_TERMINATED, missing, false, Task},
		{"a reason of a later Mesos", mesos.TASK_FAILED, 99, "", true, Task},
		{"a reboot", mesos.TASK_FAILED, mesos.REASON_EXECUTOR_TERMINATED, missing, true, Infrastructure},
		{"the agent's switchboard", mesos.TASK_FAILED, mesos.REASON_IO_SWITCHBOARD_EXITED, "", true, Infrastructure},
		{"a restore", mesos.TASK_GONE, mesos.REASON_RECONCILIATION, "", true, Infrastructure},
		{"an agent marked gone", mesos.TASK_GONE_BY_OPERATOR, mesos.REASON_AGENT_REMOVED_BY_OPERATOR, "", true, Infrastructure},
		{"a partition", mesos.TASK_UNREACHABLE, mesos.REASON_AGENT_REMOVED, "", true, Infrastructure},
		{"a dying executor", mesos.TASK_DROPPED, mesos.REASON_EXECUTOR_TERMINATED, "", false, Infrastructure},
		{"an executor that has just ended", mesos.TASK_ERROR, mesos.REASON_TASK_INVALID,
			"Total resources cpus:1.1 required by task and its executor is more than available cpus:1", false, Infrastructure},
		{"a broken authorizer", mesos.TASK_ERROR, mesos.REASON_TASK_UNAUTHORIZED, "Failed to authorize task 1", false, Infrastructure},
		{"an executor that was replaced", mesos.TASK_ERROR, mesos.REASON_TASK_INVALID,
			"ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID", false, Infrastructure},
		{"an authorizer that fails", mesos.TASK_ERROR, mesos.REASON_TASK_UNAUTHORIZED, "Authorization failure: timeout", false, Infrastructure},
		{"a missing user", mesos.TASK_DROPPED, mesos.REASON_EXECUTOR_TERMINATED,
			"Failed to create executor directory '/d': Failed to chown directory to 'x': No such user 'x'", false, Refusal},
		{"an ACL", mesos.TASK_ERROR, mesos.REASON_TASK_UNAUTHORIZED, "Not authorized to launch as user 'x'", false, Refusal},
		{"an invalid task", mesos.TASK_ERROR, mesos.REASON_TASK_INVALID, "Task's `ContainerInfo` is invalid", false, Refusal},
	} {
		st := &fsmpb.Status{State: int32(c.state), HasReason: c.reason >= 0, Reason: int32(c.reason), Message: c.message}
		if got := Of(st, c.started).Fault; got != c.want {
			t.Errorf("%s: fault %d, want %d", c.what, got, c.want)
		}
	}
}

func TestABrokenAgentIsToBlameFromCommandSet10(t *testing.T) {
	st := &fsmpb.Status{State: stateFailed, HasReason: true, Reason: reasonLaunchFailed, Message: "Failed to launch container: Failed to fork"}
	for set, want := range map[uint32]Cause{
		9:  {Fault: Task, Explicit: true, ExecutorEnded: true},
		10: {Fault: Infrastructure, Explicit: true, ExecutorEnded: true, AgentSuspect: true},
	} {
		if got := OfCommandSet(set, st, false); got != want {
			t.Errorf("command set %d: %+v, want %+v", set, got, want)
		}
	}
}

func TestOnlyAFailureThatEndsTheExecutorMayBeAFailedFetch(t *testing.T) {
	for _, c := range []struct {
		state  mesos.TaskState
		reason mesos.TaskStatus_Reason
		want   bool
	}{
		{mesos.TASK_FAILED, mesos.REASON_EXECUTOR_REGISTRATION_TIMEOUT, true},
		{mesos.TASK_FAILED, mesos.REASON_COMMAND_EXECUTOR_FAILED, false},
		{mesos.TASK_GONE, mesos.REASON_EXECUTOR_TERMINATED, false},
	} {
		st := &fsmpb.Status{State: int32(c.state), HasReason: true, Reason: int32(c.reason)}
		assert.Equal(t, fmt.Sprint(c.state, c.reason), MayBeAFailedFetch(st), c.want)
	}
}
