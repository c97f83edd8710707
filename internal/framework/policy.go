package framework

import (
	"context"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// Record gives access to a framework's replicated state, and provides the commands that
// change it. Its methods are safe for concurrent use.
type Record interface {
	Framework() fsm.Framework
	// Unused reports whether nothing has ever run under the framework's id, so that it
	// can be replaced.
	Unused() bool
	// EventCommand returns the command that records an event of the framework.
	EventCommand(*fsmpb.FrameworkEvent) (fsm.Number, proto.Message)
	// StatusCommand returns the command that records task statuses.
	StatusCommand([]*fsm.Status) (fsm.Number, proto.Message)
	// Task returns the committed state of a task.
	Task(id string) Task
	// VisitLiveTasks visits the tasks that have not ended until visit returns false.
	VisitLiveTasks(visit func(Task) bool)
	// TaskOf returns the task that a change concerns. ok is false for other changes.
	TaskOf(c *fsm.Change) (t Task, ok bool)
}

// Task is a Mesos task as committed.
type Task struct {
	ID, AgentID string
	State       TaskState
	// JustLaunched is true in the change that commits the intent to launch the task.
	JustLaunched bool
}

// TaskState is what should happen to a task.
type TaskState int

// The states of a task.
const (
	TaskEnded   TaskState = iota // ended or unknown
	TaskLive                     // should be running
	TaskKilling                  // should be killed
)

// Policy decides what a framework launches. Its methods are called on the session's
// goroutine, which they block. An error ends the session.
type Policy interface {
	// Subscribed is called once a subscription is committed, before any of its offers are used.
	Subscribed(context.Context) error
	// Changed receives every change in the feed, in order.
	Changed(context.Context, *fsm.Change) error
	// Rescan tells the policy to read the state directly. It is called at the start, and after changes were
	// missed.
	Rescan()
	// StatusCommitted receives each status after it is committed and before it is
	// acknowledged.
	StatusCommitted(*mesos.TaskStatus, *fsmpb.StatusResult)
	// HandleFailure reports that an executor has ended or, without an executor id, that an
	// agent is lost.
	HandleFailure(scheduler.EventFailure)
	// Drain is given the IDs of agents whose maintenance starts within mesosutil.MaintenanceNotice, with the start
	// times. It reports whether their tasks will end before then. It is called again every few minutes while such
	// agents remain.
	Drain(ctx context.Context, agents map[string]time.Time) (bool, error)
	// Place uses the available offers (see Session.Offers) and returns its demand. If
	// an offer has an Unavailability, its agent should get no new tasks. Place is called in every step, so it must return at once if there is nothing to do.
	Place(context.Context) (Demand, error)
	// Close stops everything that the policy has started.
	Close()
}

// Demand is what a policy wants from Mesos.
type Demand int

// The levels of demand.
const (
	DemandNone    Demand = iota // no offers; after a while, Mesos is asked to send none
	DemandLater                 // nothing until the next Revive
	DemandNow                   // offers, including those that Mesos withholds after a DECLINE
	DemandPending               // not known yet; the policy wakes the engine when it is
)
