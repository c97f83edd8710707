package backend

import (
	"regexp"
	"slices"
	"strconv"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/taskfault"
)

// Exit describes how an executor exited on its own.
type Exit struct {
	// Code is the exit code, 128 plus the signal that killed the process, or -1 if
	// Mesos does not report it.
	Code int
	// Meaning briefly explains the code in Spark's terms; "" if Spark gives it no meaning.
	Meaning string
	// CausedByApp reports whether the application caused the exit. If so, Spark counts the tasks on
	// the executor as failed.
	CausedByApp bool
}

var (
	exitStatus = regexp.MustCompile(`exited with status (\d+)`)
	exitSignal = regexp.MustCompile(`terminated with signal (\w+)`)
)

// signals maps the first word of a signal's description in Mesos' messages to its number.
var signals = map[string]int{
	"Hangup": 1, "Interrupt": 2, "Illegal": 4, "Aborted": 6, "Bus": 7, "Killed": 9, "Segmentation": 11, "Terminated": 15,
}

// infrastructureExitCodes are those of Spark's ExecutorExitCode that the application does not cause:
// no local directory, heartbeat failure, and a refused return of the block manager. All
// others count, as with Spark's standalone master. That includes 0, because an executor only
// ends if it is told to, and signals, because nobody knows who sent them.
var infrastructureExitCodes = []int{53, 56, 58}

// meanings are those of Spark's ExecutorExitCode, and of the shell that starts an executor.
var meanings = map[int]string{
	50: "uncaught exception", 51: "uncaught exception", 52: "out of memory", 53: "no local directory could be created",
	56: "it could not reach its driver", 57: "a killed task did not stop", 58: "its driver did not know it any more",
	127: "command not found", 128 + 9: "often because the host or the container ran out of memory",
}

// causeOf returns what Mesos has said about the end of an executor or a task.
func causeOf(e *fsm.Executor) taskfault.Cause { return taskfault.Of(e.Last, e.StartedMs != 0) }

// ExitOf returns how an executor exited. It returns false if the executor has not ended, was killed on
// request, or was lost.
func ExitOf(e *fsm.Executor) (Exit, bool) {
	out := Exit{Code: -1}
	if e.Last == nil || e.Dropped {
		return out, e.State == fsm.ExecutorFailed
	}
	cause := causeOf(e)
	out.CausedByApp = cause.Explicit && cause.Fault != taskfault.Infrastructure
	switch e.State {
	case fsm.ExecutorFailed:
	case fsm.ExecutorFinished:
		if e.Reason != e.Last.Message { // that of a kill, which came too late
			return Exit{}, false
		}
	case fsm.ExecutorLost:
		return out, out.CausedByApp
	default:
		return Exit{}, false
	}
	if m := exitStatus.FindStringSubmatch(e.Last.Message); m != nil {
		out.Code, _ = strconv.Atoi(m[1])
	} else if m := exitSignal.FindStringSubmatch(e.Last.Message); m == nil {
		return out, true
	} else if n, known := signals[m[1]]; known {
		out.Code = 128 + n
	}
	out.Meaning = meanings[out.Code]
	out.CausedByApp = out.CausedByApp || !slices.Contains(infrastructureExitCodes, out.Code) && !leftAsTold(e, out.Code)
	return out, true
}

// leftAsTold reports whether an executor exited with this code because it had to leave its agent.
func leftAsTold(e *fsm.Executor, code int) bool {
	return e.LeaveReason != "" && (code == 0 || mesos.TaskStatus_Reason(e.Last.Reason) == mesos.REASON_AGENT_DRAINING)
}
