package rest

import (
	"context"
	"regexp"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
)

// Dispatcher is what the server needs from the dispatcher. *dispatcher.Service implements it. All methods may be
// called concurrently.
//
// The server distinguishes these errors: dispatcher.ErrNotFound,
// *fsm.RefusedError, *launch.InvalidError, raftstore.ErrNoLeader, ErrNotLeader,
// ErrClosed, ErrTooLarge, ErrOutcomeUnknown, and context errors. The Dispatcher
// must wait for a leader itself; the server doesn't retry.
type Dispatcher interface {
	// Submit validates a submission and queues a driver for it.
	Submit(ctx context.Context, s launch.Submission, r dispatcher.Request) (dispatcher.Receipt, error)
	// Replace is Submit, but the new driver takes the place of those with its name.
	Replace(ctx context.Context, s launch.Submission, r dispatcher.Request) (dispatcher.Receipt, error)
	// SubmitRun is Submit, unless the named run has a live driver or has succeeded.
	SubmitRun(ctx context.Context, run api.NamedRun, s launch.Submission, r dispatcher.Request) (dispatcher.Receipt, error)
	// DryRun returns what would happen to a user's submission, without submitting it.
	DryRun(ctx context.Context, s launch.Submission, user string) (api.DryRun, error)
	// CheckContainer returns an error if the Unix user that a job would get in v may not have its container.
	CheckContainer(v *fsm.View, d *launch.Description) error
	// Kill requests the end of a driver. It returns once the request is committed.
	Kill(ctx context.Context, id string, r dispatcher.Request) (dispatcher.KillReceipt, error)
	// Driver returns the driver with this id, or dispatcher.ErrNotFound.
	Driver(ctx context.Context, id string, c dispatcher.Consistency) (*fsm.Driver, error)
	// View returns a read-only view of the replicated state.
	View(ctx context.Context, c dispatcher.Consistency) (*fsm.View, error)
	// State returns the replicated state, for reads that are too frequent to pay for a view.
	State() *fsm.State
	// Feed returns the latest changes of the replicated state.
	Feed() *fsm.Feed
	// Cluster describes the cluster as this node sees it.
	Cluster(ctx context.Context) (api.Cluster, error)
	// Description decodes a submission, secrets included.
	Description(d *fsm.Driver) (*launch.Description, error)
	// Property reads one property without decoding the whole submission.
	Property(d *fsm.Driver, key string) (string, error)
	// Resubmit queues a new driver with the submission of an earlier one.
	Resubmit(ctx context.Context, id string, r dispatcher.Request) (dispatcher.Receipt, error)
	// ResubmitOnce is Resubmit, but skips a driver that has already been resubmitted.
	ResubmitOnce(ctx context.Context, id string, r dispatcher.Request) (dispatcher.Receipt, error)
	// Waiting returns what a driver is waiting for, or nil if it isn't waiting.
	Waiting(ctx context.Context, d *fsm.Driver) *api.Placement
	// MesosProblem returns why the leader is not subscribed to Mesos, if that is known.
	MesosProblem(ctx context.Context) string
	// Reasons returns what each of these queued drivers is waiting for, if known.
	Reasons(ctx context.Context, ids []string) map[string]string
	// Impossible returns those of these drivers whose job could never run, with the reason for each.
	Impossible(ctx context.Context, ids []string) (map[string]string, error)
	// Output returns a part of a task's stdout or stderr, and the size of the whole. Errors:
	// dispatcher.ErrNoOutput, or why Mesos did not respond.
	Output(ctx context.Context, f mesosapi.TaskFile, offset int64) (data []byte, size int64, err error)
	// WaitingApp returns why an application gets no more executors.
	WaitingApp(ctx context.Context, id string) *api.Placement
	// Redaction matches the names of secret properties; nil hides nothing.
	Redaction() *regexp.Regexp
	// Leader returns the id of the leader as far as this node knows, or "". It is
	// called for every request and must not block.
	Leader() string

	// Record adds an event to the journal. It must not block.
	Record(e *fsm.ClusterEvent)
	// PauseAgent keeps new work off an agent or, if agentID is empty, off a host. note says why.
	PauseAgent(ctx context.Context, agentID, host, note string, r dispatcher.Request) error
	// ResumeAgent ends the pause and the exclusions of an agent or a host.
	ResumeAgent(ctx context.Context, agentID, host string, r dispatcher.Request) error
	// Pause holds back the drivers that exist, and the schedules.
	Pause(ctx context.Context, user string) error
	// ResumePlan returns what Resume would start and kill.
	ResumePlan(ctx context.Context) (api.ResumePlan, error)
	// Resume ends the pause with this id.
	Resume(ctx context.Context, id, user string) error
	// ResetFramework allows a new framework id after Mesos has removed the old one.
	ResetFramework(ctx context.Context) error
	// Retire retires the cluster after its framework was handed back to another dispatcher, or reinstates it.
	Retire(ctx context.Context, r dispatcher.Retirement) error

	// Import adds the drivers in order, and returns an outcome for each. With dryRun, it changes nothing.
	Import(ctx context.Context, frameworkID string, d []dispatcher.ImportedDriver, dryRun bool) ([]dispatcher.ImportOutcome, error)
	// CompleteImport ends the import, so that the cluster can subscribe as this framework.
	CompleteImport(ctx context.Context, frameworkID string) error
	// ImportRecord returns what the other dispatcher had stored when its drivers were imported.
	ImportRecord(ctx context.Context) (*importapi.Record, error)
	// RecordLeftOut adds drivers that are not imported to that record.
	RecordLeftOut(ctx context.Context, frameworkID string, in importapi.LeftOut) error

	// SetQuota changes the quota of the queue or the user that c names.
	SetQuota(ctx context.Context, c api.QuotaChange, r dispatcher.Request) error
	// PreviewQuota returns the state as it would be after SetQuota, or the error that SetQuota would return.
	PreviewQuota(ctx context.Context, c api.QuotaChange, r dispatcher.Request) (*fsm.View, error)

	// SetWebhook sets the webhook of a queue, or removes it if w is nil.
	SetWebhook(ctx context.Context, queue string, w *api.NewWebhook, r dispatcher.Request) error
	// TestWebhook sends a test to the webhook of a queue.
	TestWebhook(ctx context.Context, queue string) error

	// Token returns the valid token with this secret, or nil. It must not block.
	Token(secret string) *fsm.Token
	// Tokens returns all tokens, sorted by name.
	Tokens(ctx context.Context) ([]*fsm.Token, error)
	// CreateToken creates a token that is valid for validMs milliseconds, or forever if that is 0, and returns its
	// secret.
	CreateToken(ctx context.Context, t *fsm.Token, validMs int64) (secret string, err error)
	// RevokeToken deletes the token with this name.
	RevokeToken(ctx context.Context, name string, r dispatcher.Request) error

	// SetSchedule creates a schedule, or changes the one with this revision.
	SetSchedule(
		ctx context.Context, name string, when dispatcher.ScheduleTimes, s launch.Submission, revision uint64, r dispatcher.Request,
	) ([]launch.Warning, error)
	// PauseSchedule stops a schedule from starting runs. note says why.
	PauseSchedule(ctx context.Context, name, note string, r dispatcher.Request) error
	// ResumeSchedule ends a pause.
	ResumeSchedule(ctx context.Context, name string, r dispatcher.Request) error
	// DeleteSchedule deletes a schedule if it has this revision, or whatever its revision if that is 0.
	DeleteSchedule(ctx context.Context, name string, revision uint64, r dispatcher.Request) error
	// GiveSchedule changes the owner of a schedule.
	GiveSchedule(ctx context.Context, name, owner string, r dispatcher.Request) error
	// DiffSchedule returns what SetSchedule would change for this user.
	DiffSchedule(ctx context.Context, name string, when dispatcher.ScheduleTimes, s launch.Submission, user string) (*api.ScheduleDiff, error)
	// RunSchedule starts an extra run now. It returns the id of the driver, or "" if the run has to wait.
	RunSchedule(ctx context.Context, name string, r dispatcher.Request) (id string, err error)
	// RunUncertain starts a run for a time that may already have run before a backup was restored.
	RunUncertain(ctx context.Context, name string, at time.Time, r dispatcher.Request) (id string, err error)
	// Backfill requests runs for past times. It returns the id of the first driver, or "" if that run has to wait.
	Backfill(ctx context.Context, b dispatcher.Backfill, r dispatcher.Request) (id string, err error)
	// CancelBackfill drops the runs of a backfill that have not been launched.
	CancelBackfill(ctx context.Context, name string, r dispatcher.Request) error
	// ScheduleTimes returns up to limit times of a schedule that are later than after and, unless until is zero, no
	// later than until.
	ScheduleTimes(ctx context.Context, name string, after, until time.Time, limit int) ([]time.Time, error)
}

var _ Dispatcher = (*dispatcher.Service)(nil)
