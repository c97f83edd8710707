package backend

import (
	"fmt"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

// The messages are those of Mesos' executors. Spark's standalone master blames the application
// for the same exit codes.
func TestExitStatusDecidesWhetherTheApplicationCausedAnExit(t *testing.T) {
	const memory = "often because the host or the container ran out of memory"
	for _, c := range []struct {
		what    string
		state   fsm.ExecutorState
		message string
		reason  mesos.TaskStatus_Reason
		want    Exit
	}{
		{"System.exit(0)", fsm.ExecutorFinished, "Command exited with status 0", 0, Exit{0, "", true}},
		{"System.exit(1)", fsm.ExecutorFailed, "Command exited with status 1", 0, Exit{1, "", true}},
		{"no Spark", fsm.ExecutorFailed, "Command exited with status 127", 0, Exit{127, "command not found", true}},
		{"a full disk", fsm.ExecutorFailed, "Command exited with status 53", 0, Exit{53, "no local directory could be created", false}},
		{"the network", fsm.ExecutorFailed, "Command exited with status 56", 0, Exit{56, "it could not reach its driver", false}},
		{"a new driver", fsm.ExecutorFailed, "Command exited with status 58", 0, Exit{58, "its driver did not know it any more", false}},
		{"kill", fsm.ExecutorFailed, "Command terminated with signal Terminated", 0, Exit{143, "", true}},
		{"kill -9, the kernel out of memory", fsm.ExecutorFailed, "Command terminated with signal Killed", 0, Exit{137, memory, true}},
		{"the same in Docker", fsm.ExecutorFailed, "Container exited with status 137", 0, Exit{137, memory, true}},
		{"the limit of the container", fsm.ExecutorFailed, "Memory limit exceeded", mesos.REASON_CONTAINER_LIMITATION_MEMORY, Exit{-1, "", true}},
		{"a crash of the JVM", fsm.ExecutorFailed, "Command terminated with signal Aborted (core dumped)", 0, Exit{134, "", true}},
		{"an unknown signal", fsm.ExecutorFailed, "Command terminated with signal Stack fault", 0, Exit{-1, "", true}},
		{"an agent without the executor", fsm.ExecutorFailed, "Executor terminated", mesos.REASON_EXECUTOR_TERMINATED, Exit{-1, "", false}},
		{"a forbidden user", fsm.ExecutorLost, "Not authorized", mesos.REASON_TASK_UNAUTHORIZED, Exit{-1, "", true}},
	} {
		status := &fsm.Status{Message: c.message, Reason: int32(c.reason), HasReason: c.reason != 0}
		status.State = int32(map[fsm.ExecutorState]fsm.TaskState{
			fsm.ExecutorFinished: fsmpb.TaskFinished, fsm.ExecutorFailed: fsmpb.TaskFailed, fsm.ExecutorLost: fsmpb.TaskError,
		}[c.state])
		if got, ended := ExitOf(&fsm.Executor{State: c.state, Last: status, Reason: c.message}); got != c.want || !ended {
			t.Errorf("%s: %+v, want %+v", c.what, got, c.want)
		}
	}
	finished := &fsm.Status{Message: "Command exited with status 0"}
	for what, e := range map[string]*fsm.Executor{
		"a running one":            {State: fsm.ExecutorRunning, Last: &fsm.Status{}},
		"a killed one":             {State: fsm.ExecutorKilled, Last: finished, Reason: "asked for by the application"},
		"one that ended before it": {State: fsm.ExecutorFinished, Last: finished, Reason: "asked for by the application"},
		"one on a lost agent":      {State: fsm.ExecutorLost, Last: &fsm.Status{Message: "Agent 127.0.0.1 removed"}},
	} {
		if exit, ended := ExitOf(e); ended {
			t.Errorf("%s ended by itself: %+v", what, exit)
		}
	}
}

func TestAnExecutorThatLeavesOnRequestIsNotTheApplicationsFault(t *testing.T) {
	for _, c := range []struct {
		code   int
		reason mesos.TaskStatus_Reason
		want   bool
	}{{0, 0, false}, {1, 0, true}, {143, mesos.REASON_AGENT_DRAINING, false}, {0, mesos.REASON_CONTAINER_LIMITATION_MEMORY, true}} {
		exit, _ := ExitOf(&fsm.Executor{State: fsm.ExecutorFailed, LeaveReason: "maintenance", Last: &fsm.Status{
			State: int32(fsmpb.TaskFailed), Message: fmt.Sprint("Command exited with status ", c.code),
			Reason: int32(c.reason), HasReason: c.reason != 0,
		}})
		assert.Equal(t, fmt.Sprint("the application is blamed for ", c.code, " with ", c.reason), exit.CausedByApp, c.want)
	}
}
