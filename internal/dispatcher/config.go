package dispatcher

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sort"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Timing holds a leader's timeouts and retry intervals for Mesos.
type Timing = framework.Timing

// Config configures the dispatcher on one node. Optional fields have the default
// given in their comment.
type Config struct {
	// Launch determines how submissions become tasks. It is required on every node,
	// because each one checks the submissions that it accepts.
	Launch launch.DispatcherConf
	// Policy is the part of the configuration that the state machine needs, and is therefore replicated. A new leader
	// commits its own if it differs. Default: Spark's, fsm.DefaultPolicy. A policy without DedupWindow is incomplete,
	// and takes its other missing limits from that default, too.
	Policy *fsm.Policy
	// NewMesos creates the scheduler client for one leadership. Required to lead.
	NewMesos MesosFactory
	// Unreachable is called every few seconds while this node leads and Mesos
	// doesn't respond. It must not block. Optional.
	Unreachable func(ctx context.Context, why error)

	// Role is the role that the framework subscribes with. Default "*".
	Role string
	// Master returns a client for the Mesos master. The leader asks it for Mesos' roles, so that drivers leave room for
	// executors under their quotas. Optional.
	Master func() *mesosapi.Client
	// PrivateElection reports whether it takes the password in Launch.Master to find the leading master in ZooKeeper.
	// Drivers then get that master's address instead. Optional.
	PrivateElection func() bool
	// ReadFile reads the files of tasks, like mesosapi.FileReader.Read. It is called concurrently.
	// Optional: without it, drivers have no logs, and only the status says why one failed.
	ReadFile func(ctx context.Context, f mesosapi.TaskFile, offset int64) (data []byte, size int64, err error)
	// LiveTasks lists the tasks of a framework, like mesosapi.Client.LiveTasks. Optional: without it, a driver that
	// was launched after a backup cannot authenticate once that backup is restored.
	LiveTasks func(ctx context.Context, frameworkID string) ([]mesosapi.Task, error)

	// WebhookDialer opens the connections to webhooks. Default TCP.
	WebhookDialer raftstore.Transport

	// ExplainApp says why an application in client mode gets no more executors. It is
	// called on the leader. Optional.
	ExplainApp func(id string) (api.Placement, error)

	// SmallestExecutor returns the requirements of the smallest executor of an application with these properties, or a
	// *launch.InvalidError. Without it, executors are neither checked nor given room. It is called concurrently.
	SmallestExecutor func(properties map[string]string, usesPlugin bool) (launch.Requirements, error)
	// NoRoomForExecutors launches a driver that gets its executors from the nodes even if there is no room for the first.
	NoRoomForExecutors bool

	// CheckQueueUser returns an error if this node could not keep other jobs from the Unix user with this name, or must not
	// run jobs as that user. Optional: without it and Launch.TaskUser, no queue can be given a Unix user.
	CheckQueueUser func(name string) error

	// RejectOffer is how long Mesos withholds an unused offer's resources. Default 120 s, like Spark's
	// spark.mesos.rejectOfferDuration.
	RejectOffer time.Duration
	// HoldAfter is how long a driver must have waited before it claims room, and HoldFor is the minimum time for which
	// it then waits for a later task to end. Default 30 s and 60 s. A negative HoldAfter disables such claims.
	HoldAfter, HoldFor time.Duration
	// SubmitWait is how long a request waits for a leader. Default 10 s.
	SubmitWait time.Duration
	Timing

	// AwaitImport keeps a new cluster from registering its own framework until the
	// drivers of another dispatcher have been imported.
	AwaitImport bool

	// Location is the time zone for submission ids. Default local.
	Location *time.Location
	// Clock is the wall clock, for timestamps and schedules. Default time.Now.
	Clock func() time.Time
	// LogTime is the clock for all waits: pass Now of the machine's replica.Clock. Default Clock.
	LogTime    func() time.Time
	Logger     *slog.Logger          // default slog.Default()
	Registerer prometheus.Registerer // gets the metrics; optional

	// Failpoint is for tests. It is called at the points where a crash matters; if
	// it returns an error, the current operation stops.
	Failpoint func(ctx context.Context, name string) error
}

// The names that Config.Failpoint is called with.
const (
	FailSubscribed      = framework.FailSubscribed
	FailSubmitted       = "submitted" // submission acknowledged, nothing launched
	FailIntentCommitted = framework.FailIntentCommitted
	FailAccepted        = framework.FailAccepted
	FailStatusReceived  = framework.FailStatusReceived
	FailStatusCommitted = framework.FailStatusCommitted
	FailKillCommitted   = framework.FailKillCommitted
	FailFailureRead     = "failure-read" // the reason for a failure is known, but not committed
	FailRunDue          = "run-due"      // a scheduled run is due, but nothing is committed
	FailRunCommitted    = "run-committed"
	FailLaunchesRead    = "launches-read"  // Mesos has listed the tasks after a restore, but nothing is committed
	FailWebhookCalled   = "webhook-called" // a message was sent, but the result is not committed
)

// withDefaults returns c with its unset optional fields filled in. It does not modify the caller's Policy.
func (c Config) withDefaults() Config {
	c.RejectOffer = cmp.Or(c.RejectOffer, sparkconf.RejectOffer.DefaultValue())
	c.HoldAfter = cmp.Or(c.HoldAfter, sparkconf.HoldAfter.DefaultValue())
	c.HoldFor = cmp.Or(c.HoldFor, sparkconf.HoldFor.DefaultValue())
	c.SubmitWait = cmp.Or(c.SubmitWait, 10*time.Second)
	c.Timing = framework.TimingWithDefaults(c.Timing)
	c.Location = cmp.Or(c.Location, time.Local)
	c.Launch.Redaction = cmp.Or(c.Launch.Redaction, redact.DefaultPattern)
	if c.Policy.GetDedupWindow() == 0 {
		policy := fsm.DefaultPolicy()
		if !c.Policy.GetMaxDriversCountsLaunched() {
			policy.MaxDrivers = int32(sparkconf.MaxDrivers.DefaultValue())
		}
		proto.Merge(policy, c.Policy)
		c.Policy = policy
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.LogTime == nil {
		c.LogTime = c.Clock
	}
	c.Logger = syncutil.NewTimedLogger(cmp.Or(c.Logger, slog.Default()))
	return c
}

// failpoint calls c.Failpoint, if there is one.
func (c *Config) failpoint(ctx context.Context, name string) error {
	if c.Failpoint == nil {
		return nil
	}
	return c.Failpoint(ctx, name)
}

// PolicyOf reads the replicated part of the configuration. The error joins one error for each invalid value, and each
// names its key.
func PolicyOf(conf sparkconf.Conf) (*fsm.Policy, error) {
	r := &sparkconf.Reader{Conf: conf}
	p := fsm.DefaultPolicy()
	p.RetainedDrivers = int32(r.Int(sparkconf.RetainedDrivers))
	p.RetryWaitMaxS = int32(r.Int(sparkconf.RetryWaitMax))
	p.MaxRetries = int32(r.Int(sparkconf.MaxRetries))
	p.DedupWindow = int32(r.Int(sparkconf.RequestsKept))
	p.MaxDriversCountsLaunched = r.Bool(sparkconf.CountLaunched)
	if !p.MaxDriversCountsLaunched || sparkconf.MaxDrivers.IsSet(conf) { // Spark's default is meant for launched drivers
		p.MaxDrivers = int32(r.Int(sparkconf.MaxDrivers))
	}
	if sparkconf.HistoryDays.IsSet(conf) {
		p.HistoryDays = int32(r.Int(sparkconf.HistoryDays))
	}
	if sparkconf.HistoryMiB.IsSet(conf) {
		p.HistoryMib = int32(r.Int(sparkconf.HistoryMiB))
	}
	p.FairShares = r.Bool(sparkconf.FairShares)
	p.BackoffResetMs = r.Time(sparkconf.ResetRetriesAfter).Milliseconds()
	p.RetryOn = readFailureStates(r, sparkconf.RetryOn)
	p.WaitForUnreachable = r.Choice(sparkconf.Unreachable) == "wait"
	return p, errors.Join(r.Errors...)
}

// ConfigOf reads the dispatcher's settings from a configuration. The caller must
// set Launch, NewMesos and everything else that is not a property.
func ConfigOf(conf sparkconf.Conf) (Config, error) {
	policy, err := PolicyOf(conf)
	r := &sparkconf.Reader{Conf: conf}
	c := Config{
		Policy:      policy,
		RejectOffer: r.Time(sparkconf.RejectOffer),
		Timing:      Timing{ReconcileEvery: r.Time(sparkconf.ReconcileInterval)},
		HoldAfter:   r.Time(sparkconf.HoldAfter),
		HoldFor:     r.Time(sparkconf.HoldFor),
		AwaitImport: r.Bool(sparkconf.AwaitMigration),

		NoRoomForExecutors: !r.Bool(sparkconf.ReserveForExecutors),
	}
	if c.HoldAfter == 0 {
		// The property disables claims with 0, but in a Config, 0 selects the default.
		c.HoldAfter = -1
	}
	r.Note(err)
	return c, errors.Join(r.Errors...)
}

// readFailureStates parses a list of task states, with or without the prefix TASK_, into a bit set that is indexed by
// mesos.TaskState. If an entry is not a failure state, it records an error in r and returns 0.
func readFailureStates(r *sparkconf.Reader, key *sparkconf.List) uint32 {
	var bits uint32
	for _, name := range key.Get(r.Conf) {
		full := strings.ToUpper(name)
		if !strings.HasPrefix(full, "TASK_") {
			full = "TASK_" + full
		}
		n, known := mesos.TaskState_value[full]
		if !known || !isFailureState(mesos.TaskState(n)) {
			r.Note(&sparkconf.ValueError{Key: key.Name, Value: key.Raw(r.Conf),
				Allowed: "a list of task states that are failures: " + strings.Join(failureStateNames(), ", ")})
			return 0
		}
		bits |= 1 << uint(n)
	}
	return bits
}

// failureStateNames returns the sorted names that readFailureStates accepts, without the prefix TASK_.
func failureStateNames() []string {
	var names []string
	for name, n := range mesos.TaskState_value {
		if isFailureState(mesos.TaskState(n)) {
			names = append(names, strings.TrimPrefix(name, "TASK_"))
		}
	}
	sort.Strings(names)
	return names
}

// isFailureState reports whether a task state ends a task without success. The state machine refuses a policy that
// retries on any other state. Every leader starts by committing its policy, so no node with such a configuration could
// lead.
func isFailureState(s mesos.TaskState) bool {
	switch s {
	case mesos.TASK_STAGING, mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_KILLING, mesos.TASK_FINISHED:
		return false
	}
	return true
}
