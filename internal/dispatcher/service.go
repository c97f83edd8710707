package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/specpb"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Service is what every node offers to clients, whether or not it is the leader. Writes are forwarded to the leader,
// and reads are served from this node's copy of the state. It is safe for concurrent use.
type Service struct {
	cfg    Config
	log    Log
	state  *fsm.State
	advice adviceCache       // recent warnings about drivers that no agent could run
	events chan journalEvent // from Record to WriteEvents

	started  time.Time   // when NewService was called; see catchUp
	caughtUp atomic.Bool // this node has caught up with the log since it started
}

// NewService creates the service of one node from its log and its state.
func NewService(cfg Config, log Log, state *fsm.State) *Service {
	cfg = cfg.withDefaults()
	return &Service{
		cfg: cfg, log: log, state: state,
		events: make(chan journalEvent, maxQueuedEvents), started: time.Now(),
	}
}

// Log is the part of the replicated log that the dispatcher needs. *raftstore.Store implements it, and documents the
// methods.
type Log interface {
	Propose(ctx context.Context, data []byte) ([]byte, error)
	ProposeLocal(ctx context.Context, data []byte) ([]byte, error)
	Linearize(ctx context.Context) (uint64, error)
	VerifyLeader(ctx context.Context) error
	WaitLeader(ctx context.Context) error
	Ask(ctx context.Context, question []byte) ([]byte, error)
	Leader() (m raftstore.Member, term uint64, known bool)
	Status() raftstore.Status
}

// Request identifies a client's request.
type Request = propose.Request

// Errors that callers can act on. Errors from raftstore (no leader, outcome
// unknown), *launch.InvalidError and *fsm.RefusedError are returned unchanged.
var (
	// ErrNotFound means that no driver has the given id.
	ErrNotFound = errors.New("no such driver")
)

// Consistency is how fresh a read must be.
type Consistency int

const (
	// Linearizable reads see everything that any node acknowledged before the read
	// began. They need a leader.
	Linearizable Consistency = iota
	// Stale reads return what this node has applied, without asking other nodes.
	Stale
)

// View returns an immutable view of the current state. A Linearizable read waits up to Config.SubmitWait for a leader.
func (s *Service) View(ctx context.Context, c Consistency) (*fsm.View, error) {
	if err := s.ensureConsistency(ctx, c); err != nil {
		return nil, err
	}
	return s.state.View(), nil
}

// Driver returns the current record of a driver. Errors: ErrNotFound; *fsm.RefusedError with
// CodeNotReady before the first subscription to Mesos; errors from raftstore for a Linearizable read
// without a leader.
func (s *Service) Driver(ctx context.Context, id string, c Consistency) (*fsm.Driver, error) {
	if err := s.ensureConsistency(ctx, c); err != nil {
		return nil, err
	}
	d, found := s.state.Driver(id)
	switch {
	case found:
		return d, nil
	case s.isUnregistered():
		return nil, errNotReady()
	}
	return nil, ErrNotFound
}

// ensureConsistency waits until this node's state is recent enough for a read with consistency c. For a Linearizable
// read, it retries across elections for up to Config.SubmitWait.
func (s *Service) ensureConsistency(ctx context.Context, c Consistency) error {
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
	// Read the value straight from the encoded submission, unless it has placeholders that Description must expand.
	if value, ok := specpb.Property(d.Spec, key); ok && !hasRunPlaceholders(value) {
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

// KillReceipt is the result of a kill request.
type KillReceipt struct {
	Code    fsm.Code
	Success bool
	Message string // as worded by Spark
}

// Kill kills a driver that has not ended. It returns as soon as the kill is committed; the driver's state shows when its
// task has ended. A refusal by the state machine is reported in the receipt, not as an error.
//
// Kill does not call Mesos. A launched driver becomes KILLING, and whichever node leads then sends KILL until the task
// has ended. The steps are listed beside the driver's state table in fsm/driver_lifecycle.go.
func (s *Service) Kill(ctx context.Context, id string, req Request) (KillReceipt, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	if err := s.requireRegistered(ctx); err != nil {
		return KillReceipt{}, err
	}
	// The recorded reason mentions an operator only if the driver belongs to somebody else.
	req.Operator = req.Operator && !s.submittedBy(ctx, id, req.User)
	what := "kill "
	if req.Force {
		what = "give up "
		if err := s.requireCommandSet(ctx, commandset.SilentAgentsSince, "giving up a driver"); err != nil {
			return KillReceipt{}, err
		}
	}
	stamp := s.stamp(what+id, req.Key)
	cmd := &fsmpb.KillDriver{DriverId: id, Reason: req.Requested("killed on request"), User: req.User, GiveUp: req.Force}
	r, err := s.write(ctx, fsmpb.NumberKillDriver, stamp, cmd, req.Trace)
	if err != nil {
		return KillReceipt{}, err
	}
	code := fsm.Code(r.Code)
	return KillReceipt{Code: code, Success: !code.Refused(), Message: r.Message}, nil
}

// submittedBy reports whether a driver is known to belong to a user.
func (s *Service) submittedBy(ctx context.Context, id, user string) bool {
	d, found := s.state.Driver(id)
	if !found && s.ensureConsistency(ctx, Linearizable) == nil { // this node may just be lagging
		d, found = s.state.Driver(id)
	}
	return found && d.User == user
}

// isUnregistered reports whether this cluster has yet to subscribe to Mesos for the first time. Once its framework has
// left the state FrameworkNew, a cluster counts as registered even without a master on record if it has completed an
// import, or continues with its drivers after a reset.
func (s *Service) isUnregistered() bool {
	if s.cfg.AwaitImport { // the framework leaves that state only when the import is complete
		return s.state.Framework().State == fsm.FrameworkNew
	}
	return s.hasUnusedFramework()
}

// hasUnusedFramework reports whether nothing has ever run under the framework's id, as far as this cluster knows.
func (s *Service) hasUnusedFramework() bool {
	fw := s.state.Framework()
	return fw.State == fsm.FrameworkNew || (fw.Master == "" && s.state.View().Len() == 0)
}

// requireRegistered returns an error if the cluster is unregistered. It does not wait for a subscription.
func (s *Service) requireRegistered(ctx context.Context) error {
	if !s.isUnregistered() {
		return nil
	}
	// This node may just be lagging, so catch up before refusing.
	if err := s.ensureConsistency(ctx, Linearizable); err != nil {
		return err
	}
	if s.isUnregistered() {
		return errNotReady()
	}
	return nil
}

// errNotReady returns the refusal of a request that arrives before the first subscription to Mesos.
func errNotReady() error {
	return &fsm.RefusedError{Code: fsm.CodeNotReady, Message: "Scheduler is not ready to take requests"}
}

// write proposes a client's command, and retries until its outcome is known or ctx is done. Every retry carries the
// same stamp, so the command takes effect at most once. A nil error means that the command was applied; the state
// machine may still have refused it, which fsm.ResultError tells. A command that some member does not support yet is
// refused without being proposed. trace may be nil.
func (s *Service) write(
	ctx context.Context, n fsmpb.Number, stamp fsm.Stamp, body proto.Message, trace *propose.Trace,
) (*fsmpb.Result, error) {
	if fsm.CommandSince(n) > commandset.Oldest {
		if err := s.requireCommandSet(ctx, fsm.CommandSince(n), "'"+fsm.CommandName(n)+"'"); err != nil {
			return nil, err
		}
	}
	r, err := propose.Traced(ctx, trace, s.log, n, stamp, body)
	if query.IsDefaultRetirement(r.GetMessage()) {
		r.Message = s.state.View().WhyRetired()
	}
	return r, err
}

// writeKeyed is write for a request that clients may retry with the same Request.Key. kind names the operation and its
// target, and is part of the request ID, so one key can serve different operations. It waits up to Config.SubmitWait,
// and returns a refusal as an error.
func (s *Service) writeKeyed(ctx context.Context, n fsmpb.Number, kind string, req Request, body proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	r, err := s.write(ctx, n, s.stamp(kind, req.Key), body, req.Trace)
	if err != nil {
		return err
	}
	return fsm.ResultError(r)
}

// writeUnkeyed is write with a random request ID, for requests without an idempotency key. It returns a refusal as an
// error, and has no timeout of its own.
func (s *Service) writeUnkeyed(ctx context.Context, n fsmpb.Number, body proto.Message) error {
	r, err := s.write(ctx, n, s.stamp("", ""), body, nil)
	if err != nil {
		return err
	}
	return fsm.ResultError(r)
}

// stamp returns the stamp of a client's request: the current time, and a request ID that is derived from kind and the
// idempotency key. If key is empty, the ID is random.
func (s *Service) stamp(kind, key string) fsm.Stamp {
	return propose.Stamp(s.cfg.Clock(), kind, key)
}

// commandSet returns the latest command set that all members support, as far as this node knows. The log accepts no
// command while that is below commandset.Oldest.
func (s *Service) commandSet() uint32 {
	if store, ok := s.log.(*raftstore.Store); ok { // avoid building a whole Status
		return max(store.MinVersion(), commandset.Oldest)
	}
	return max(s.log.Status().MinVersion, commandset.Oldest)
}

// requireCommandSet returns a *fsm.RefusedError with CodeNotReady unless all members support the command set. feature
// names what needs the set, for the message. Any other error means that this node could not catch up in order to find
// out.
func (s *Service) requireCommandSet(ctx context.Context, set uint32, feature string) error {
	supported := func() bool { return set <= s.commandSet() }
	if !supported() {
		if err := s.ensureConsistency(ctx, Linearizable); err != nil { // this node may just be lagging
			return err
		}
	}
	if !supported() {
		return propose.BlockersOf(set, s.state, s.log.Status().Members).Err(fsm.CodeNotReady, "for "+feature)
	}
	return nil
}
