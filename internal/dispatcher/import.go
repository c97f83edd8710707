package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/importapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// An import takes over the framework and the drivers of another dispatcher, usually Spark's own; 'ha-dispatcher
// migrate' drives it. The client calls Import with the drivers, RecordLeftOut with those that stay behind, and then
// CompleteImport. Each step may be repeated. The leader does not subscribe before the last one (see AwaitsImport).

// ErrImportOpen means that a new cluster is waiting for an import to complete.
var ErrImportOpen = errors.New("waiting for 'ha-dispatcher migrate' to take over the drivers of another dispatcher")

// ImportedDriver is a driver in the state in which another dispatcher left it.
type ImportedDriver struct {
	ID          string
	SubmittedMs int64 // Unix milliseconds; 0: unknown
	Submission  launch.Submission
	// Cores and MemoryMiB are the other dispatcher's values. They are used only for
	// a running driver whose submission is not valid here.
	Cores     float64
	MemoryMiB int64
	Supervise bool

	State fsm.DriverState // DriverQueued, DriverRunning or DriverRetrying

	// These describe the latest attempt. They are empty for a queued driver.
	Attempt     uint32 // 0 for the first
	TaskID      string
	AgentID     string
	FrameworkID string // the id that the driver itself registers with
	LaunchedMs  int64
	Retries     int32 // consecutive failed attempts
	WaitSeconds int32
	NotBeforeMs int64 // earliest next launch of a retrying driver
	Last        *fsm.Status

	Digest string // for the ImportRecord; optional
}

// ImportOutcome is the result for one imported driver.
type ImportOutcome struct {
	DriverID string
	// Known means that the driver already existed, which happens when an import is repeated.
	Known bool
	// Err is the reason for a refusal: *launch.InvalidError if the driver could
	// never be launched here, or *fsm.RefusedError if the state doesn't allow the
	// import.
	Err      error
	Warnings []string
}

// These limit the size of an import's log entries, so that applying one doesn't block a
// member for long, and a lagging follower receives it in one piece.
const (
	maxImportBatch      = 500
	maxImportBatchBytes = 1 << 20
)

// Import imports drivers, in the given order, from the dispatcher whose framework id is
// frameworkID. With dryRun, it changes nothing and returns the expected
// outcomes, as far as this node can tell.
//
// It returns an outcome for each driver, in the order of in. If it returns an
// error, which comes from the log, some drivers may already have been imported, and
// the import must be repeated.
//
// Drivers are queued in the order in which they are imported. Nothing is launched
// until CompleteImport.
func (s *Service) Import(ctx context.Context, frameworkID string, in []ImportedDriver, dryRun bool) ([]ImportOutcome, error) {
	out := make([]ImportOutcome, len(in))
	batch := importBatcher{s: s}
	for i := range in {
		out[i].DriverID = in[i].ID
		cmd, warnings, err := s.importCommand(frameworkID, in[i])
		if err != nil {
			// A driver that has been imported will run, even if the configuration has changed since.
			if out[i].Known, _ = s.predictImport(frameworkID, in[i].ID); !out[i].Known {
				out[i].Err = err
			}
			continue
		}
		out[i].Warnings = warnings
		if dryRun {
			out[i].Known, out[i].Err = s.predictImport(frameworkID, in[i].ID)
			continue
		}
		if err := batch.add(ctx, cmd, &out[i]); err != nil {
			return nil, err
		}
	}
	return out, batch.flush(ctx)
}

// importBatcher collects imported drivers, and writes them in log entries of limited size. It has at most one entry in
// flight, which keeps the drivers in order.
type importBatcher struct {
	s          *Service
	cmd        fsmpb.ImportDrivers
	bytes      int              // the encoded size of cmd.Drivers
	out        []*ImportOutcome // where flush stores the result for each of cmd.Drivers
	wroteEntry bool             // an entry has been committed, so an error leaves a partial import
}

// add appends a driver to the batch, after flushing the batch if it is full. The driver's result is stored in out by a
// later flush.
func (b *importBatcher) add(ctx context.Context, d *fsmpb.ImportDriver, out *ImportOutcome) error {
	size := proto.Size(d)
	if len(b.out) == maxImportBatch || (len(b.out) > 0 && b.bytes+size > maxImportBatchBytes) {
		if err := b.flush(ctx); err != nil {
			return err
		}
	}
	b.cmd.Drivers, b.out = append(b.cmd.Drivers, d), append(b.out, out)
	b.bytes += size
	return nil
}

// flush writes the batch and stores each driver's outcome. It waits for the result, so that the next batch can't
// overtake this one.
func (b *importBatcher) flush(ctx context.Context) error {
	if len(b.out) == 0 {
		return nil
	}
	r, err := b.write(ctx)
	if err == nil {
		err = fsm.ResultError(r)
	}
	if err != nil {
		return err
	}
	results := r.Imports
	// This also catches an entry that was refused as a whole.
	if len(results) != len(b.out) {
		return fmt.Errorf("import: the log returned results for %d of %d drivers", len(results), len(b.out))
	}
	for i, o := range b.out {
		code := fsm.Code(results[i].Code)
		o.Known = code == fsm.CodeUnchanged
		if code.Refused() {
			o.Err = &fsm.RefusedError{Code: code, Message: results[i].Message}
		}
	}
	b.cmd.Drivers, b.out = nil, nil
	b.bytes = 0
	return nil
}

// write commits the batch. Once an earlier entry has been committed, every error becomes raftstore.ErrOutcomeUnknown,
// because the caller must not conclude that nothing was imported.
func (b *importBatcher) write(ctx context.Context) (*fsmpb.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, b.s.cfg.SubmitWait)
	defer cancel()
	r, err := b.s.write(ctx, fsmpb.NumberImportDrivers, b.s.stamp("", ""), &b.cmd, nil)
	if err != nil && b.wroteEntry {
		return nil, fmt.Errorf("%w: only some drivers were imported: %w", raftstore.ErrOutcomeUnknown, err)
	}
	b.wroteEntry = true
	return r, err
}

// predictImport returns what the state machine would say to the import of a driver, based on this node's state: whether
// the driver is already known, or the refusal.
func (s *Service) predictImport(frameworkID, id string) (known bool, err error) {
	fw := s.state.Framework()
	_, known = s.state.Driver(id)
	switch {
	case fw.ID != "" && fw.ID != frameworkID:
		return false, &fsm.RefusedError{Code: fsm.CodeFrameworkID,
			Message: fmt.Sprintf("this cluster has framework %s, not %s", fw.ID, frameworkID)}
	case !known && fw.State != fsm.FrameworkNew:
		// The migrate command recognizes this refusal by its last words.
		return false, &fsm.RefusedError{Code: fsm.CodeConflict,
			Message: fmt.Sprintf("the cluster is in use (its framework is %s), so the import is over", fw.State)}
	}
	return known, nil
}

// importCommand returns the command that imports a driver, with warnings. An invalid submission is an error, except for
// a running driver: its task exists whether or not this cluster would have accepted it, so it is adopted with a
// warning.
func (s *Service) importCommand(frameworkID string, in ImportedDriver) (*fsmpb.ImportDriver, []string, error) {
	d, submissionWarnings, err := launch.Describe(s.cfg.Launch, in.Submission)
	var warnings []string
	for _, w := range submissionWarnings {
		warnings = append(warnings, w.String())
	}
	if err != nil {
		if in.State != fsm.DriverRunning {
			return nil, nil, err
		}
		// Its task must be tracked, even if it can't be launched again.
		d = describeUnchecked(in)
		warnings = append(warnings, "it is adopted in the default queue, and perhaps it cannot be launched again: "+err.Error())
	}
	limits, invalid := limitsOf(d, s.cfg.Launch.DriverDefaults)
	for _, err := range invalid {
		if in.State != fsm.DriverRunning {
			return nil, nil, err
		}
		warnings = append(warnings, "it is adopted without this limit: "+err.Error())
	}
	submission, err := s.submissionWith(d, limits)
	if err != nil {
		return nil, nil, err
	}
	// The driver keeps the id, the time of submission and the supervision that it had.
	submission.IdPrefix, submission.DriverId = "", in.ID
	submission.SubmittedMs, submission.Supervise = in.SubmittedMs, in.Supervise
	return &fsmpb.ImportDriver{
		FrameworkId: frameworkID, Driver: submission, State: string(in.State),
		Attempt: in.Attempt, TaskId: in.TaskID, AgentId: in.AgentID, AppId: in.FrameworkID, LaunchedMs: in.LaunchedMs,
		Retries: in.Retries, WaitS: in.WaitSeconds, NotBeforeMs: in.NotBeforeMs, Last: in.Last, Digest: in.Digest,
	}, warnings, nil
}

// describeUnchecked describes a submission without validating it. The cores and the memory are those that the other
// dispatcher reported, unless they make no sense. With the constraints, they are all by which that dispatcher places a driver.
func describeUnchecked(in ImportedDriver) *launch.Description {
	s := in.Submission
	d := &launch.Description{
		Name: s.Properties[launch.KeyAppName], AppResource: s.AppResource, MainClass: s.MainClass, Args: s.Args,
		Environment: sortedPairs(s.Environment), Properties: sortedPairs(s.Properties),
		ClientSparkVersion: s.ClientSparkVersion, Cores: in.Cores, MemoryMiB: in.MemoryMiB,
		Supervise: in.Supervise, Queue: launch.DefaultQueue, Constraints: s.Properties[launch.KeyConstraints],
	}
	if !(d.Cores >= 0) || math.IsInf(d.Cores, 0) { // the negation also catches NaN
		d.Cores = 1
	}
	d.MemoryMiB = max(d.MemoryMiB, 0)
	return d
}

// sortedPairs returns the entries of m, sorted by key.
func sortedPairs(m map[string]string) []launch.KV {
	out := make([]launch.KV, 0, len(m))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		out = append(out, launch.KV{Key: k, Value: m[k]})
	}
	return out
}

// CompleteImport ends an import: it commits the framework id, with which the
// leader then subscribes. It may be repeated. It returns a *fsm.RefusedError with
// CodeFrameworkID if the cluster has a different framework, or errors from the
// log.
func (s *Service) CompleteImport(ctx context.Context, frameworkID string) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	if err := s.ensureConsistency(ctx, Linearizable); err != nil {
		return err
	}
	if fw := s.state.Framework(); fw.ID == frameworkID && fw.State != fsm.FrameworkNew {
		return nil
	}
	// As after a crash, nobody holds this subscription until the leader subscribes.
	return s.writeUnkeyed(ctx, fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{
		Event: fsm.FrameworkSubscribe, FrameworkId: frameworkID, Message: "taken over from another dispatcher",
	})
}

// AwaitsImport returns ErrImportOpen if this cluster must not subscribe to Mesos yet,
// and nil otherwise. Until all drivers are imported, status updates for the missing
// ones would be lost.
func (s *Service) AwaitsImport() error {
	fw := s.state.Framework()
	importExpected := fw.ID != "" || s.cfg.AwaitImport // the first imported driver sets the id
	if fw.State != fsm.FrameworkNew || !importExpected {
		return nil
	}
	return ErrImportOpen
}

// ImportRecord returns what the other dispatcher had stored when its drivers were imported. The read is Linearizable.
func (s *Service) ImportRecord(ctx context.Context) (*importapi.Record, error) {
	v, err := s.View(ctx, Linearizable)
	if err != nil {
		return nil, err
	}
	entries, whole := v.ImportRecord()
	out := &importapi.Record{
		Supported: true, Whole: whole, RetainsAllDrivers: v.RetainsAllDrivers(),
		Entries: make([]importapi.Entry, len(entries)),
	}
	for i, e := range entries {
		out.Entries[i] = importapi.Entry{ID: e.Id, State: e.State, Attempt: e.Attempt, Digest: e.Digest, LeftOut: e.LeftOut}
	}
	return out, nil
}

// RecordLeftOut adds drivers that are not imported to the ImportRecord. It may be repeated, and has no effect
// once the import is complete.
func (s *Service) RecordLeftOut(ctx context.Context, frameworkID string, in importapi.LeftOut) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	c := &fsmpb.ImportLeftOut{FrameworkId: frameworkID, Last: in.Last}
	for id, digest := range in.Digests {
		c.Entries = append(c.Entries, &fsmpb.ImportEntry{Id: id, Digest: digest})
	}
	return s.writeUnkeyed(ctx, fsmpb.NumberImportDrivers, &fsmpb.ImportDrivers{LeftOut: c})
}
