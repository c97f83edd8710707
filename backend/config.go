package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Log is the part of the replicated log that a backend needs. *raftstore.Store implements it.
// A wrapper should embed the Store, because a backend also uses these methods if the Log has them:
//   - AddDuty and HandOverDuties, without which the node never hands over;
//   - Linearize, without which Start and StartAgain may act on an outdated state;
//   - Status, without which all members are assumed to support every command set, and the framework's owner is not checked;
//   - SetNote, Notes, CheckMembers and LeaderID, without which the nodes do not compare their Mesos masters.
type Log interface {
	Propose(ctx context.Context, data []byte) ([]byte, error)
	ProposeLocal(ctx context.Context, data []byte) ([]byte, error)
	VerifyLeader(ctx context.Context) error
	WaitLeader(ctx context.Context) error
	Leader() (m raftstore.Member, term uint64, known bool)
	RunWhileLeader(ctx context.Context, lead func(ctx context.Context, term uint64) error) error
}

// statusLog is a Log that can tell which command set all of its members support.
type statusLog interface {
	Log
	Status() raftstore.Status
}

var _ statusLog = (*raftstore.Store)(nil)

// linearLog is a Log that can wait until the local state is current.
type linearLog interface {
	Linearize(context.Context) (uint64, error)
}

var _ linearLog = (*raftstore.Store)(nil)

// Feed is a stream of changes. *fsm.Feed implements it.
type Feed = framework.Feed

// Mesos is the scheduler client that a leader needs. *scheduler.Client implements it.
type Mesos = framework.Mesos

// Timing holds a leader's timeouts and retry intervals for Mesos. Each field is a duration, and 0 means the default.
//
//   - KillAgain (2 s) and ReconcileAgain (1 s) are the first delays before a kill or a reconciliation is repeated. Later
//     ones are longer.
//   - ReconcileEvery (15 min) is how often Mesos is asked about all tasks.
//   - LaunchQuiet (10 s) is how long a launched task may have no status before Mesos is asked about it.
//   - ReviveEvery (100 ms) is the minimum time between two REVIVE calls.
//   - SuppressAfter (5 s) is how long nothing must be needed before offers are suppressed.
//   - Resubscribe (15 s) is the delay before subscribing again after Mesos has rejected the subscription, or another
//     scheduler has taken it over.
type Timing = framework.Timing

// MesosFactory creates the scheduler client for one subscription. framework.ID is the committed
// framework id, or empty. gate must return nil before each subscription.
//
// Before a handover, a node checks that it reaches Mesos. It calls the method Reach of its latest client, as
// scheduler.Client has it. If it has no such client, it tries Config.Master or, if that is empty, the master of the
// framework's latest subscription. The nodes cannot compare their masters or try their credentials, so prefer Config.TuneMesos.
type MesosFactory func(framework scheduler.Framework, gate func(context.Context) error) (Mesos, error)

// Config configures a backend on one node. All nodes of an application must use the same AppID and
// Context. State, Log, Context and either Master or NewMesos are required. The other fields have the
// default given in their comment.
type Config struct {
	// AppID names the application in the log: up to 200 bytes without spaces, slashes and backslashes.
	// It is not Spark's application id. Default: the name of the application.
	AppID string
	State *fsm.State // the state that the log's machine updates; see package replica
	Log   Log
	// Feed delivers the changes of State, or at least those of the application. It must not deliver a
	// change before State shows it. Default State.Feed().
	Feed Feed
	// Context is the Spark context of the application.
	Context Context
	// Master is the Mesos master, in the format of mesosutil.ParseMaster.
	Master string
	// Dialer connects to the master. Default: TCP.
	Dialer mesosutil.Dialer
	// Credentials authenticate the framework to Mesos. Default: those from the properties or the
	// environment.
	Credentials *mesosutil.Credentials
	// NewMesos creates scheduler clients. Default: scheduler.New for Master.
	NewMesos MesosFactory
	// TuneMesos adjusts the configuration of the default scheduler client.
	TuneMesos func(*scheduler.Config)

	// Worker is an executor to run instead of Spark's, in either mode. For full control, set Command or
	// Executor instead.
	Worker *Worker
	// Command builds the command of an executor in coarse-grained mode. Default: Spark's command.
	Command CommandBuilder
	// TuneExecutor adjusts each executor in coarse-grained mode, before its command is built. Optional.
	TuneExecutor func(*ExecutorSpec)
	// Executor describes the Mesos executor of an agent in fine-grained mode;
	// default Settings.AgentExecutor, which is Spark's.
	Executor ExecutorBuilder
	// Shuffle registers the application with the shuffle services of its agents, if
	// spark.shuffle.service.enabled is true.
	Shuffle ShuffleRegistrar
	// Scheduler is notified of errors and of executors that have ended. It is optional in
	// coarse-grained mode. In fine-grained mode, it must be a FineScheduler.
	Scheduler TaskScheduler
	// Launcher is notified of the application's state. Optional.
	Launcher Launcher
	// Tokens obtains delegation tokens while this node leads, and ShareTokens distributes them.
	// Optional.
	Tokens      TokenSource
	ShareTokens TokenSink

	// Turns is a semaphore that limits how many applications subscribe at the same time. A program
	// that runs many of them gives them all the same buffered channel. Optional.
	Turns chan struct{}
	// Claims is how the application leaves room for other jobs. Only a dispatcher node sets it.
	Claims Claims

	// RequestWait bounds how long a request waits for a leader. Default 10 s.
	RequestWait time.Duration
	Timing
	// KillGrace is the time between SIGTERM and SIGKILL. Default: that of Mesos.
	KillGrace *time.Duration
	// LossWait is how long to wait for the statuses of tasks after their Mesos executor has ended, in
	// fine-grained mode. Then its loss is reported. Results that arrive later still reach the
	// scheduler. Default 5 s.
	LossWait time.Duration

	Clock func() time.Time // default time.Now
	// LogTime is the clock for the expiry of exclusions: pass Now of the machine's replica.Clock. The
	// default, Clock, is sufficient for a single node.
	LogTime    func() time.Time
	Logger     *slog.Logger // default slog.Default()
	Registerer prometheus.Registerer

	// Failpoint is for tests. It is called at the points where a crash matters; if it returns an
	// error, the current operation stops.
	Failpoint func(ctx context.Context, name string) error
}

// Claims connects an application to the planner of a dispatcher node. The zero value leaves room for nobody.
type Claims = board.Handle

// withDefaults validates c for a mode. It returns a copy with the defaults filled in, the parsed properties, and the
// builders to use. NewMesos, Command and Executor stay as the program has given them.
func (c Config) withDefaults(m mode) (_ Config, _ *Settings, build executorBuilders, err error) {
	if c.Context.User, err = userOrDefault(c.Context.User); err != nil {
		return c, nil, build, err
	}
	settings, err := c.parse(m)
	if err != nil {
		return c, nil, build, err
	}
	if build, err = c.builders(settings); err != nil {
		return c, nil, build, err
	}
	c.AppID = cmp.Or(c.AppID, settings.AppName)
	if err := c.validate(settings); err != nil {
		return c, nil, build, err
	}
	c.Logger = syncutil.NewTimedLogger(cmp.Or(c.Logger, slog.Default())).With("app", c.AppID)
	c.logWarnings(settings, m)
	if err := c.checkDriverAddress(settings, m); err != nil {
		return c, nil, build, err
	}
	if c.NewMesos == nil {
		if c.Credentials == nil {
			if c.Credentials, err = mesosutil.CredentialsFrom(settings.conf.Lookup, os.LookupEnv); err != nil {
				return c, nil, build, err
			}
		}
		if _, err := mesosutil.ParseMaster(c.Master); err != nil {
			return c, nil, build, err
		}
	}
	c.RequestWait = cmp.Or(c.RequestWait, 10*time.Second)
	c.Timing = framework.TimingWithDefaults(c.Timing)
	c.LossWait = cmp.Or(c.LossWait, 5*time.Second)
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.LogTime == nil {
		c.LogTime = c.Clock
	}
	if c.Feed == nil {
		c.Feed = c.State.Feed()
	}
	return c, settings, build, nil
}

// userOrDefault returns name, or else the default of Context.User.
func userOrDefault(name string) (string, error) {
	if name = cmp.Or(name, os.Getenv("SPARK_USER")); name != "" {
		return name, nil
	}
	current, err := user.Current() // Mesos accepts no framework without a user
	if err != nil {
		return "", fmt.Errorf("backend: Config.Context.User is not set, and this process's user is not known: %w", err)
	}
	return current.Username, nil
}

// runsSpark reports whether the executors are Spark's own.
func (c *Config) runsSpark(m mode) bool {
	return c.Worker == nil && ((m == coarseGrained && c.Command == nil) || (m == fineGrained && c.Executor == nil))
}

// parse reads the properties, including those that describe the size of a Worker.
func (c *Config) parse(m mode) (*Settings, error) {
	switch {
	case c.runsSpark(m):
		return parseSettings(c.Context, m)
	case c.Worker == nil:
		return readSettings(c.Context, m)
	case c.Command != nil || c.Executor != nil:
		return nil, errors.New("backend: Config.Worker cannot be combined with Config.Command or Config.Executor")
	}
	if err := c.Worker.check(m); err != nil {
		return nil, err
	}
	sc := c.Context
	sc.Conf = c.Worker.properties(sc.Conf, m)
	return readSettings(sc, m)
}

// executorBuilders are the functions that describe an executor to Mesos, one for each mode.
type executorBuilders struct {
	command  CommandBuilder
	executor ExecutorBuilder
}

// builders returns the Worker's builders, the program's, or else Spark's.
func (c *Config) builders(settings *Settings) (b executorBuilders, err error) {
	b = executorBuilders{c.Command, c.Executor}
	if c.Worker != nil {
		if b.command, b.executor, err = c.Worker.builders(settings); err != nil {
			return b, err
		}
	}
	if b.command == nil {
		b.command = settings.Command
	}
	if b.executor == nil {
		b.executor = settings.AgentExecutor
	}
	if build, tune := b.command, c.TuneExecutor; tune != nil {
		b.command = func(e ExecutorSpec) (*mesos.CommandInfo, error) {
			tune(&e)
			return build(e)
		}
	}
	return b, nil
}

// validate checks the required fields, and the container of a new application.
func (c *Config) validate(settings *Settings) error {
	switch {
	case c.State == nil || c.Log == nil:
		return errors.New("backend: Config.State and Config.Log are required")
	case c.Master == "" && c.NewMesos == nil:
		return errors.New("backend: Config.Master or Config.NewMesos is required")
	}
	if _, registered := c.State.View().App(c.AppID); registered {
		return nil // an application that an earlier release has accepted keeps running
	}
	return settings.checkContainer()
}

// logWarnings logs the properties that will not have the effect that the user expects.
func (c *Config) logWarnings(settings *Settings, m mode) {
	if c.Worker != nil {
		for _, r := range c.Worker.remarks(sparkconf.View(c.Context.Conf), m) {
			c.Logger.Warn("property " + r.Key + ": " + r.Text)
		}
	}
	if settings.shuffleService && c.Shuffle == nil {
		c.Logger.Warn("spark.shuffle.service.enabled is true, but Config.Shuffle is not set: " +
			"the shuffle services will not learn when the application ends; see package shuffle/registrar")
	}
}

// checkDriverAddress returns an *InvalidError if Spark's executors would not know where their driver is.
func (c *Config) checkDriverAddress(settings *Settings, m mode) error {
	for _, key := range []string{sparkconf.DriverHost.Name, sparkconf.DriverPort.Name} {
		if c.runsSpark(m) && c.Context.DriverURL == "" && settings.conf.Text(key, "") == "" {
			return &InvalidError{Key: key, Reason: "must be set, because executors need the driver's address to register"}
		}
	}
	return nil
}

// newClient creates a scheduler client, with Config.NewMesos if that is set.
func (app *application) newClient(fw scheduler.Framework, gate func(context.Context) error) (Mesos, error) {
	if app.cfg.NewMesos != nil {
		return app.cfg.NewMesos(fw, gate)
	}
	clientCfg, err := app.cfg.clientConfig(fw, gate)
	if err != nil {
		return nil, err
	}
	clientCfg.CheckTarget = app.targetCheck()
	return scheduler.New(clientCfg)
}

// clientConfig returns the configuration of the default scheduler client. The client subscribes with offers suppressed,
// so it gets none until the policy has a demand.
func (c *Config) clientConfig(fw scheduler.Framework, gate func(context.Context) error) (scheduler.Config, error) {
	info, err := fw.Info()
	if err != nil {
		return scheduler.Config{}, err
	}
	clientCfg := scheduler.Config{
		Master: c.Master, Framework: info, Suppressed: true, Credentials: c.Credentials, Gate: gate,
		Logger: c.Logger, Registerer: c.Registerer, ReadOnlyOffers: true, Dialer: c.Dialer,
	}
	if c.TuneMesos != nil {
		c.TuneMesos(&clientCfg)
	}
	return clientCfg, nil
}

// failpoint calls Config.Failpoint, if that is set.
func (c *Config) failpoint(ctx context.Context, name string) error {
	if c.Failpoint == nil {
		return nil
	}
	return c.Failpoint(ctx, name)
}
