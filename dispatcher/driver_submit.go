package dispatcher

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Receipt acknowledges a submission: a majority has it in its log.
type Receipt struct {
	DriverID string
	Repeated bool            // this is the outcome of an earlier request with the same key
	Skipped  bool            // ResubmitOnce has submitted nothing; DriverID is the earlier resubmission
	Warnings []string        // for properties that are unknown or have no effect
	Run      api.RunDecision // only for a NamedRun
}

// Submit puts a driver into the queue. When it returns without an error the
// driver is in the log of a majority and will run.
//
// Errors: *launch.InvalidError for a submission that could never be launched; *fsm.RefusedError with
// CodeNotReady, CodeQueueFull, CodeForbidden or CodeRequestMismatch; raftstore.ErrNoLeader and ErrNotLeader if no
// leader was found within Config.SubmitWait (nothing was done); raftstore.ErrOutcomeUnknown if the
// response was lost: retry with the same Request.Key.
func (s *Service) Submit(ctx context.Context, sub launch.Submission, req Request) (Receipt, error) {
	return s.describeAndSubmit(ctx, sub, submitOptions{}, req)
}

func (s *Service) describeAndSubmit(ctx context.Context, sub launch.Submission, opts submitOptions, req Request) (Receipt, error) {
	d, warnings, err := launch.Describe(s.cfg.Launch, sub)
	if err == nil && opts.replace {
		err = s.checkReplacement(d)
	}
	if err != nil {
		return Receipt{}, err
	}
	return s.submit(ctx, d, warnings, opts, req)
}

// submitOptions relate a submission to earlier drivers.
type submitOptions struct {
	repeats   string // the id of the driver that is submitted again
	once      bool   // unless that has been resubmitted already
	replace   bool   // see Service.Replace
	run       *fsmpb.NamedRun
	supersede bool // see api.NamedRun
}

// submit proposes a driver.
func (s *Service) submit(ctx context.Context, d *launch.Description, warnings []launch.Warning, opts submitOptions, req Request) (Receipt, error) {
	cmd, err := s.submission(d)
	if err != nil {
		return Receipt{}, err
	}
	cmd.User, cmd.Repeats, cmd.Once, cmd.Replace = req.User, opts.repeats, opts.once, opts.replace
	cmd.NamedRun, cmd.Supersede = opts.run, opts.supersede
	if !framework.AwaitOwnerCheck(ctx, s.state) { // a copy would never run the driver
		return Receipt{}, &fsm.RefusedError{Code: fsm.CodeNotReady, Message: frameworkid.OwnerCheckMessage}
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	if err := s.registered(ctx); err != nil {
		return Receipt{}, err
	}
	if cmd.TimeLimits != nil {
		if own, _ := limitsOf(d, nil); own.times == nil && errors.As(s.requireCommandSet(ctx, fsm.TimeLimitsSince, "time limits"), new(*fsm.RefusedError)) {
			// A default must not stop all submissions during an upgrade.
			cmd.TimeLimits, warnings = nil, append(warnings, defaultLimitsIgnored)
		}
	}
	if err := s.requireGatedFields(ctx, cmd); err != nil {
		return Receipt{}, err
	}
	stamp := s.stamp("submit", req.Key)
	stamp.Fingerprint = fingerprint(req.Key, cmd)
	r, err := s.write(ctx, fsm.NumberSubmitDriver, stamp, cmd)
	if err == nil {
		r.Message = query.WithFileName(r.Message, cmd.Spec)
		err = fsm.ResultError(r)
	}
	if err != nil {
		return Receipt{}, err
	}
	if err := s.cfg.failpoint(ctx, FailSubmitted); err != nil {
		return Receipt{}, err
	}
	out := Receipt{DriverID: r.DriverId, Repeated: r.RepeatedRequest, Skipped: fsm.Code(r.Code) == fsm.CodeUnchanged}
	if opts.run != nil {
		out.Run = runDecisions[fsm.Code(r.Code)]
	}
	if fsm.Code(r.Code) != fsm.CodeOK { // there is no new driver to warn about
		return out, nil
	}
	for _, w := range warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	for _, w := range []string{s.advise(ctx, d, cmd.Spec), s.adviseOnLimits(d, cmd)} {
		if w != "" {
			out.Warnings = append(out.Warnings, w)
		}
	}
	return out, nil
}

// submission returns the command that submits a driver.
func (s *Service) submission(d *launch.Description) (*fsmpb.SubmitDriver, error) {
	limits, wrong := limitsOf(d, s.defaults)
	if len(wrong) > 0 {
		return nil, wrong[0]
	}
	if err := s.checkWithoutBundles(d); err != nil {
		return nil, err
	}
	return s.submissionWith(d, limits)
}

func (s *Service) submissionWith(d *launch.Description, limits driverLimits) (*fsmpb.SubmitDriver, error) {
	spec, err := EncodeSpec(d)
	if err != nil {
		return nil, fmt.Errorf("encode the specification: %w", err)
	}
	files, err := uploadedFiles(d)
	if err != nil {
		return nil, err
	}
	queue, priority := s.queueOf(d)
	executor := s.executorToStore(d)
	return &fsmpb.SubmitDriver{
		TimeLimits: limits.times,
		IdPrefix:   "driver-" + s.cfg.Clock().In(s.cfg.Location).Format("20060102150405") + "-",
		Name:       s.storedName(d),
		MainClass:  wording.Truncate(query.Redact(d.WithoutSecrets(s.Redaction(), d.MainClass))),
		Queue:      queue,
		Priority:   priority,
		Cores:      d.Cores,
		MemMib:     d.MemoryMiB + d.OverheadMiB,
		Supervise:  d.Supervise,
		MaxRetries: limits.retries,
		Spec:       spec,
		Files:      files,

		ExecutorCores: executor.CPUs, ExecutorMemMib: int64(executor.MemMiB),
	}, nil
}

// storedName returns a driver's name as the state has it, because lists show it for every driver.
func (s *Service) storedName(d *launch.Description) string {
	return wording.Truncate(query.Redact(d.DisplayName(s.Redaction())))
}

// fingerprint hashes a submission, so that its key cannot be used for a different one. It omits the id
// prefix, which contains the time.
func fingerprint(key string, c *fsmpb.SubmitDriver) uint64 {
	if key == "" {
		return 0
	}
	sum := sha256.Sum256(bytes.TrimSuffix(c.Spec, fetchMark))
	if c.Replace {
		sum = sha256.Sum256(sum[:])
	}
	if run := c.NamedRun; run != nil {
		sum = sha256.Sum256(binary.BigEndian.AppendUint64(append(sum[:], run.Key...), run.Generations[0]))
	}
	return binary.BigEndian.Uint64(sum[:8]) | 1
}

// gatedField is a field of a submission that is set, and that earlier command sets don't have.
type gatedField struct {
	what            string
	since, imported uint32 // the command sets since which submissions and imports have it
	clear           func()
}

func gatedFields(c *fsmpb.SubmitDriver) (set []gatedField) {
	if len(c.Files) > 0 {
		set = append(set, gatedField{"uploaded files", commandset.UploadsSince, commandset.UploadsSince, func() { c.Files = nil }})
	}
	if c.Replace {
		set = append(set, gatedField{"replacing drivers", commandset.ReplaceSince, commandset.ReplaceSince, func() { c.Replace = false }})
	}
	if c.NamedRun != nil {
		set = append(set, gatedField{"run names", commandset.NamedRunsSince, commandset.NamedRunsSince, func() { c.NamedRun = nil }})
	}
	if c.TimeLimits != nil {
		set = append(set, gatedField{"time limits", commandset.TimeLimitsSince, commandset.ImportedLimitsSince, func() { c.TimeLimits = nil }})
	}
	return set
}

// requireGatedFields refuses a submission with a field that some member would drop, or that some member would run as the wrong user.
func (s *Service) requireGatedFields(ctx context.Context, c *fsmpb.SubmitDriver) error {
	if s.cfg.Launch.TaskUser != "" {
		if err := s.requireCommandSet(ctx, commandset.TaskUserSince, sparkconf.TaskUser.Name); err != nil {
			return err
		}
	}
	for _, f := range gatedFields(c) {
		if err := s.requireCommandSet(ctx, f.since, f.what); err != nil {
			return err
		}
	}
	return nil
}

// Replace is like Submit, but the same log entry also kills the drivers of req.User that have the same name, other
// than runs of schedules. The new driver stays queued until they have ended. A refused submission kills nothing.
//
// Errors: those of Submit, and *fsm.RefusedError with CodeConflict if a quota or a pause would keep the new
// driver from taking the place of a launched one.
func (s *Service) Replace(ctx context.Context, sub launch.Submission, req Request) (Receipt, error) {
	return s.describeAndSubmit(ctx, sub, submitOptions{replace: true}, req)
}

func (s *Service) checkReplacement(d *launch.Description) error {
	if d.Name == "" || s.storedName(d) != d.Name { // different names could be stored as the same one
		return &launch.InvalidError{
			Key: launch.KeyAppName, Reason: "to replace other drivers, " +
				"a driver needs a name of at most 200 bytes that contains nothing that looks like a secret",
		}
	}
	return nil
}

const notRemembered = "the cluster does not remember resubmissions until all nodes are upgraded, so selecting this driver again would run its job again"

// Resubmit submits a driver again with its original submission. If it is a run of a schedule, the new driver
// is a run for the same time, and waits for its turn under the overlap rule. Errors: ErrNotFound, and those
// of Submit.
func (s *Service) Resubmit(ctx context.Context, id string, req Request) (Receipt, error) {
	return s.resubmit(ctx, submitOptions{repeats: id}, req)
}

// ResubmitOnce is like Resubmit, but skips a driver that has been resubmitted already, even by a concurrent
// request. Until all members support command set 7, it skips nothing, and warns about that.
func (s *Service) ResubmitOnce(ctx context.Context, id string, req Request) (Receipt, error) {
	return s.resubmit(ctx, submitOptions{repeats: id, once: true}, req)
}

func (s *Service) resubmit(ctx context.Context, opts submitOptions, req Request) (Receipt, error) {
	d, err := s.Driver(ctx, opts.repeats, Linearizable)
	if err != nil {
		return Receipt{}, err
	}
	desc, err := s.Description(d)
	if err != nil {
		return Receipt{}, err
	}
	if _, err := launch.Task(s.cfg.Launch, desc, launch.Placement{}); err != nil {
		return Receipt{}, err
	}
	switch err := s.requireCommandSet(ctx, commandset.ResubmissionsSince, "resubmitting a scheduled run that uses placeholders"); {
	case errors.As(err, new(*fsm.RefusedError)) && (d.Run.Schedule == "" || !hasRunPlaceholders(d.Spec)):
		out, err := s.submit(ctx, desc, nil, submitOptions{}, req)
		if err == nil && opts.once {
			out.Warnings = append(out.Warnings, notRemembered)
		}
		return out, err
	case err != nil:
		return Receipt{}, err
	}
	if desc, err = DecodeSpec(d.Spec); err != nil { // with its placeholders, so that runs share it
		return Receipt{}, err
	}
	return s.submit(ctx, desc, nil, opts, req)
}

// NamedRun submits a driver, unless the user's run of this name has a live one, or has succeeded in this generation.
// Receipt.Run says which it was. The errors are those of Service.Submit and Service.Replace.
type NamedRun struct {
	Run        api.NamedRun
	Submission launch.Submission
}

func (s *Service) submitRun(ctx context.Context, r NamedRun, req Request) (Receipt, error) {
	if err := r.Run.Validate(); err != nil {
		return Receipt{}, &launch.InvalidError{Key: "run", Reason: err.Error()}
	}
	// Only hashes are stored, so a name takes little room and reveals nothing.
	key := sha256.Sum256(fmt.Appendf(nil, "%d:%s%s", len(req.User), req.User, r.Run.Name))
	generation := sha256.Sum256([]byte(r.Run.Generation))
	run := &fsmpb.NamedRun{Key: key[:16], Generations: []uint64{binary.BigEndian.Uint64(generation[:])}}
	return s.describeAndSubmit(ctx, r.Submission, submitOptions{run: run, supersede: r.Run.Supersede, replace: r.Run.Replace}, req)
}

var runDecisions = map[fsm.Code]api.RunDecision{
	fsm.CodeOK:             api.RunStarted,
	fsm.CodeAttached:       api.RunAttached,
	fsm.CodeSucceeded:      api.RunSucceeded,
	fsm.CodeKillingRunning: api.RunStopping,
}
