package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"os/user"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/zookeeper"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Peer is an initial member of the cluster, given on the command line as `id=raftaddr[=restaddr]`.
type Peer struct{ ID, Raft, REST string }

// Config configures a node.
type Config struct {
	// ID identifies the node in its cluster. DataDir holds its log, its snapshots and its uploaded files.
	ID      string
	DataDir string

	// RaftAddr is the address on which the node listens for the other nodes. They connect to RaftAdvertise instead if
	// that is set.
	RaftAddr, RaftAdvertise string
	Peers                   []Peer // the initial members
	Profile                 raftstore.Profile
	LogStore                raftstore.LogStore // default raftstore.WAL
	EncryptionKeyFile       string             // as in raftstore.Config
	// SnapshotEntries and SnapshotInterval are the SnapshotThreshold and SnapshotInterval of raftstore.Config. Zero
	// selects the default.
	SnapshotEntries  uint64
	SnapshotInterval time.Duration
	RaftTLS          *raftstore.TLSConfig // nil means that the nodes talk to each other without TLS
	AllowPlainRaft   bool                 // as AllowPlaintext in raftstore.Config

	// Backup configures automatic backups.
	Backup nodeadmin.BackupOptions

	// RESTAddr and WebUIAddr are host:port; port 0 selects a free port.
	RESTAddr, WebUIAddr string
	// SparkAddr is the host:port of an optional port for spark-submit. It uses plain HTTP, and serves only
	// REST.Auth.TrustedNetworks.
	SparkAddr string
	// PublicHost is the name under which clients and agents reach this node. The default is the host of RESTAddr.
	PublicHost string
	REST       rest.Config // Addr and NodeID are set by Start
	// WebTLS enables HTTPS for the web UI.
	WebTLS rest.TLSConfig

	// Master is the Mesos master, in the format of mesosutil.ParseMaster.
	Master string
	// Name is the name of the dispatcher's framework. The default is "Spark Cluster".
	Name string
	// User is the framework's user, which drivers run as unless spark.mesos.dispatcher.taskUser is set. The default is
	// the user of this process.
	User string
	// Spark contains the spark.* properties.
	Spark sparkconf.Conf
	// Env looks up environment variables. The default is os.LookupEnv.
	Env func(string) (string, bool)

	// Backends makes the node host the backends of client-mode applications; see package apphost.
	Backends bool
	// PprofAddr is the host:port of an optional port for /debug/pprof. It uses plain HTTP, and requires read access.
	PprofAddr string

	Version string       // the release, as shown to users
	Logger  *slog.Logger // default slog.Default()

	// The exported fields below let tests replace or adjust the node's parts.
	Transport raftstore.Transport
	Network   raftstore.Transport // for the HTTP ports, and to Mesos and webhooks; default TCP
	Hooks     raftstore.Hooks
	Failpoint func(ctx context.Context, name string) error
	Tune      func(*dispatcher.Config, *raftstore.Config)
	TuneMesos func(*scheduler.Config)
	TuneHost  func(*apphost.Config)
	Registry  *prometheus.Registry // default: a private registry

	raft       raftstore.Config // the argument of WithRaft, for settings that have no field here
	raftLogger *slog.Logger     // Logger without the node's ID
	metrics    *metricsRegistry // wraps Registry
	// masterDetector returns the detector that follows the election of the Mesos masters in ZooKeeper. All of the
	// node's scheduler clients share it, because by default ZooKeeper accepts only 60 sessions per host.
	masterDetector func() (*zookeeper.Detector, error)
}

// complete fills in the defaults, and creates what the node's parts share: the logger, the registry and the master
// detector. Call it only once for a Config.
func (c *Config) complete() error {
	c.Name = cmp.Or(c.Name, "Spark Cluster")
	if c.User == "" {
		u, err := user.Current()
		if err != nil {
			return fmt.Errorf("determine the user for drivers: %w", err)
		}
		c.User = u.Username
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	c.raftLogger = c.Logger // raftstore adds the node's ID itself
	c.Logger = c.Logger.With("node", c.ID)
	c.metrics = newMetricsRegistry(c.Registry)
	c.Registry = c.metrics.Registry
	if c.PublicHost == "" {
		host, _, err := net.SplitHostPort(c.RESTAddr)
		if err != nil {
			return fmt.Errorf("REST address %q: %w", c.RESTAddr, err)
		}
		c.PublicHost = host
	}
	c.masterDetector = sync.OnceValues(func() (*zookeeper.Detector, error) {
		m, err := mesosutil.ParseMaster(c.Master)
		if err != nil {
			return nil, err
		}
		tlsCfg, err := c.mesosTLS()
		if err != nil {
			return nil, err
		}
		return zookeeper.NewDetector(m, zookeeper.DetectorOptions{Logger: c.Logger, HTTPS: tlsCfg != nil})
	})
	c.REST.NodeID = c.ID
	c.REST.Addr = c.RESTAddr
	c.REST.Auth.MetricsTokenFile = cmp.Or(c.REST.Auth.MetricsTokenFile, sparkconf.MetricsTokenFile.Get(c.Spark))
	c.REST.Auth.HostNames = append(c.hostNames(), c.REST.Auth.HostNames...)
	return nil
}

// hostNames returns the names by which clients may know this node: the machine's host name, and those in the
// configuration. Some of them include a port.
func (c *Config) hostNames() []string {
	names := []string{c.PublicHost, c.RESTAddr, c.WebUIAddr, c.RaftAddr, c.RaftAdvertise}
	for _, p := range c.Peers {
		names = append(names, p.Raft, p.REST)
	}
	if page, err := url.Parse(sparkconf.DispatcherWebUIURL.Get(c.Spark)); err == nil {
		names = append(names, page.Host)
	}
	if name, err := os.Hostname(); err == nil {
		names = append(names, name)
	}
	return names
}

// dispatcherConfig derives the dispatcher's configuration from the Spark properties. The error reports every invalid
// property, not only the first.
func (c *Config) dispatcherConfig() (dispatcher.Config, error) {
	errs := append([]error{c.checkHold(), c.checkTaskUser()}, c.checkProperties()...)
	dc, err := dispatcher.ConfigOf(c.Spark)
	errs = append(errs, err, c.uiConfig().Validate(), c.checkDockerRules())
	_, err = upload.LimitsOf(c.Spark)
	errs = append(errs, err)
	master := c.Spark.With(map[string]string{sparkconf.Master.Name: c.Master})
	home, _ := c.env("SPARK_HOME")
	dc.Launch, err = launch.ParseDispatcherConf(master, home)
	errs = append(errs, err)
	if err == nil {
		errs = append(errs, c.checkDefaults(dc.Launch)...)
	}
	dc.Launch.Plugin, err = sparkplugin.Driver()
	errs = append(errs, err)
	dc.Launch.Bootstrap, err = sparkplugin.Bootstrap()
	errs = append(errs, err)
	dc.Role = sparkconf.Role.Raw(c.Spark)
	dc.Logger = c.Logger
	dc.Registerer = c.metrics
	dc.Failpoint = c.Failpoint
	dc.SmallestExecutor = smallestExecutor
	dc.NoRoomForExecutors = dc.NoRoomForExecutors || !c.Backends
	dc.CheckQueueUser = c.checkQueueUser
	return dc, errors.Join(errs...)
}

// env looks up an environment variable through Config.Env.
func (c *Config) env(name string) (string, bool) {
	if c.Env != nil {
		return c.Env(name)
	}
	return os.LookupEnv(name)
}

// maxPreemptGrace is the longest time that a preempted executor may be given to decommission.
const maxPreemptGrace = 30 * time.Second

// preemptionDelays returns how long a job waits before executors are preempted for it, and how long those executors
// then have until they are killed.
func (c *Config) preemptionDelays() (after, grace time.Duration, err error) {
	after, err = sparkconf.PreemptAfter.Get(c.Spark)
	grace, graceErr := sparkconf.PreemptGrace.Get(c.Spark)
	if graceErr == nil && grace > maxPreemptGrace {
		graceErr = fmt.Errorf("%s must be between 0s and %v", sparkconf.PreemptGrace.Name, maxPreemptGrace)
	}
	return after, grace, errors.Join(err, console.BlameSettings(graceErr, sparkconf.PreemptGrace.Name))
}
