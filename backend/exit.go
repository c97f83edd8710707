package backend

import (
	"regexp"
	"slices"
	"strconv"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskfault"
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
	// Mesos reports how a process has ended only in the text of a status message.
	exitStatusPattern = regexp.MustCompile(`exited with status (\d+)`)
	exitSignalPattern = regexp.MustCompile(`terminated with signal (\w+)`)
)

// signalNumbers maps the first word of a signal's description in Mesos' messages to its number.
var signalNumbers = map[string]int{
	"Hangup": 1, "Interrupt": 2, "Illegal": 4, "Aborted": 6, "Bus": 7, "Killed": 9, "Segmentation": 11, "Terminated": 15,
}

// infrastructureExitCodes are the values of Spark's ExecutorExitCode that the application does not cause: no local
// directory (53), heartbeat failure (56), and a block manager that could not register again (58). As with Spark's
// standalone master, every other code is blamed on the application. That includes 0, because an executor should only
// end if it is told to, and signals, because their sender is unknown.
var infrastructureExitCodes = []int{53, 56, 58}

// exitCodeMeanings explains the codes of Spark's ExecutorExitCode, and those of the shell that starts an executor.
var exitCodeMeanings = map[int]string{
	50: "uncaught exception", 51: "uncaught exception", 52: "out of memory", 53: "no local directory could be created",
	56: "it could not reach its driver", 57: "a killed task did not stop", 58: "its driver did not know it any more",
	127: "command not found", 128 + 9: "often because the host or the container ran out of memory",
}

// causeOf classifies the latest status that Mesos has sent for an executor or a task.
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
		if wasAskedToEnd(e) {
			return Exit{}, false
		}
	case fsm.ExecutorLost:
		return out, out.CausedByApp
	default:
		return Exit{}, false
	}
	// Find the exit code. As in a shell, death by a signal is reported as 128 plus its number.
	if m := exitStatusPattern.FindStringSubmatch(e.Last.Message); m != nil {
		out.Code, _ = strconv.Atoi(m[1])
	} else if m := exitSignalPattern.FindStringSubmatch(e.Last.Message); m == nil {
		return out, true
	} else if n, known := signalNumbers[m[1]]; known {
		out.Code = 128 + n
	}
	out.Meaning = exitCodeMeanings[out.Code]
	out.CausedByApp = out.CausedByApp || (!slices.Contains(infrastructureExitCodes, out.Code) && !leftOnRequest(e, out.Code))
	return out, true
}

// wasAskedToEnd reports whether a finished executor had been killed, drained or preempted. Its Reason then says so, and is
// otherwise a copy of Mesos' message. Stored records have no field that covers all of these cases. e.Last must not be nil.
func wasAskedToEnd(e *fsm.Executor) bool { return e.Reason != e.Last.Message }

// leftOnRequest reports whether an executor that had to leave its agent did so: it exited cleanly, or Mesos killed it
// to drain the agent. e.Last must not be nil.
func leftOnRequest(e *fsm.Executor, code int) bool {
	return e.LeaveReason != "" && (code == 0 || mesos.TaskStatus_Reason(e.Last.Reason) == mesos.REASON_AGENT_DRAINING)
}
