package backend

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// FineScheduler is the TaskScheduler of a fine-grained application: the backend asks it which tasks to
// run on the offered resources. Each node has one, but except for Error, only the leader's is called. Those
// calls come from a single goroutine, so they should return quickly; Error comes from another one. All of them
// may call the backend's methods, but must not wait for Stop or Close.
//
// ExecutorLost is called with the agent id when the Mesos executor of an agent is gone; each of its
// tasks also gets a terminal update. Error is called on all nodes.
type FineScheduler interface {
	TaskScheduler
	// Adopt is the first call after the node becomes the leader, and lists what earlier leaders have
	// launched. Each task listed as live will get a terminal update. A task that the application knows
	// but that is in neither list is not running, and will never run under its id.
	Adopt(Adoption)
	// ExecutorAdded reports that the first task on an agent is being launched, together with its Mesos
	// executor. cores is how many the agent offered.
	ExecutorAdded(executorID, host string, cores int)
	// ResourceOffers chooses tasks for the offered agents. ctx ends when the node loses leadership.
	// Task ids must be new, and larger than those of earlier calls. Within one result, they may be in
	// any order.
	ResourceOffers(ctx context.Context, offers []WorkerOffer) []TaskDescription
	// StatusUpdate reports a change in a task's state. Each leader reports the end of a task once, but
	// a new leader may repeat what its predecessor has reported. Mesos resends an update until a
	// leader has passed it on, so one may also arrive for a task that Adopt did not list as live.
	StatusUpdate(TaskUpdate)
	// TaskRefused reports that a task cannot be launched as described, and has not been started. err
	// is a *TaskError.
	TaskRefused(task TaskDescription, err error)
}

// AsyncScheduler is a FineScheduler that runs remotely, so updates take some time to reach it.
type AsyncScheduler interface {
	FineScheduler
	// StatusUpdateAsync is called instead of StatusUpdate, and must not block. Until received is
	// called, from any goroutine, Mesos repeats the task's terminal status, if necessary to the next
	// leader.
	StatusUpdateAsync(up TaskUpdate, received func())
	// HasTasks reports whether there are tasks to launch. While there are none, Mesos is asked to
	// send no offers. Call Fine.ReviveOffers when there are some again.
	HasTasks() bool
}

// WorkerOffer is what an agent has to offer.
type WorkerOffer struct {
	ExecutorID string // the agent id
	Host       string
	Cores      int   // whole cores, not counting those of the executor itself
	MemoryMiB  int64 // for tasks, not counting that of the executor itself
	// Attributes are the agent's attributes, in Mesos' notation: rack:r1;disk:ssd.
	Attributes string
	// CPUs is like Cores, but includes the fraction of a core. A Program also gets offers with less than one core.
	CPUs float64
	// GPUs is the number on offer, capped by the unused part of spark.mesos.gpus.max, so it is 0 unless that property
	// is set. All offers share that limit.
	GPUs int
	// Ports are the free ranges, such as 31000-31009,31020-32000. See HasPorts.
	Ports string
}

// Attribute returns the value of one of the agent's attributes, or "" if it has none with that name.
func (o WorkerOffer) Attribute(name string) (value string) {
	for item := range strings.SplitSeq(o.Attributes, ";") {
		if k, v, _ := strings.Cut(item, ":"); k == name {
			value = v // the last one counts, as in constraints
		}
	}
	return value
}

// TaskDescription describes a task to run.
type TaskDescription struct {
	ID         int64   // never used before; from 0 to MaxTaskID
	Name       string  // for display; up to 4 KiB
	ExecutorID string  // the ExecutorID of one of this call's WorkerOffers
	CPUs       float64 // default: spark.task.cpus, or 1
	// MemoryMiB is added to the executor's memory while the task runs. Default: none. All tasks on an agent
	// share one container, so Mesos only enforces the sum.
	MemoryMiB int64
	// Data is passed to the executor; at most MaxTaskData bytes. It is not stored, so a task that does
	// not reach its executor is reported as lost.
	Data []byte
	// Key identifies the work to a Program, which receives it in each TaskEvent. For a Program, Name defaults to Key.
	Key string
	// GPUs is a number of GPUs; see WorkerOffer.GPUs. Only one task at a time on each agent can have some.
	GPUs int
	// Ports are up to 64 ports of the agent to reserve for the task; each 0 stands for any free one. The worker finds them
	// in executor.Task.Ports, and a Program in TaskEvent.Ports.
	Ports []int
}

// The limits of a TaskDescription.
const (
	MaxTaskID   = math.MaxInt64 - 1
	MaxTaskData = 16 << 20
)

// TaskUpdate is a change in a task's state.
type TaskUpdate struct {
	ID         int64
	ExecutorID string
	State      mesosutil.SparkTaskState
	// Data is what the executor sent with the status, such as a result. It is nil if a terminal state
	// did not come from the executor, or if Mesos no longer has the update: an earlier leader has
	// reported it, or its agent is gone or unreachable.
	Data    []byte
	Message string
}

// Adoption is what a new leader takes over. It lists executors and live tasks according to the log, so
// some of them may have just ended.
type Adoption struct {
	NextTaskID int64 // all lower task ids are already used
	Executors  []AdoptedExecutor
	Live       []AdoptedTask
	Ended      []AdoptedTask // the latest ones, up to 2000, in the order of their ids
}

// AdoptedExecutor is the Mesos executor on an agent.
type AdoptedExecutor struct{ ExecutorID, Host string }

// AdoptedTask is a task that an earlier leader has launched.
type AdoptedTask struct {
	ID         int64
	Name       string
	ExecutorID string
	Host       string
	CPUs       float64
	State      mesosutil.SparkTaskState
}

// TaskError says why a task is not launched.
type TaskError struct {
	TaskID int64
	Reason string
}

// Error returns the task's ID and the reason.
func (e *TaskError) Error() string { return fmt.Sprintf("task %d: %s", e.TaskID, e.Reason) }

// parseTaskID parses a Mesos task ID in the format that this package writes, a decimal number without a sign or leading
// zeros. It returns false for any other ID, whereas Spark's backend stops the driver on one that is not a number.
func parseTaskID(id string) (int64, bool) {
	n, err := strconv.ParseInt(id, 10, 64)
	return n, err == nil && n >= 0 && strconv.FormatInt(n, 10) == id
}

// adoptionOf lists the executors and tasks that an application has in a view.
func adoptionOf(v *fsm.View, a *fsm.App) Adoption {
	out := Adoption{NextTaskID: int64(a.NextNumber)}
	for _, x := range a.AgentExecutors {
		out.Executors = append(out.Executors, AdoptedExecutor{x.AgentId, x.Host})
	}
	for e := range executorsOf(v, a.ID) {
		t := AdoptedTask{int64(e.Number), e.Name, e.AgentID, e.Host, e.CPUs, taskState(e.State)}
		if e.State.Terminal() {
			out.Ended = append(out.Ended, t)
		} else {
			out.Live = append(out.Live, t)
		}
	}
	return out
}
