package framework

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Mesos is the part of a scheduler client that an engine uses. *scheduler.Client implements it.
// It must be safe for concurrent use.
type Mesos interface {
	Run(ctx context.Context) error
	Events() <-chan scheduler.Event
	Accept(ctx context.Context, offerIDs []string, tasks []mesos.TaskInfo, refuse time.Duration) error
	Decline(ctx context.Context, offerIDs []string, refuse time.Duration) error
	AcceptInverse(ctx context.Context, offerIDs []string, refuse time.Duration) error
	DeclineInverse(ctx context.Context, offerIDs []string, refuse time.Duration) error
	Kill(ctx context.Context, taskID, agentID string, grace *time.Duration) error
	Acknowledge(ctx context.Context, agentID, taskID string, uuid []byte) error
	Reconcile(ctx context.Context, tasks []scheduler.Task) error
	Revive(ctx context.Context, roles ...string) error
	Suppress(ctx context.Context, roles ...string) error
	Shutdown(ctx context.Context, executorID, agentID string) error
	Teardown(ctx context.Context) error
	Status() scheduler.Status
}

// Log is the part of the replicated log that an engine uses. *raftstore.Store implements it.
type Log interface {
	ProposeLocal(ctx context.Context, data []byte) ([]byte, error)
	VerifyLeader(ctx context.Context) error
	Leader() (m raftstore.Member, term uint64, known bool)
}

// Feed is the stream of committed changes to the state, numbered consecutively. *fsm.Feed implements it.
type Feed interface {
	// Since returns up to limit changes starting at number, or all of them if limit is 0. lost reports that some are no
	// longer available. wake is closed when there may be more.
	Since(number uint64, limit int) (changes []fsm.Change, lost bool, wake <-chan struct{})
	// Next returns the number of the next change.
	Next() uint64
}

// Config configures an engine. All fields are required unless marked optional.
type Config struct {
	Log    Log
	Feed   Feed
	Record Record
	// AppID is the application whose framework the engine runs, and is empty for the dispatcher's framework.
	AppID string
	// Parent returns the dispatcher's framework, whose owner check an application waits for. Optional.
	Parent func() fsm.Framework
	// Origin identifies an application in all copies of its cluster, even after the application has restarted with a
	// new framework ID. The owner check uses it to find that later framework. Optional.
	Origin func() string
	// Ready is called before each session, and returns nil once the framework has a committed ID to subscribe with.
	// ErrFrameworkEnded ends Run, a *BlockedError makes it wait for the state to change, and any other error is
	// retried.
	Ready func(context.Context, *Writer) error
	// NewMesos creates the scheduler client of one session. The client must call gate before it subscribes. gate fails
	// if this node is no longer the leader.
	NewMesos func(frameworkID string, gate func(context.Context) error) (Mesos, error)
	// NewPolicy creates the policy of one session.
	NewPolicy func(*Session) Policy
	// CheckStatus returns nil, or a slow check that may rewrite the status before it is committed. The check runs on its
	// own goroutine, and only later statuses of the same task wait for it. Optional.
	CheckStatus func(*fsm.Status) (check func(context.Context))
	// Spare is asked about each live task that the state lacks. If it returns true, the task is not killed until Mesos
	// reports it again; see Session.ListTasks. Optional.
	Spare func(task string) bool
	// MaxResultBytes, unless it is 0, makes the engine commit the data of each task's final update as the task's
	// result. A task whose result is larger is recorded as failed.
	MaxResultBytes int
	// AwaitFailures keeps TASK_FAILED out of the log until the agent's own update arrives, because the master's
	// response to a reconciliation does not say whose fault the failure was. Optional.
	AwaitFailures bool
	// Stopped reports whether the framework should be torn down. Optional.
	Stopped func() bool
	// NothingRunning reports whether Mesos cannot be running any task of the framework, so that a stopped framework
	// that is unable to subscribe may end without a TEARDOWN. Optional.
	NothingRunning func() bool
	// StopTimeout is how long a stopped framework waits for its tasks to end.
	StopTimeout time.Duration
	// OnRemoved is called when Mesos has removed the framework or torn it down, after the session has ended and before
	// the removal is committed. If this node dies in between, the next leader calls its own OnRemoved. Optional.
	OnRemoved func()

	// OnUnreachable is called on the session's goroutine every few seconds while there is no subscription. It must not
	// block. Optional.
	OnUnreachable func(ctx context.Context, reason error)
	// SubscribeSlots is a semaphore that limits how many engines subscribe at once. Without it, a thousand engines would
	// overload the node after a failover. Optional.
	SubscribeSlots chan struct{}

	Timing
	KillGrace    *time.Duration // between SIGTERM and SIGKILL; nil means Mesos' default
	Clock        func() time.Time
	Logger       *slog.Logger
	TaskLogLevel slog.Level // log level for routine task events. Optional.
	Metrics      *Metrics
	// Failpoint is called at the points that the Fail constants name. It is for tests: an error aborts the current
	// operation. Optional.
	Failpoint func(ctx context.Context, name string) error
}

// Timing holds a leader's timeouts and retry intervals for Mesos. A zero field selects its default.
type Timing struct {
	// KillAgain is the delay before a kill is first retried. It doubles each time, up to 32 times this value.
	// Default 2 s.
	KillAgain time.Duration
	// ReconcileAgain is the delay before reconciliation is retried for tasks that Mesos has not reported on. It
	// doubles each time, up to 64 times this value. Default 1 s.
	ReconcileAgain time.Duration
	// ReconcileEvery is how often Mesos is asked about all tasks. Default 15 min.
	ReconcileEvery time.Duration
	// LaunchQuiet is how long a launched task may have no status before Mesos is asked
	// about it: Mesos can lose an ACCEPT even after receiving it. Default 10 s.
	LaunchQuiet time.Duration
	// ReviveEvery is the minimum time between two REVIVE calls. Default 100 ms.
	ReviveEvery time.Duration
	// SuppressAfter is how long there must be no demand for resources before offers are suppressed. Default 5 s.
	SuppressAfter time.Duration
	// Resubscribe is the delay before subscribing again after Mesos has rejected the subscription with a permanent
	// error, or another scheduler has taken it over. Default 15 s.
	Resubscribe time.Duration
}

// TimingWithDefaults returns t with its zero fields set to their defaults.
func TimingWithDefaults(t Timing) Timing {
	return Timing{
		KillAgain:      cmp.Or(t.KillAgain, 2*time.Second),
		ReconcileAgain: cmp.Or(t.ReconcileAgain, time.Second),
		ReconcileEvery: cmp.Or(t.ReconcileEvery, 15*time.Minute),
		LaunchQuiet:    cmp.Or(t.LaunchQuiet, 10*time.Second),
		ReviveEvery:    cmp.Or(t.ReviveEvery, 100*time.Millisecond),
		SuppressAfter:  cmp.Or(t.SuppressAfter, 5*time.Second),
		Resubscribe:    cmp.Or(t.Resubscribe, 15*time.Second),
	}
}

// The names that are passed to Config.Failpoint. Each is a point at which a crash leaves Mesos and the log out of step.
const (
	FailSubscribed      = "subscribed"       // Mesos knows the framework, but the subscription is not committed
	FailTotalsCommitted = "totals-committed" // the leader has seen an application's new totals, but not acted yet
	FailIntentCommitted = "intent-committed" // before ACCEPT
	FailAccepted        = "accepted"         // after ACCEPT, before any status
	FailStatusReceived  = "status-received"  // before the status is committed
	FailStatusCommitted = "status-committed" // before the acknowledgement
	FailKillCommitted   = "kill-committed"   // before KILL or SHUTDOWN
)

// ErrFrameworkEnded means that a framework has ended permanently.
var ErrFrameworkEnded = errors.New("the framework has ended")

// BlockedError explains why a framework cannot subscribe until its state changes.
type BlockedError struct{ Err error }

func (e *BlockedError) Error() string { return e.Err.Error() }
func (e *BlockedError) Unwrap() error { return e.Err }

// Status is the state of this node's connection to Mesos.
type Status struct {
	Leading    bool      // Run is in progress
	Subscribed bool      // Mesos has accepted the subscription, and the log has recorded it
	Err        error     // why there is no subscription, if known
	Since      time.Time // when Leading or Subscribed last changed
}

// Engine runs one framework. Run must not be called concurrently, but may be called again after it has returned. The
// other methods are safe for concurrent use.
type Engine struct {
	cfg    Config
	wakeup chan struct{} // holds at most one pending Wake

	mu     sync.Mutex // guards status and mesos
	status Status
	mesos  Mesos // the current session's client; nil between sessions
}

// New returns an engine. It does nothing until Run is called.
func New(cfg Config) *Engine { return &Engine{cfg: cfg, wakeup: make(chan struct{}, 1)} }

// Status returns the state of the subscription. While the scheduler client is trying to subscribe, Err is the client's
// latest error.
func (e *Engine) Status() Status {
	e.mu.Lock()
	defer e.mu.Unlock()
	st := e.status
	if st.Leading && !st.Subscribed && e.mesos != nil {
		if err := e.mesos.Status().Err; err != nil {
			st.Err = err
		}
	}
	return st
}

// Wake asks the session to take a step. It does not block.
func (e *Engine) Wake() {
	select {
	case e.wakeup <- struct{}{}:
	default:
	}
}

// setStatus replaces the status. It ignores s.Since, which advances only when Leading or Subscribed changes, so that it
// identifies an outage however often the error changes.
func (e *Engine) setStatus(s Status) {
	e.mu.Lock()
	defer e.mu.Unlock()
	s.Since = e.status.Since
	if s.Subscribed != e.status.Subscribed || s.Leading != e.status.Leading {
		s.Since = e.cfg.Clock()
	}
	e.status = s
}

// setMesos records the current session's client for Status. m is nil between sessions.
func (e *Engine) setMesos(m Mesos) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mesos = m
}

// failpoint calls Config.Failpoint, if that is set.
func (e *Engine) failpoint(ctx context.Context, name string) error {
	if e.cfg.Failpoint == nil {
		return nil
	}
	return e.cfg.Failpoint(ctx, name)
}

// origin returns the result of Config.Origin, or "" if that is not set.
func (c *Config) origin() string {
	if c.Origin == nil {
		return ""
	}
	return c.Origin()
}

// parent returns the result of Config.Parent, or a zero Framework if that is not set.
func (c *Config) parent() fsm.Framework {
	if c.Parent == nil {
		return fsm.Framework{}
	}
	return c.Parent()
}
