package framework

import (
	"context"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// Record gives the engine access to a framework's replicated state, and builds the commands that change it. Drivers and
// applications keep their tasks in different parts of the state, so each has its own implementation. Its methods must
// be safe for concurrent use.
type Record interface {
	// Framework returns the committed state of the framework.
	Framework() fsm.Framework
	// Unused reports whether nothing has ever run under the framework's ID, so that the ID can be replaced without an
	// operator's consent.
	Unused() bool
	// EventCommand returns the command that records an event of the framework.
	EventCommand(*fsmpb.FrameworkEvent) (fsmpb.Number, proto.Message)
	// StatusCommand returns the command that records task statuses. It may change or replace the slice's elements, for
	// example to redact their messages. The session logs the messages as it leaves them.
	StatusCommand([]*fsm.Status) (fsmpb.Number, proto.Message)
	// Task returns the committed state of a task. An unknown task is TaskEnded.
	Task(id string) Task
	// VisitLiveTasks visits the tasks that have not ended until visit returns false.
	VisitLiveTasks(visit func(Task) bool)
	// TaskOf returns the task that a change concerns, as of that change. ok is false if the change concerns no task of
	// this framework.
	TaskOf(c *fsm.Change) (t Task, ok bool)
}

// Task is the engine's view of a Mesos task in the replicated state.
type Task struct {
	ID, AgentID string
	State       TaskState
	// JustLaunched is true in the change that commits the intent to launch the task.
	JustLaunched bool
	// Recorded tells a task that has ended in the state from an unknown one. Only Record.Task sets it.
	Recorded bool
}

// TaskState is the desired state of a task, to which a Record reduces the states of a driver or an executor.
type TaskState int

// The states of a task. A driver in fsm.DriverKilling and an executor in fsm.ExecutorDraining are TaskKilling. Committing
// such a state is all that it takes to kill a task: the engine then sends KILL until the task has ended; see calls.go.
const (
	TaskEnded   TaskState = iota // ended or unknown
	TaskLive                     // should be running
	TaskKilling                  // should be killed
)

// Policy decides what a framework launches. Each session has its own Policy. The methods are called on the session's
// goroutine, so status updates and kills wait while one of them runs. An error ends the session.
type Policy interface {
	// Subscribed is called once a subscription is committed, before any of its offers are used.
	Subscribed(context.Context) error
	// Changed receives every change in the feed, in order, including the changes of other frameworks.
	Changed(context.Context, *fsm.Change) error
	// Rescan tells the policy to read the state directly. It is called at the start of the session, and whenever the
	// feed has dropped changes before the session could read them.
	Rescan()
	// StatusCommitted receives each status after it is committed and before it is acknowledged, with the result of
	// applying it. It may call Session.AcknowledgeLater.
	StatusCommitted(*mesos.TaskStatus, *fsmpb.StatusResult)
	// HandleFailure is told that an executor has ended or, if the event has no executor ID, that an agent is lost.
	HandleFailure(scheduler.EventFailure)
	// Drain is given the IDs of agents whose maintenance starts within mesosutil.MaintenanceNotice, with the start
	// times. It reports whether their tasks will end before then. It is called again every few minutes while such
	// agents remain.
	Drain(ctx context.Context, agents map[string]time.Time) (bool, error)
	// Place launches tasks on the available offers (see Session.Offers and Session.Launch), and returns the policy's
	// demand for more. If an offer has an Unavailability, its agent should get no new tasks. Place is called in every
	// step while there is a subscription, so it must return at once if there is nothing to do.
	Place(context.Context) (Demand, error)
	// Close stops everything that the policy has started. It is called once, after the session's goroutine has ended.
	Close()
}

// Demand is a policy's need for offers. The session turns it into REVIVE and SUPPRESS calls.
type Demand int

// The levels of demand.
const (
	DemandNone    Demand = iota // no offers are needed; they are suppressed after Timing.SuppressAfter
	DemandLater                 // offers may keep coming, but no REVIVE is sent
	DemandNow                   // offers, including those that Mesos withholds after a DECLINE
	DemandPending               // not known yet; the policy wakes the engine when it is
)
