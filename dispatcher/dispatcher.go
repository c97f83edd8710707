// Package dispatcher is Spark's cluster mode on Mesos. It accepts drivers, runs each of them as a Mesos task, and restarts
// supervised ones when they fail. A driver that it has acknowledged survives the loss of any minority of the nodes.
//
// Package [github.com/ha-dispatcher/ha-dispatcher/dispatcher/node] runs a node inside your program, which then submits, kills and
// looks up drivers through a [Service]. Other programs use package [github.com/ha-dispatcher/ha-dispatcher/dispatcher/client],
// which also has schedules, queues, logs and the administration of the cluster.
package dispatcher

import (
	"context"
	"errors"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

var (
	// ErrNotFound means that the cluster has no driver with this ID. It forgets drivers some time after they have ended.
	ErrNotFound = errors.New("no such driver")
	// ErrInvalid means that a submission could never be launched. The error that wraps it says what to correct.
	ErrInvalid = errors.New("invalid submission")
)

// Service is the dispatcher of one node. It works on any node, whether that leads or not, and is safe for concurrent use.
//
// Its calls don't pass through the REST API, so they need no token and are not in the audit log. They can read and kill every
// driver, even in a private queue, so check your own users' rights first.
//
// If an error matches raftstore.ErrOutcomeUnknown, the call may have taken effect. Test for that first, because the error can
// match others too. After any other error, nothing has changed. A call waits about 10 seconds for a leader, and then returns
// raftstore.ErrNoLeader or raftstore.ErrNotLeader. If the state refuses a request, for example because the queue is full or the
// driver has ended, the error is a [*fsm.RefusedError].
type Service interface {
	// Submit puts a driver into the queue. When it returns without an error, a majority of the nodes has stored the driver.
	// After raftstore.ErrOutcomeUnknown, call it again with the same s. It neither modifies nor keeps the maps and slices of s.
	Submit(ctx context.Context, s Submission) (Receipt, error)
	// Kill returns as soon as the kill is committed. The driver's state shows when its task has ended.
	Kill(ctx context.Context, id string) error
	// Driver returns the current record of a driver, which must not be modified. The secrets in its Spec are not redacted.
	// For a driver that ended long ago, only a part may be left; see [fsm.Driver.IsOutcome].
	Driver(ctx context.Context, id string) (*fsm.Driver, error)
}

// Submission describes a driver.
type Submission struct {
	AppResource string   // the URI of the jar, Python or R file, as the agents can fetch it
	MainClass   string   // empty for Python and R
	Args        []string // the application's arguments
	// Properties are Spark properties, and must include spark.app.name. With spark.mesos.dispatcher.command, the driver is a
	// shell command, and needs no AppResource.
	Properties  map[string]string
	Environment map[string]string

	// User owns the driver. Limits and the members of queues apply as if the user had sent it. It has at most 255 bytes, and
	// no control characters. Without it, the driver is like one that was sent without a token.
	User string
	// Key identifies the submission, so that a retry cannot start a second driver. It is required, and has at most 255 printable
	// ASCII characters. Use an ID that the job has in your program, or call crypto/rand.Text once for each job.
	//
	// Repeating a submission with the same key and user returns the first driver, for as long as the cluster keeps that driver's
	// record. A different submission with that key and user is refused with [fsm.CodeRequestMismatch].
	Key string
}

// Receipt acknowledges a submission.
type Receipt struct {
	DriverID string
	Warnings []string // about properties that are unknown or have no effect
}
