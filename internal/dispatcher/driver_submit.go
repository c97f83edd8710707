package dispatcher

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file has the ways of submitting a driver: Submit, Replace, Resubmit and named runs. All of them end in
// Service.submit, which proposes one SubmitDriver command. The receiving node validates the submission, but whatever
// depends on other drivers, such as a full queue or an earlier run of the same name, is decided by the state machine
// when it applies the command.

// Receipt acknowledges a submission: a majority has it in its log.
type Receipt struct {
	DriverID string
	Repeated bool            // this is the outcome of an earlier request with the same key
	Skipped  bool            // ResubmitOnce has submitted nothing; DriverID is the earlier resubmission
	Warnings []string        // about the settings, and about the chances of a launch
	Run      api.RunDecision // only for SubmitRun
	// Differences names the parts in which a named run differs from the job of DriverID; see api.SubmissionResponse.
	Differences []string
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

// describeAndSubmit validates a submission as the client sent it, and submits the resulting description.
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
	resubmitOf string        // the id of the driver that is submitted again, or ""
	once       bool          // skip the submission if resubmitOf has been resubmitted already
	replace    bool          // see Service.Replace
	run        *api.NamedRun // nil unless the submission is a NamedRun
}

// submit proposes the driver that d describes, and waits until the command is applied. If a new driver results, the
// receipt has the given warnings, followed by any about its chances of being launched.
func (s *Service) submit(
	ctx context.Context, d *launch.Description, warnings []launch.Warning, opts submitOptions, req Request,
) (Receipt, error) {
	cmd, err := s.submission(d)
	if err != nil {
		return Receipt{}, err
	}
	cmd.User = req.User
	cmd.Replace = opts.replace
	cmd.Repeats, cmd.Once = opts.resubmitOf, opts.once
	// A restored or recovered cluster may turn out to be a copy, which would accept the driver but never run it.
	if !framework.AwaitOwnerCheck(ctx, s.state) {
		return Receipt{}, &fsm.RefusedError{Code: fsm.CodeNotReady, Message: frameworkid.OwnerCheckMessage}
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	if err := s.requireRegistered(ctx); err != nil {
		return Receipt{}, err
	}
	if run := opts.run; run != nil {
		cmd.NamedRun = s.storedRun(req.User, d, run)
		cmd.Supersede, cmd.RequireSameJob = run.Supersede, run.RequireSameJob
	}
	stamp := s.stamp("submit", req.Key)
	stamp.Fingerprint = fingerprint(req.Key, cmd)
	var stored *launch.Description
	if opts.resubmitOf != "" {
		stored = d
	}
	need, warnings, err := s.review(d, stored, warnings)
	if err == nil && stored == nil {
		err = s.checkSubmittedQueue(ctx, d, cmd.Queue)
	}
	// A retry must get its first answer, even if the queue has become private since, or an earlier release gave it.
	if err != nil && (req.Key != "" || opts.run != nil) { // this node may have yet to apply the first try
		if err := s.ensureConsistency(ctx, Linearizable); err != nil {
			return Receipt{}, err
		}
	}
	if err != nil && !s.state.IsRetry(stamp.RequestID, cmd) {
		return Receipt{}, err
	}
	r, err := s.write(ctx, fsmpb.NumberSubmitDriver, stamp, cmd, req.Trace)
	if err != nil {
		return Receipt{}, err
	}
	if fsm.Code(r.Code) == fsm.CodeOtherJob {
		return refuseOtherJob(r)
	}
	r.Message += explainRefusal(r, d, cmd)
	if err := fsm.ResultError(r); err != nil {
		return Receipt{}, err
	}
	if err := s.cfg.failpoint(ctx, FailSubmitted); err != nil {
		return Receipt{}, err
	}
	out := Receipt{DriverID: r.DriverId, Repeated: r.RepeatedRequest, Skipped: fsm.Code(r.Code) == fsm.CodeUnchanged}
	if opts.run != nil {
		out.Run = runDecisions[fsm.Code(r.Code)]
		out.Differences = differencesIn(r)
	}
	if len(out.Differences) > 0 { // as a warning, it also reaches the users of other clients
		out.Warnings = append(out.Warnings, wording.OtherJob(out.DriverID, out.Differences)+
			". Give each job its own run name; 'submit --require-same-job' makes this an error")
	}
	if fsm.Code(r.Code) != fsm.CodeOK || need == nil { // there is no new driver to warn about
		return out, nil
	}
	for _, w := range warnings {
		out.Warnings = append(out.Warnings, w.String())
	}
	out.Warnings = append(out.Warnings, s.advise(ctx, need, cmd)...)
	if w := adviseOnAppQueue(d, cmd.Queue); w != "" {
		out.Warnings = append(out.Warnings, w)
	}
	return out, nil
}

// explainRefusal returns what to append to the message of r, or "". r is the result of cmd, which is the command for d.
func explainRefusal(r *fsmpb.Result, d *launch.Description, cmd *fsmpb.SubmitDriver) string {
	if file, found := query.MissingFileOf(r.Message, cmd.Spec); found {
		return ". Its name is " + query.Redact(file.Name)
	}
	if fsm.Code(r.Code) == fsm.CodeForbidden && d.Property(launch.KeyQueue) == "" && cmd.Repeats == "" {
		return ". The driver names no queue; set " + sparkconf.Queue.Name + ", or use 'submit --queue'"
	}
	return ""
}

// submission returns the SubmitDriver command for d, with the driver defaults applied. It returns a
// *launch.InvalidError if a limit or the container is invalid, or if the cluster cannot deliver the driver's uploaded files yet.
func (s *Service) submission(d *launch.Description) (*fsmpb.SubmitDriver, error) {
	limits, invalid := limitsOf(d, s.cfg.Launch.DriverDefaults)
	if len(invalid) > 0 {
		return nil, invalid[0]
	}
	if d.AppResource == "" && d.Command == "" && sparkconf.IsServer(d.MainClass) && s.commandSet() < commandset.ServersSince {
		return nil, propose.BlockersOf(commandset.ServersSince, s.state, s.log.Status().Members).Err(fsm.CodeNotReady,
			"for a server without a jar")
	}
	if taskuser.MountKey(d.Property) != "" { // a view is too costly for every submission
		if err := s.CheckContainer(s.state.View(), d); err != nil {
			return nil, err
		}
	}
	return s.submissionWith(d, limits)
}

// submissionWith returns the SubmitDriver command for d with the given limits. The state machine treats Spec as opaque,
// so whatever it needs for queuing, limits and lists is copied into fields of the command. Submissions, schedules,
// imports and dry runs all build their command here.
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
	var labels []byte
	if value := d.Property(query.LabelsKey); value != "" {
		labels = []byte(query.LabelsToKeep(d.WithoutSecrets(s.Redaction(), value)))
	}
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
		Labels:     labels,

		ExecutorCores: executor.CPUs, ExecutorMemMib: int64(executor.MemMiB),
	}, nil
}

// storedName returns a driver's name as the state stores it. The name is redacted and truncated once, at submission,
// because lists show it for every driver.
func (s *Service) storedName(d *launch.Description) string {
	return wording.Truncate(query.Redact(d.DisplayName(s.Redaction())))
}

// fingerprint hashes a submission, so that the state machine can refuse a different submission with the same
// idempotency key. It returns 0 if there is no key, and never otherwise.
//
// A retry may reach another node, or a node of another release, and must get the same fingerprint there. So the hash
// leaves out the id prefix, which contains the time, and fetchFilesSuffix, which earlier releases did not write.
func fingerprint(key string, c *fsmpb.SubmitDriver) uint64 {
	if key == "" {
		return 0
	}
	sum := sha256.Sum256(bytes.TrimSuffix(c.Spec, fetchFilesSuffix))
	if c.Replace {
		sum = sha256.Sum256(sum[:])
	}
	if run := c.NamedRun; run != nil {
		sum = sha256.Sum256(binary.BigEndian.AppendUint64(append(sum[:], run.Key...), run.Generations[0]))
	}
	return binary.BigEndian.Uint64(sum[:8]) | 1
}

// Replace is like Submit, but the same log entry also kills the drivers of req.User that have the same name, other
// than runs of schedules. The new driver stays queued until they have ended. A refused submission kills nothing.
//
// Errors: those of Submit, and *fsm.RefusedError with CodeConflict if a quota or a pause would keep the new
// driver from taking the place of a launched one.
func (s *Service) Replace(ctx context.Context, sub launch.Submission, req Request) (Receipt, error) {
	return s.describeAndSubmit(ctx, sub, submitOptions{replace: true}, req)
}

// checkReplacement returns an error unless the driver's name is stored unchanged. Drivers to replace are found by their
// stored name, and redaction or truncation could map different names to the same one.
func (s *Service) checkReplacement(d *launch.Description) error {
	if d.Name == "" || s.storedName(d) != d.Name {
		return &launch.InvalidError{
			Key: launch.KeyAppName, Reason: "to replace other drivers, " +
				"a driver needs a name of at most 200 bytes that contains nothing that looks like a secret",
		}
	}
	return nil
}

// Resubmit submits a driver again with its original submission. If it is a run of a schedule, the new driver
// is a run for the same time, and waits for its turn under the overlap rule. Errors: ErrNotFound, and those
// of Submit.
func (s *Service) Resubmit(ctx context.Context, id string, req Request) (Receipt, error) {
	return s.resubmit(ctx, submitOptions{resubmitOf: id}, req)
}

// ResubmitOnce is like Resubmit, but skips a driver that has been resubmitted already, even by a concurrent
// request.
func (s *Service) ResubmitOnce(ctx context.Context, id string, req Request) (Receipt, error) {
	return s.resubmit(ctx, submitOptions{resubmitOf: id, once: true}, req)
}

// resubmit submits the stored description of the driver opts.resubmitOf again.
func (s *Service) resubmit(ctx context.Context, opts submitOptions, req Request) (Receipt, error) {
	d, err := s.Driver(ctx, opts.resubmitOf, Linearizable)
	if err != nil {
		return Receipt{}, err
	}
	desc, err := s.Description(d)
	if err != nil {
		return Receipt{}, err
	}
	// The configuration may have changed since the driver was accepted, so check that its task can still be built.
	if _, err := launch.Task(s.cfg.Launch, desc, launch.Placement{}); err != nil {
		return Receipt{}, err
	}
	// Description has expanded the placeholders. Submit the original instead, which the runs of a schedule share.
	if desc, err = DecodeSpec(d.Spec); err != nil {
		return Receipt{}, err
	}
	warnings := s.adviseOnCopies(d, req.User)
	out, err := s.submit(ctx, desc, nil, opts, req)
	if err == nil && !out.Skipped && !out.Repeated {
		out.Warnings = append(out.Warnings, warnings...)
	}
	return out, err
}

// adviseOnCopies returns the warnings for a user whose resubmission of old could make the job run twice at once.
func (s *Service) adviseOnCopies(old *fsm.Driver, user string) (warnings []string) {
	earlier, found := s.state.Driver(old.ResubmittedAs)
	for found && earlier.State.Terminal() {
		earlier, found = s.state.Driver(earlier.ResubmittedAs)
	}
	if found && old.Run.Schedule == "" {
		warnings = append(warnings, "this job had already been resubmitted as "+earlier.ID+", which has not ended; "+
			"kill one of the two if the job must not run twice")
	}
	if old.User != user && (old.Exclusive || old.NamedRun != nil) {
		warnings = append(warnings, "the new driver belongs to you, so the original owner's --replace and --supersede will not stop it; "+
			"kill it before the job's next version is submitted")
	}
	return warnings
}
