package dispatcher

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/specwire"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/hold"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/propose"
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

// Consistency is how fresh a read must be.
type Consistency int

const (
	// Linearizable reads see everything that any node acknowledged before the read
	// began. They need a leader.
	Linearizable Consistency = iota
	// Stale reads return what this node has applied, without asking other nodes.
	Stale
)

// Request identifies a client's request.
type Request = api.Request

// KillReceipt is the result of a kill request.
type KillReceipt struct {
	Code    fsm.Code
	Success bool
	Message string // as worded by Spark
}

// Errors that callers can act on. Errors from raftstore (no leader, outcome
// unknown), *launch.InvalidError and *fsm.RefusedError are returned unchanged.
var (
	// ErrNotFound: no driver has this id.
	ErrNotFound = errors.New("no such driver")
)

// Log is the part of the replicated log that the dispatcher needs.
// *raftstore.Store implements it.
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

// write proposes a client's command until its outcome is known. The result may be a refusal. Commands that some
// member does not support yet are refused.
func (s *Service) write(ctx context.Context, n fsm.Number, stamp fsm.Stamp, body proto.Message) (*fsmpb.Result, error) {
	if n.Since() > 1 {
		if err := s.requireCommandSet(ctx, n.Since(), "'"+n.Name()+"'"); err != nil {
			return nil, err
		}
	}
	r, err := propose.WithRetry(ctx, s.log, n, stamp, body)
	if r.GetMessage() == fsm.RetiredReason { // in command set 9, Apply knows no other reason
		r.Message = s.state.View().WhyRetired()
	}
	return r, err
}

// change writes a command that clients may retry with the same request key.
func (s *Service) change(ctx context.Context, n fsm.Number, kind string, req Request, body proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.SubmitWait)
	defer cancel()
	r, err := s.write(ctx, n, s.stamp(kind, req.Key), body)
	if err != nil {
		return err
	}
	return fsm.ResultError(r)
}

// do is write for requests that clients don't repeat. It returns refusals as errors.
func (s *Service) do(ctx context.Context, n fsm.Number, body proto.Message) error {
	r, err := s.write(ctx, n, s.stamp("", ""), body)
	if err != nil {
		return err
	}
	return fsm.ResultError(r)
}

// stamp returns the stamp that identifies a client's request. key may be empty.
func (s *Service) stamp(kind, key string) fsm.Stamp {
	return propose.Stamp(s.cfg.Clock(), kind, key)
}

// commandSet returns the latest command set that all members support.
func (s *Service) commandSet() uint32 {
	if store, ok := s.log.(*raftstore.Store); ok {
		return store.MinVersion()
	}
	return s.log.Status().MinVersion
}

// requireCommandSet returns an error unless all members support the command set.
func (s *Service) requireCommandSet(ctx context.Context, set uint32, what string) error {
	known := func() bool { return set <= 1 || set <= s.commandSet() }
	if !known() {
		if err := s.fresh(ctx, Linearizable); err != nil { // this node may just be lagging
			return err
		}
	}
	if !known() {
		return &fsm.RefusedError{Code: fsm.CodeNotReady, Message: s.tooOld(set, "for "+what)}
	}
	return nil
}

// tooOld explains why the cluster lacks a command set; see hold.Obstacle.Refusal.
func (s *Service) tooOld(set uint32, purpose string) string {
	return hold.BlockersOf(set, s.state, s.log.Status().Members).Refusal(purpose)
}
