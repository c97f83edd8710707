package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/url"
	"os"
	"os/user"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/backend/host"
	"github.com/ha-dispatcher/ha-dispatcher/backend/sparkplugin"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/backup"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node/metrics"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/zookeeper/zkmaster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/upload"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Peer is one member of the first cluster: `id=raftaddr[=restaddr]`.
type Peer struct{ ID, Raft, REST string }

// Config configures a node.
type Config struct {
	ID      string
	DataDir string

	// RaftAddr is the address for the other nodes. They connect to
	// RaftAdvertise instead if that is set.
	RaftAddr, RaftAdvertise string
	Peers                   []Peer
	Profile                 raftstore.Profile
	LogStore                raftstore.LogStore // default raftstore.WAL
	EncryptionKeyFile       string             // as in raftstore.Config
	// SnapshotEntries and SnapshotInterval are SnapshotThreshold and
	// SnapshotInterval of raftstore.Config; zero means its defaults.
	SnapshotEntries  uint64
	SnapshotInterval time.Duration
	RaftTLS          *raftstore.TLSConfig

	// Backup configures automatic backups.
	Backup backup.Options

	// RESTAddr and WebUIAddr are host:port; port 0 selects a free port.
	RESTAddr, WebUIAddr string
	// SparkAddr is host:port of the port for spark-submit: plain HTTP, for
	// REST.Auth.TrustedNetworks only. Empty: there is none.
	SparkAddr string
	// PublicHost is the name of this host for others; default the host of
	// RESTAddr.
	PublicHost string
	REST       rest.Config // Addr and NodeID are set by Start
	// WebTLS enables HTTPS for the web UI.
	WebTLS rest.TLSConfig

	// Master is the Mesos master, in the format of mesosutil.ParseMaster.
	Master string
	// Name of the framework.
	Name string
	// User of the framework, which drivers run as without spark.mesos.dispatcher.taskUser; default the user of this process.
	User string
	// Spark contains the spark.* properties.
	Spark sparkconf.Conf
	// Env looks up environment variables; default os.LookupEnv.
	Env func(string) (string, bool)

	// Backends hosts the backends of applications in client mode; see
	// backend/host.
	Backends bool
	// Profiling serves /debug/pprof on the port of the pages.
	Profiling bool
	// PprofAddr is host:port for /debug/pprof: plain HTTP, for those who may read. Empty: there is none.
	PprofAddr string

	Version string
	Logger  *slog.Logger

	// For tests.
	Transport  raftstore.Transport
	Network    raftstore.Transport // for the HTTP ports, and to Mesos; default TCP
	Hooks      raftstore.Hooks
	Failpoint  func(ctx context.Context, name string) error
	NewMesos   dispatcher.MesosFactory
	Tune       func(*dispatcher.Config, *raftstore.Config)
	TuneMesos  func(*scheduler.Config)
	TuneHost   func(*host.Config)
	Registry   *prometheus.Registry
	raft       raftstore.Config // the argument of WithRaft, for settings that have no field here
	raftLogger *slog.Logger
	metrics    *metrics.Registry // wraps Registry
	// election follows the election of the Mesos masters in ZooKeeper. The
	// whole node shares one, because ZooKeeper accepts only 60 sessions per
	// host.
	election func() (*zkmaster.Detector, error)
}

// MachineName is stored in snapshot archives, so that an archive from another
// kind of cluster is refused.
const MachineName = "ha-dispatcher"

// maxCommand limits one log entry. A submission with the largest body accepted
// by the REST server fits. The state accepts 16 MiB, including stamps.
const maxCommand = 16<<20 - 64

func (c *Config) complete() error {
	if c.Master == "" && c.NewMesos == nil {
		return errors.New("--master is required")
	}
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
	c.metrics = metrics.NewRegistry(c.Registry)
	c.Registry = c.metrics.Registry
	if c.PublicHost == "" {
		host, _, err := net.SplitHostPort(c.RESTAddr)
		if err != nil {
			return fmt.Errorf("REST address %q: %w", c.RESTAddr, err)
		}
		c.PublicHost = host
	}
	c.election = sync.OnceValues(func() (*zkmaster.Detector, error) {
		m, err := mesosutil.ParseMaster(c.Master)
		if err != nil {
			return nil, err
		}
		secure, err := c.mesosTLS()
		if err != nil {
			return nil, err
		}
		return zkmaster.New(m, zkmaster.Options{Logger: c.Logger, HTTPS: secure != nil})
	})
	c.REST.NodeID = c.ID
	c.REST.Addr = c.RESTAddr
	c.REST.Auth.HostNames = append(c.hostNames(), c.REST.Auth.HostNames...)
	return nil
}

// hostNames returns the names by which clients may know this node: its own and
// those in its configuration.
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

// joinHelp explains how a node can rejoin after it has been a member of a
// cluster.
const joinHelp = "to add the node to the cluster, end any drivers that only it knows, stop it, move its data directory away, " +
	"start it with '--peers none', and run 'ha-dispatcher cluster join ID ADDRESS' against a member"

// WithRaft returns the configuration with the identity, addresses and settings of r. The node
// keeps its own Version, MachineName, MaxCommandBytes, Fit, Answer, Clock and Registerer.
func (c Config) WithRaft(r raftstore.Config) Config {
	c.raft, c.Peers = r, nil
	for _, p := range r.Peers {
		c.Peers = append(c.Peers, Peer{ID: p.ID, Raft: p.Addr})
		if p.ID == r.NodeID {
			r.AdvertiseAddr = cmp.Or(r.AdvertiseAddr, p.Addr)
		}
	}
	c.ID, c.DataDir, c.RaftAddr, c.RaftAdvertise = r.NodeID, r.DataDir, cmp.Or(r.BindAddr, r.AdvertiseAddr), r.AdvertiseAddr
	if c.RaftAdvertise == c.RaftAddr {
		c.RaftAdvertise = ""
	}
	c.Profile, c.RaftTLS, c.LogStore, c.EncryptionKeyFile = r.Profile, r.TLS, r.LogStore, r.EncryptionKeyFile
	c.SnapshotEntries, c.SnapshotInterval = r.SnapshotThreshold, r.SnapshotInterval
	c.Logger, c.Transport, c.Hooks = r.Logger, r.Transport, r.Hooks
	return c
}

func (c *Config) raftConfig() raftstore.Config {
	rc := c.raft
	rc.NodeID, rc.DataDir, rc.BindAddr, rc.AdvertiseAddr = c.ID, c.DataDir, c.RaftAddr, c.RaftAdvertise
	rc.Profile, rc.TLS, rc.LogStore, rc.EncryptionKeyFile = c.Profile, c.RaftTLS, c.LogStore, c.EncryptionKeyFile
	rc.SnapshotThreshold, rc.SnapshotInterval = c.SnapshotEntries, c.SnapshotInterval
	rc.Logger, rc.Registerer, rc.Transport, rc.Hooks = c.raftLogger, c.Registry, c.Transport, c.Hooks
	rc.Version = c.reportedCommandSet()
	rc.MachineName, rc.MaxCommandBytes = MachineName, maxCommand
	rc.JoinHelp, rc.Peers = cmp.Or(rc.JoinHelp, joinHelp), nil
	rc.Settings = c.sharedSettings()
	maps.Copy(rc.Settings, c.raft.Settings)
	for _, p := range c.Peers {
		rc.Peers = append(rc.Peers, raftstore.Peer{ID: p.ID, Addr: p.Raft})
	}
	if len(rc.Peers) == 1 && strings.HasSuffix(rc.Peers[0].Addr, ":0") {
		rc.Peers[0].Addr = "" // raftstore fills in the port that it gets
	}
	return rc
}

// dispatcherConfig derives the dispatcher's settings from the properties. The
// error contains all invalid values, not only the first.
func (c *Config) dispatcherConfig() (dispatcher.Config, error) {
	if sparkconf.AuthSecret.IsSet(c.Spark) {
		return dispatcher.Config{}, errSecretSet
	}
	wrong := append([]error{c.checkHold(), c.checkTaskUser()}, c.checkProperties()...)
	dc, err := dispatcher.ConfigOf(c.Spark)
	wrong = append(wrong, err, c.uiConfig().Validate())
	_, err = upload.LimitsOf(c.Spark)
	wrong = append(wrong, err)
	master := c.Spark.With(map[string]string{sparkconf.Master.Name: c.Master})
	home, _ := c.env("SPARK_HOME")
	dc.Launch, err = launch.ParseDispatcherConf(master, home)
	wrong = append(wrong, err)
	if err == nil {
		c.warnOfAppQueue(dc.Launch.Queues)
	}
	dc.Launch.KeepAgentSettings = true
	dc.Launch.Plugin, err = sparkplugin.Driver()
	wrong = append(wrong, err)
	dc.Launch.Bootstrap, err = sparkplugin.Bootstrap()
	dc.Role = sparkconf.Role.Raw(c.Spark)
	dc.Logger, dc.Registerer, dc.Failpoint, dc.NewMesos = c.Logger, c.metrics, c.Failpoint, c.NewMesos
	return dc, onePerKey(append(wrong, err))
}

func (c *Config) env(name string) (string, bool) {
	if c.Env != nil {
		return c.Env(name)
	}
	return os.LookupEnv(name)
}

const maxPreemptGrace = 30 * time.Second

// preemptionDelays returns how long a job waits before executors are preempted for it, and how long those have then.
func (c *Config) preemptionDelays() (after, grace time.Duration, err error) {
	after, err = sparkconf.PreemptAfter.Get(c.Spark)
	grace, wrong := sparkconf.PreemptGrace.Get(c.Spark)
	switch err = errors.Join(err, wrong); {
	case err != nil:
	case after < 0:
		err = fmt.Errorf("%s must not be negative", sparkconf.PreemptAfter.Name)
	case grace < 0 || grace > maxPreemptGrace:
		err = fmt.Errorf("%s must be between 0s and %v", sparkconf.PreemptGrace.Name, maxPreemptGrace)
	}
	return after, grace, err
}

// ownProperties may differ between nodes, or have a check of their own.
var ownProperties = []string{
	sparkconf.DispatcherWebUIURL.Name, sparkconf.ProxyBaseURL.Name, sparkconf.UploadMinFreeDisk.Name, sparkconf.HoldCommandSet.Name,
	sparkconf.PrincipalFile.Name, sparkconf.MesosSecret.Name, sparkconf.MesosSecretFile.Name,
}

// sharedSettings returns the settings that should be equal on all nodes.
func (c *Config) sharedSettings() map[string]string {
	auth := c.REST.Auth
	all := map[string]string{
		"--name": c.Name, "the Unix user": c.User, "--backends": fmt.Sprint(c.Backends),
		"--auth-tokens": fmt.Sprint(auth.TokenFile != ""), "--auth-reads": fmt.Sprint(auth.Reads),
		"--allow-from": sortedText(auth.AllowedNetworks), "--trust-from": sortedText(auth.TrustedNetworks),
		"the roles of client certificates": fmt.Sprint(auth.CertificateRoles),
	}
	for name, value := range c.Spark.All() {
		key, _ := sparkconf.FindKey(name)
		matters := strings.HasPrefix(name, sparkconf.MesosPrefix) || strings.Contains(name, ".redaction.") || name == sparkconf.ExecutorURI.Name
		if matters && value != key.Default && !slices.Contains(ownProperties, name) {
			all[name] = value
		}
	}
	if credentials, err := mesosutil.CredentialsFrom(c.Spark.Lookup, c.env); err == nil {
		all[sparkconf.Principal.Name] = credentials.Principal()
	}
	return all
}

func sortedText[T fmt.Stringer](items []T) string {
	var texts []string
	for _, item := range items {
		texts = append(texts, item.String())
	}
	slices.Sort(texts)
	return strings.Join(texts, ",")
}
