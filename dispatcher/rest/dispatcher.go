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
	Perform(ctx context.Context, op dispatcher.Operation, r dispatcher.Request) (dispatcher.Receipt, error)
}

var _ Performer = (*dispatcher.Service)(nil)

// service is how handlers reach the Dispatcher. A program's own Dispatcher may lack any of the optional
// interfaces. newService looks for them once, and decides what happens without each.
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

		admin:             orUnsupported[Admin](d, "This node does not support cluster administration."),
		uploader:          orUnsupported[uploader](d, "This node does not store files."),
		verifier:          orUnsupported[Verifier](d, "This node cannot compare states."),
		replacer:          orUnsupported[replacer](d, "This node cannot replace drivers."),
		importer:          orUnsupported[Importer](d, "This node does not support imports."),
		importRecorder:    orUnsupported[importRecorder](d, "This node keeps no record of imports."),
		quotas:            orUnsupported[Quotas](d, "This node does not support quotas."),
		tokens:            orUnsupported[Tokens](d, "This node does not support cluster tokens."),
		schedules:         orUnsupported[Schedules](d, "This node does not support schedules."),
		scheduleEditor:    orUnsupported[scheduleEditor](d, "This node does not support this request for schedules."),
		runController:     orUnsupported[runController](d, "This node cannot cancel backfills."),
		pausedBackfiller:  orUnsupported[pausedBackfiller](d, "This node cannot ignore a pause; resume the schedule instead."),
		missingBackfiller: orUnsupported[missingBackfiller](d, "This node cannot run only the missing times; backfill their periods instead."),
	}
}

// Methods of dispatcher.Service that the exported interfaces lack. Programs implement them, so they cannot change.
// Don't add to this list: a further change or option is a field of dispatcher.Operation; see Performer.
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
		ImportRecord(ctx context.Context) (*api.ImportRecord, error)
		RecordLeftOut(ctx context.Context, frameworkID string, in api.ImportLeftOut) error
	}
	scheduleEditor interface {
		DiffSchedule(ctx context.Context, name string, when dispatcher.ScheduleTimes, s launch.Submission) (*api.ScheduleDiff, error)
		GiveSchedule(ctx context.Context, name, owner string, r dispatcher.Request) error
	}
	runController interface {
		RunUncertain(ctx context.Context, name string, at time.Time, r dispatcher.Request) (id string, err error)
		CancelBackfill(ctx context.Context, name string, r dispatcher.Request) error
	}
	missingBackfiller interface {
		BackfillMissing(ctx context.Context, name string, times []time.Time, ignorePause bool, r dispatcher.Request) (id string, err error)
	}
	pausedBackfiller interface {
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

// optional is an interface that the Dispatcher may lack.
type optional[T any] struct {
	impl        T
	unsupported *failure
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

func (f fallback) Property(d *fsm.Driver, key string) (string, error) {
	desc, err := f.Description(d)
	if err != nil {
		return "", err
	}
	return desc.Property(key), nil
}

func (f fallback) DryRunAs(ctx context.Context, s launch.Submission, _ string) (api.DryRun, error) {
	return f.DryRun(ctx, s)
}

func (f fallback) ResubmitOnce(ctx context.Context, id string, r dispatcher.Request) (dispatcher.Receipt, error) {
	return f.Resubmit(ctx, id, r)
}

// supports reports whether the Performer can perform an operation with all its options.
func (s *service) supports(op dispatcher.Operation) bool {
	return s.performer != nil && supportsFields(s.performer, "", reflect.ValueOf(op))
}

// perform passes an operation to the Performer. If that doesn't support it, the response has this message.
func (s *service) perform(ctx context.Context, op dispatcher.Operation, r dispatcher.Request, message string) (dispatcher.Receipt, error) {
	if !s.supports(op) {
		return dispatcher.Receipt{}, notImplemented(message)
	}
	return s.performer.Perform(ctx, op, r)
}

// supportsFields asks p about each field of a struct that is set, and about those of the structs that it points to.
func supportsFields(p Performer, prefix string, v reflect.Value) bool {
	for field, value := range v.Fields() {
		if !field.IsExported() || value.IsZero() {
			continue
		}
		name, inner := prefix+field.Name, reflect.Indirect(value)
		if !p.Supports(name) || inner.Kind() == reflect.Struct && !supportsFields(p, name+".", inner) {
			return false
		}
	}
	return true
}
