package rest

import (
	"context"
	"reflect"
	"regexp"
	"time"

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
	// Submit validates a submission and queues a driver for it.
	Submit(ctx context.Context, s launch.Submission, r dispatcher.Request) (dispatcher.Receipt, error)
	// DryRun returns what would happen to a submission, without submitting it.
	DryRun(ctx context.Context, s launch.Submission) (api.DryRun, error)
	// Kill requests the end of a driver. It returns once the request is committed.
	Kill(ctx context.Context, id string, r dispatcher.Request) (dispatcher.KillReceipt, error)
	// Driver returns the driver with this id, or dispatcher.ErrNotFound.
	Driver(ctx context.Context, id string, c dispatcher.Consistency) (*fsm.Driver, error)
	// View returns a read-only view of the replicated state.
	View(ctx context.Context, c dispatcher.Consistency) (*fsm.View, error)
	// Feed returns the latest changes of the replicated state.
	Feed() *fsm.Feed
	// Cluster describes the cluster as this node sees it.
	Cluster(ctx context.Context) (api.Cluster, error)
	// Description decodes a submission, secrets included.
	Description(d *fsm.Driver) (*launch.Description, error)
	// Resubmit queues a new driver with the submission of an earlier one.
	Resubmit(ctx context.Context, id string, r dispatcher.Request) (dispatcher.Receipt, error)
	// Waiting returns what a driver is waiting for, or nil if it isn't waiting.
	Waiting(ctx context.Context, d *fsm.Driver) *api.Placement
	// MesosProblem returns why the leader is not subscribed to Mesos, if that is known.
	MesosProblem(ctx context.Context) string
	// Reasons returns what each of these queued drivers is waiting for, if known. Without ids, it covers the queued
	// drivers that no known agent could ever run.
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

// Performer carries out the changes that the other interfaces of a Dispatcher cannot express. Later releases add fields
// to dispatcher.Operation, instead of further interfaces. dispatcher.Service implements it. See Config.Performer.
//
// The server calls Perform only if Supports accepts every field that is set, so an implementation never gets an option
// that it would ignore. Otherwise, the response has status 501. The exception is Backfill.Period: the server then
// requests the same times without it, through Schedules.
type Performer interface {
	// Supports reports whether Perform knows a field of dispatcher.Operation, such as "Backfill" or "Backfill.Period".
	// Accept only the names that you know. If you override the Perform of an embedded dispatcher.Service, either pass
	// each operation on to it, or override Supports too.
	Supports(field string) bool
	// Perform carries out an operation on behalf of the client that r describes.
	Perform(ctx context.Context, op dispatcher.Operation, r dispatcher.Request) (dispatcher.Receipt, error)
}

var _ Performer = (*dispatcher.Service)(nil)

// service wraps the Dispatcher for the handlers. A program's own Dispatcher may lack any of the optional interfaces, so
// newService looks for them once, and decides what happens without each: either fallback stands in, or the request gets
// status 501. Its View and Driver hide the jobs of private queues; see private.go.
type service struct {
	Dispatcher

	// These can always be called, because fallback replaces those that the Dispatcher lacks.
	propertyReader
	userDryRunner
	onceResubmitter

	performer Performer // may be nil; see perform

	admin             optional[Admin]
	uploader          optional[uploader]
	verifier          optional[Verifier]
	replacer          optional[replacer]
	importer          optional[Importer]
	importRecorder    optional[importRecorder]
	quotas            optional[Quotas]
	tokens            optional[Tokens]
	schedules         optional[Schedules]
	scheduleEditor    optional[scheduleEditor]
	runController     optional[runController]
	pausedBackfiller  optional[pausedBackfiller]
	missingBackfiller optional[missingBackfiller]
}

// newService wraps d. p is Config.Performer, for which a plain *dispatcher.Service stands in if it is nil.
func newService(d Dispatcher, p Performer) *service {
	if plain, ok := d.(*dispatcher.Service); ok && p == nil {
		p = plain
	}
	return &service{
		Dispatcher: d,

		propertyReader:  orFallback[propertyReader](d, fallback{d}),
		userDryRunner:   orFallback[userDryRunner](d, fallback{d}),
		onceResubmitter: orFallback[onceResubmitter](d, fallback{d}),

		performer: p,

		admin:            orUnsupported[Admin](d, "This node does not support cluster administration."),
		uploader:         orUnsupported[uploader](d, "This node does not store files."),
		verifier:         orUnsupported[Verifier](d, "This node cannot compare states."),
		replacer:         orUnsupported[replacer](d, "This node cannot replace drivers."),
		importer:         orUnsupported[Importer](d, "This node does not support imports."),
		importRecorder:   orUnsupported[importRecorder](d, "This node keeps no record of imports."),
		quotas:           orUnsupported[Quotas](d, "This node does not support quotas."),
		tokens:           orUnsupported[Tokens](d, "This node does not support cluster tokens."),
		schedules:        orUnsupported[Schedules](d, "This node does not support schedules."),
		scheduleEditor:   orUnsupported[scheduleEditor](d, "This node does not support this request for schedules."),
		runController:    orUnsupported[runController](d, "This node cannot cancel backfills."),
		pausedBackfiller: orUnsupported[pausedBackfiller](d, "This node cannot ignore a pause; resume the schedule instead."),
		missingBackfiller: orUnsupported[missingBackfiller](d,
			"This node cannot run only the missing times; backfill their periods instead."),
	}
}

// These interfaces describe methods of dispatcher.Service that the exported interfaces lack. Other programs implement
// the exported ones, so those cannot grow. Don't add to this list either: a further change or option is a field of
// dispatcher.Operation; see Performer.
type (
	propertyReader interface {
		// Property reads one property without decoding the whole submission.
		Property(d *fsm.Driver, key string) (string, error)
	}
	userDryRunner interface {
		// DryRunAs is DryRun under a user's limit.
		DryRunAs(ctx context.Context, s launch.Submission, user string) (api.DryRun, error)
	}
	onceResubmitter interface {
		// ResubmitOnce is Resubmit, but skips a driver that has already been resubmitted.
		ResubmitOnce(ctx context.Context, id string, r dispatcher.Request) (dispatcher.Receipt, error)
	}
	replacer interface {
		// Replace is Submit, but the new driver takes the place of those with its name.
		Replace(ctx context.Context, s launch.Submission, r dispatcher.Request) (dispatcher.Receipt, error)
	}
	importRecorder interface {
		// ImportRecord returns what the other dispatcher had stored when its drivers were imported.
		ImportRecord(ctx context.Context) (*api.ImportRecord, error)
		// RecordLeftOut adds drivers that are not imported to that record.
		RecordLeftOut(ctx context.Context, frameworkID string, in api.ImportLeftOut) error
	}
	scheduleEditor interface {
		// DiffSchedule returns what Schedules.SetSchedule would change.
		DiffSchedule(ctx context.Context, name string, when dispatcher.ScheduleTimes, s launch.Submission) (*api.ScheduleDiff, error)
		// GiveSchedule changes the owner of a schedule.
		GiveSchedule(ctx context.Context, name, owner string, r dispatcher.Request) error
	}
	runController interface {
		// RunUncertain starts a run for a time that may already have run before a backup was restored.
		RunUncertain(ctx context.Context, name string, at time.Time, r dispatcher.Request) (id string, err error)
		// CancelBackfill drops the runs of a backfill that have not been launched.
		CancelBackfill(ctx context.Context, name string, r dispatcher.Request) error
	}
	missingBackfiller interface {
		// BackfillMissing backfills those of the times that still lack a successful run.
		BackfillMissing(ctx context.Context, name string, times []time.Time, ignorePause bool, r dispatcher.Request) (id string, err error)
	}
	pausedBackfiller interface {
		// BackfillIgnoringPause starts a backfill that runs even while the schedule is paused.
		BackfillIgnoringPause(ctx context.Context, name string, times []time.Time, r dispatcher.Request) (id string, err error)
	}
)

var (
	_ propertyReader    = (*dispatcher.Service)(nil)
	_ userDryRunner     = (*dispatcher.Service)(nil)
	_ onceResubmitter   = (*dispatcher.Service)(nil)
	_ replacer          = (*dispatcher.Service)(nil)
	_ importRecorder    = (*dispatcher.Service)(nil)
	_ scheduleEditor    = (*dispatcher.Service)(nil)
	_ runController     = (*dispatcher.Service)(nil)
	_ pausedBackfiller  = (*dispatcher.Service)(nil)
	_ missingBackfiller = (*dispatcher.Service)(nil)
)

// optional holds the Dispatcher as an interface T that it may not implement.
type optional[T any] struct {
	impl        T
	unsupported *failure // nil if impl is set
}

// get returns the implementation, or else the response to a request that needs it.
func (o optional[T]) get() (T, *failure) { return o.impl, o.unsupported }

// orUnsupported returns d as a T. If it isn't one, requests that need it get status 501 with this message.
func orUnsupported[T any](d Dispatcher, message string) optional[T] {
	if impl, ok := d.(T); ok {
		return optional[T]{impl: impl}
	}
	return optional[T]{unsupported: notImplemented(message)}
}

// orFallback returns d as a T, or substitute if it isn't one.
func orFallback[T any](d Dispatcher, substitute T) T {
	if impl, ok := d.(T); ok {
		return impl
	}
	return substitute
}

// fallback approximates optional methods with those that every Dispatcher has.
type fallback struct{ Dispatcher }

// Property decodes the whole submission in order to read one property.
func (f fallback) Property(d *fsm.Driver, key string) (string, error) {
	desc, err := f.Description(d)
	if err != nil {
		return "", err
	}
	return desc.Property(key), nil
}

// DryRunAs ignores the user, and so the user's limit.
func (f fallback) DryRunAs(ctx context.Context, s launch.Submission, _ string) (api.DryRun, error) {
	return f.DryRun(ctx, s)
}

// ResubmitOnce never skips a driver.
func (f fallback) ResubmitOnce(ctx context.Context, id string, r dispatcher.Request) (dispatcher.Receipt, error) {
	return f.Resubmit(ctx, id, r)
}

// supports reports whether the Performer can perform an operation with all its options.
func (s *service) supports(op dispatcher.Operation) bool {
	return s.performer != nil && supportsFields(s.performer, "", reflect.ValueOf(op))
}

// perform passes op to the Performer. If there is none, or it doesn't support op, the error is a failure with status
// 501 and the given message.
func (s *service) perform(ctx context.Context, op dispatcher.Operation, r dispatcher.Request, message string) (dispatcher.Receipt, error) {
	if !s.supports(op) {
		return dispatcher.Receipt{}, notImplemented(message)
	}
	return s.performer.Perform(ctx, op, r)
}

// supportsFields reports whether p supports every exported field of the struct v that is not zero. It descends into
// nested structs, whose fields it names by their path, such as "Backfill.Period". prefix is the path of v.
func supportsFields(p Performer, prefix string, v reflect.Value) bool {
	for field, value := range v.Fields() {
		if !field.IsExported() || value.IsZero() {
			continue
		}
		name, inner := prefix+field.Name, reflect.Indirect(value)
		if !p.Supports(name) || (inner.Kind() == reflect.Struct && !supportsFields(p, name+".", inner)) {
			return false
		}
	}
	return true
}
