package apphost

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"regexp"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/taskuser"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Log is the part of the replicated log that a host needs. *raftstore.Store implements it.
type Log interface {
	backend.Log
	Linearize(ctx context.Context) (uint64, error)
}

// statusLog is a Log that can tell which command set all of its members support.
type statusLog interface {
	Log
	Status() raftstore.Status
}

var _ statusLog = (*raftstore.Store)(nil)

// MesosFactory creates the scheduler client for one subscription of an application. gate must return
// nil before each subscription.
type MesosFactory func(
	framework scheduler.Framework, credentials *mesosutil.Credentials, gate func(context.Context) error,
) (backend.Mesos, error)

// Config configures the host on one node. It must be the same on all nodes. State, Log, User and
// NewMesos are required. The other fields have the default given in their comment.
type Config struct {
	State *fsm.State // the state that the log's machine updates; see replica.Machine
	Log   Log

	// NewMesos creates scheduler clients.
	NewMesos MesosFactory

	// User is the OS user of executors if the application does not name one.
	User string
	// Users are the other OS users that an application may name; "*" allows any.
	Users []string
	// Queues has the priorities of the queues that an application may name, apart from "default".
	Queues map[string]float64
	// DefaultQueue is the queue of new applications in client mode that name none: "default", or one of Queues.
	// Without it, they belong to no queue.
	DefaultQueue string
	// Role and SparkHome are the defaults for applications that do not set their own.
	Role      string
	SparkHome string
	// FailoverTimeout applies to applications that do not set one. Default
	// backend.DefaultFailoverTimeout.
	FailoverTimeout time.Duration
	// HistoryServerURL is the base URL of a Spark History Server, for links. Optional.
	HistoryServerURL string
	// MaxApplications is the maximum number of applications that have not ended. Default 1000.
	MaxApplications int
	// RequestWait bounds how long a request waits for a leader. Default 10 s.
	RequestWait time.Duration
	// TaskExecutor is the executor of applications in fine-grained mode; see backend.Context. Without it,
	// they are refused.
	TaskExecutor []byte
	// Shuffle creates the registrar for an application that uses external shuffle services. Optional.
	Shuffle func(properties map[string]string) (backend.ShuffleRegistrar, error)

	// Claims is dispatcher.Leader.Claims, through which applications and drivers leave room for each other. Optional.
	Claims board.Handle
	// Nodes returns the URLs of the current members of the cluster, for drivers that outlive the
	// nodes that they know. Optional.
	Nodes func() []string

	// Tune adjusts the configuration of an application's backend.
	Tune func(*backend.Config)

	Clock      func() time.Time // default time.Now
	LogTime    func() time.Time // as in backend.Config; default Clock
	Logger     *slog.Logger     // default slog.Default()
	Registerer prometheus.Registerer

	// Redaction matches the names of secret properties. Default: that of spark.redaction.regex.
	Redaction *regexp.Regexp

	// TaskUser replaces User for new executors, also in applications that are already registered. New applications then cannot
	// name User or root, whatever Users says, and executors get no mounts other than those that Docker allows. Optional.
	TaskUser string
	// Docker has the properties spark.mesos.dispatcher.docker.*, which say what executors with a Unix user may do in Docker.
	// Other properties are ignored. By default, such executors cannot use Docker.
	Docker map[string]string

	dockerRules taskuser.DockerRules // parsed from Docker
}

// withDefaults validates c, and returns a copy with all defaults filled in.
func (c Config) withDefaults() (Config, error) {
	switch {
	case c.State == nil || c.Log == nil:
		return c, errors.New("host: Config.State and Config.Log are required")
	case c.User == "":
		return c, errors.New("host: Config.User is required")
	case c.NewMesos == nil:
		return c, errors.New("host: Config.NewMesos is required")
	case c.FailoverTimeout != 0 && (c.FailoverTimeout < MinFailoverTimeout || c.FailoverTimeout > MaxFailoverTimeout):
		return c, errors.New("host: Config.FailoverTimeout must lie between " +
			MinFailoverTimeout.String() + " and " + MaxFailoverTimeout.String())
	case c.MaxApplications < 0:
		return c, errors.New("host: Config.MaxApplications is negative")
	case c.DefaultQueue != "" && query.UndeclaredQueueWarning(c.DefaultQueue, c.Queues) != "":
		return c, errors.New(`host: Config.DefaultQueue must be "default" or one of Config.Queues`)
	}
	c.FailoverTimeout = cmp.Or(c.FailoverTimeout, backend.DefaultFailoverTimeout)
	c.MaxApplications = cmp.Or(c.MaxApplications, int(sparkconf.MaxApps.DefaultValue()))
	c.RequestWait = cmp.Or(c.RequestWait, 10*time.Second)
	if c.Nodes == nil {
		c.Nodes = func() []string { return nil }
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.LogTime == nil {
		c.LogTime = c.Clock
	}
	c.Logger = syncutil.NewTimedLogger(cmp.Or(c.Logger, slog.Default()))
	var err error
	c.dockerRules, err = taskuser.ParseDockerRules(sparkconf.View(c.Docker))
	return c, err
}

// requireCommandSet returns a *fsm.RefusedError with CodeNotReady unless all members of the log support a command set.
// feature names what needs the set, for the message. A log without a Status method is assumed to support every set.
func (c *Config) requireCommandSet(set uint32, feature string) error {
	log, ok := c.Log.(statusLog)
	if !ok || set <= commandset.Oldest {
		return nil
	}
	st := log.Status()
	if st.MinVersion >= set {
		return nil
	}
	return propose.BlockersOf(set, c.State, st.Members).Err(fsm.CodeNotReady, "for "+feature)
}

// newBoard returns the planner's board that the applications share with the drivers or, without Config.Claims, one of
// their own.
func (c *Config) newBoard() *board.Board {
	if b := board.Of(c.Claims); b != nil {
		return b
	}
	rules := board.DefaultRules()
	rules.Role = cmp.Or(c.Role, rules.Role)
	return board.New(board.Config{Rules: rules, State: c.State, Clock: c.Clock, LogTime: c.LogTime, Logger: c.Logger})
}
