package dispatcher

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/frameworkid"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/specwire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/wording"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Service is what every node offers to clients, whether or not it is the leader. Writes are forwarded
// to the leader; reads are answered locally. It is safe for concurrent use.
type Service struct {
	cfg    Config
	log    Log
	state  *fsm.State
	advice advice
	events chan event // see Record
	// defaults are the driver defaults that are valid.
	defaults map[string]string

	started  time.Time
	caughtUp atomic.Bool // this node has caught up with the log since it started
}

// NewService creates the service of one node from its log and its state.
func NewService(cfg Config, log Log, state *fsm.State) *Service {
	cfg = cfg.withDefaults()
	return &Service{cfg: cfg, defaults: validDefaults(&cfg), log: log, state: state, events: make(chan event, maxQueuedEvents), started: time.Now()}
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

// Kill kills a driver in any state. It returns as soon as the kill is committed; the driver's state
// shows when its task has ended.
func (s *Service) Kill(ctx context.Context, id string, req Request) (KillReceipt, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	if err := s.registered(ctx); err != nil {
		return KillReceipt{}, err
	}
	req.Operator = req.Operator && !s.submittedBy(ctx, id, req.User)
	stamp := s.stamp("kill "+id, req.Key)
	r, err := s.write(ctx, fsm.NumberKillDriver, stamp, &fsmpb.KillDriver{DriverId: id, Reason: req.Requested("killed on request"), User: req.User})
	if err != nil {
		return KillReceipt{}, err
	}
	code := fsm.Code(r.Code)
	return KillReceipt{Code: code, Success: !code.Refused(), Message: r.Message}, nil
}

// submittedBy reports whether a driver is known to belong to a user.
func (s *Service) submittedBy(ctx context.Context, id, user string) bool {
	d, found := s.state.Driver(id)
	if !found && s.fresh(ctx, Linearizable) == nil { // this node may just be lagging
		d, found = s.state.Driver(id)
	}
	return found && d.User == user
}

// Driver returns the current record of a driver. Errors: ErrNotFound; *fsm.RefusedError with
// CodeNotReady before the first subscription to Mesos; errors from raftstore for a Linearizable read
// without a leader.
func (s *Service) Driver(ctx context.Context, id string, c Consistency) (*fsm.Driver, error) {
	if err := s.fresh(ctx, c); err != nil {
		return nil, err
	}
	d, found := s.state.Driver(id)
	switch {
	case found:
		return d, nil
	case s.unregistered():
		return nil, errNotReady()
	}
	return nil, ErrNotFound
}

// unregistered reports whether Mesos has never answered this cluster. A cluster that has drivers does
// not count: it has imported them, or is continuing after a reset.
func (s *Service) unregistered() bool {
	fw := s.state.Framework()
	return fw.State == fsm.FrameworkNew || fw.Master == "" && s.state.View().Len() == 0
}

// registered returns once Mesos is known to have answered, or an error.
func (s *Service) registered(ctx context.Context) error {
	if !s.unregistered() {
		return nil
	}
	// This node may just be lagging.
	if err := s.fresh(ctx, Linearizable); err != nil {
		return err
	}
	if s.unregistered() {
		return errNotReady()
	}
	return nil
}

func errNotReady() error {
	return &fsm.RefusedError{Code: fsm.CodeNotReady, Message: "Scheduler is not ready to take requests"}
}

// View returns the current state.
func (s *Service) View(ctx context.Context, c Consistency) (*fsm.View, error) {
	if err := s.fresh(ctx, c); err != nil {
		return nil, err
	}
	return s.state.View(), nil
}

func (s *Service) fresh(ctx context.Context, c Consistency) error {
	if c == Stale {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	return raftstore.Retry(ctx, s.log, func() error { _, err := s.log.Linearize(ctx); return err })
}

// Feed returns the stream of changes that this node has applied.
func (s *Service) Feed() *fsm.Feed { return s.state.Feed() }

// State returns the replicated state of this node, for reads that may be stale.
func (s *Service) State() *fsm.State { return s.state }

// Description decodes a driver's submission. For a run of a schedule, it replaces the placeholders of the
// run's variables. Secrets are not redacted.
func (s *Service) Description(d *fsm.Driver) (*launch.Description, error) {
	desc, err := DecodeSpec(d.Spec)
	if err != nil {
		return nil, fmt.Errorf("driver %s: %w", d.ID, err)
	}
	if d.Run.Schedule != "" && hasRunPlaceholders(d.Spec) {
		s.variablesOf(d.Run).expandIn(desc)
	}
	return desc, nil
}

// Property returns one property of a driver's Description, or "". It is much cheaper than Description.
func (s *Service) Property(d *fsm.Driver, key string) (string, error) {
	if value, ok := specwire.Property(d.Spec, key); ok && !hasRunPlaceholders(value) {
		return string(value), nil
	}
	desc, err := s.Description(d)
	if err != nil {
		return "", err
	}
	return desc.Property(key), nil
}

// Redaction returns the pattern that matches secret properties.
func (s *Service) Redaction() *regexp.Regexp { return s.cfg.Launch.Redaction }
