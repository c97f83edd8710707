package rest

import (
	"context"
	"regexp"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/sandbox"
)

// Dispatcher is what the server needs from the dispatcher. All methods may be
// called concurrently.
//
// The server distinguishes these errors: dispatcher.ErrNotFound,
// *fsm.RefusedError, *launch.InvalidError, raftstore.ErrNoLeader, ErrNotLeader,
// ErrClosed, ErrTooLarge, ErrOutcomeUnknown, and context errors. The Dispatcher
// must wait for a leader itself; the server doesn't retry.
type Dispatcher interface {
	Submit(ctx context.Context, s launch.Submission, r dispatcher.Request) (dispatcher.Receipt, error)
	// DryRun returns what would happen to a submission, without submitting it.
	DryRun(ctx context.Context, s launch.Submission) (api.DryRun, error)
	Kill(ctx context.Context, id string, r dispatcher.Request) (dispatcher.KillReceipt, error)
	Driver(ctx context.Context, id string, c dispatcher.Consistency) (*fsm.Driver, error)
	View(ctx context.Context, c dispatcher.Consistency) (*fsm.View, error)
	Feed() *fsm.Feed
	Cluster(ctx context.Context) (api.Cluster, error)
	// Description decodes a submission, secrets included.
	Description(d *fsm.Driver) (*launch.Description, error)
	Resubmit(ctx context.Context, id string, r dispatcher.Request) (dispatcher.Receipt, error)
	// Waiting returns what a driver is waiting for, or nil if it isn't waiting.
	Waiting(ctx context.Context, d *fsm.Driver) *api.Placement
	// MesosProblem returns why the leader is not subscribed to Mesos, if that is known.
	MesosProblem(ctx context.Context) string
	// Reasons returns what each of these queued drivers is waiting for, if known.
	Reasons(ctx context.Context, ids []string) map[string]string
	// Output returns a part of a task's stdout or stderr, and the size of the whole. Errors:
	// dispatcher.ErrNoOutput, or why Mesos did not respond.
	Output(ctx context.Context, f sandbox.File, offset int64) (data []byte, size int64, err error)
	// WaitingApp returns why an application gets no more executors.
	WaitingApp(ctx context.Context, id string) *api.Placement
	// Redaction matches the names of secret properties; nil hides nothing.
	Redaction() *regexp.Regexp
	// Leader returns the id of the leader as far as this node knows, or "". It is
	// called for every request and must not block.
	Leader() string
}
