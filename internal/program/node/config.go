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

	// Backup configures automatic backups.
	Backup backup.Options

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

	// Backends makes the node host the backends of client-mode applications; see package backend/host.
	Backends bool
	// Profiling serves /debug/pprof on the port of the web UI.
	Profiling bool
	// PprofAddr is the host:port of an optional port for /debug/pprof. It uses plain HTTP, and requires read access.
	PprofAddr string

	Version string       // the release, as shown to users
	Logger  *slog.Logger // default slog.Default()

	// The exported fields below let tests replace or adjust the node's parts.
	Transport raftstore.Transport
	Network   raftstore.Transport // for the HTTP ports, and to Mesos; default TCP
	Hooks     raftstore.Hooks
	Failpoint func(ctx context.Context, name string) error
	NewMesos  dispatcher.MesosFactory
	Tune      func(*dispatcher.Config, *raftstore.Config)
	TuneMesos func(*scheduler.Config)
	TuneHost  func(*host.Config)
	Registry  *prometheus.Registry // default: a private registry

	raft       raftstore.Config  // the argument of WithRaft, for settings that have no field here
	raftLogger *slog.Logger      // Logger without the node's ID
	metrics    *metrics.Registry // wraps Registry
	// masterDetector returns the detector that follows the election of the Mesos masters in ZooKeeper. All of the
	// node's scheduler clients share it, because by default ZooKeeper accepts only 60 sessions per host.
	masterDetector func() (*zkmaster.Detector, error)
}

// MachineName is stored in backups, so that the backup of another kind of program is rejected.
const MachineName = "ha-dispatcher"

// maxCommandBytes limits the size of a command. It is large enough for a submission with the largest body that the REST
// server accepts. The state accepts 16 MiB, which must include the leader's stamps.
const maxCommandBytes = 16<<20 - 64

// complete fills in the defaults, and creates what the node's parts share: the logger, the registry and the master
// detector. Call it only once for a Config.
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
	c.masterDetector = sync.OnceValues(func() (*zkmaster.Detector, error) {
		m, err := mesosutil.ParseMaster(c.Master)
		if err != nil {
			return nil, err
		}
		tlsCfg, err := c.mesosTLS()
		if err != nil {
			return nil, err
		}
		return zkmaster.New(m, zkmaster.Options{Logger: c.Logger, HTTPS: tlsCfg != nil})
	})
	c.REST.NodeID = c.ID
	c.REST.Addr = c.RESTAddr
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

// joinHelp tells the operator how to add a node that has already been a member of a cluster.
const joinHelp = "to add the node to the cluster, end any drivers that only it knows, stop it, move its data directory away, " +
	"start it with '--peers none', and run 'ha-dispatcher cluster join ID ADDRESS' against a member"

// WithRaft returns a copy of c with the identity, addresses and settings of r. The node ignores r's Version,
// MachineName, MaxCommandBytes, Fit, Answer, Clock and Registerer, because it sets those itself.
func (c Config) WithRaft(r raftstore.Config) Config {
	c.raft, c.Peers = r, nil
	for _, p := range r.Peers {
		c.Peers = append(c.Peers, Peer{ID: p.ID, Raft: p.Addr})
		if p.ID == r.NodeID {
			r.AdvertiseAddr = cmp.Or(r.AdvertiseAddr, p.Addr)
		}
	}
	c.ID = r.NodeID
	c.DataDir = r.DataDir
	c.RaftAddr = cmp.Or(r.BindAddr, r.AdvertiseAddr)
	c.RaftAdvertise = r.AdvertiseAddr
	if c.RaftAdvertise == c.RaftAddr {
		c.RaftAdvertise = ""
	}
	c.Profile = r.Profile
	c.RaftTLS = r.TLS
	c.LogStore = r.LogStore
	c.EncryptionKeyFile = r.EncryptionKeyFile
	c.SnapshotEntries, c.SnapshotInterval = r.SnapshotThreshold, r.SnapshotInterval
	c.Logger = r.Logger
	c.Transport = r.Transport
	c.Hooks = r.Hooks
	return c
}

// raftConfig returns the configuration of the store. It starts from the argument of WithRaft, if any, and the fields of
// c take precedence.
func (c *Config) raftConfig() raftstore.Config {
	rc := c.raft
	rc.NodeID = c.ID
	rc.DataDir = c.DataDir
	rc.BindAddr = c.RaftAddr
	rc.AdvertiseAddr = c.RaftAdvertise
	rc.Profile = c.Profile
	rc.TLS = c.RaftTLS
	rc.LogStore = c.LogStore
	rc.EncryptionKeyFile = c.EncryptionKeyFile
	rc.SnapshotThreshold, rc.SnapshotInterval = c.SnapshotEntries, c.SnapshotInterval
	rc.Logger = c.raftLogger
	rc.Registerer = c.Registry
	rc.Transport = c.Transport
	rc.Hooks = c.Hooks
	rc.Version = c.reportedCommandSet()
	rc.MachineName, rc.MaxCommandBytes = MachineName, maxCommandBytes
	rc.JoinHelp = cmp.Or(rc.JoinHelp, joinHelp)
	rc.Peers = nil
	rc.Settings = c.sharedSettings()
	maps.Copy(rc.Settings, c.raft.Settings)
	for _, p := range c.Peers {
		rc.Peers = append(rc.Peers, raftstore.Peer{ID: p.ID, Addr: p.Raft})
	}
	// A single node may ask for any free port. With an empty address, raftstore fills in the port that it gets.
	if len(rc.Peers) == 1 && strings.HasSuffix(rc.Peers[0].Addr, ":0") {
		rc.Peers[0].Addr = ""
	}
	return rc
}

// dispatcherConfig derives the dispatcher's configuration from the Spark properties. The error reports every invalid
// property, not only the first.
func (c *Config) dispatcherConfig() (dispatcher.Config, error) {
	if sparkconf.AuthSecret.IsSet(c.Spark) {
		return dispatcher.Config{}, errSecretSet
	}
	errs := append([]error{c.checkHold(), c.checkTaskUser()}, c.checkProperties()...)
	dc, err := dispatcher.ConfigOf(c.Spark)
	errs = append(errs, err, c.uiConfig().Validate())
	_, err = upload.LimitsOf(c.Spark)
	errs = append(errs, err)
	master := c.Spark.With(map[string]string{sparkconf.Master.Name: c.Master})
	home, _ := c.env("SPARK_HOME")
	dc.Launch, err = launch.ParseDispatcherConf(master, home)
	errs = append(errs, err)
	if err == nil {
		c.warnAboutAppQueue(dc.Launch.Queues)
	}
	dc.Launch.KeepAgentSettings = true
	dc.Launch.Plugin, err = sparkplugin.Driver()
	errs = append(errs, err)
	dc.Launch.Bootstrap, err = sparkplugin.Bootstrap()
	dc.Role = sparkconf.Role.Raw(c.Spark)
	dc.Logger = c.Logger
	dc.Registerer = c.metrics
	dc.Failpoint = c.Failpoint
	dc.NewMesos = c.NewMesos
	return dc, joinOnePerKey(append(errs, err))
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
	switch err = errors.Join(err, graceErr); {
	case err != nil:
	case after < 0:
		err = fmt.Errorf("%s must not be negative", sparkconf.PreemptAfter.Name)
	case grace < 0 || grace > maxPreemptGrace:
		err = fmt.Errorf("%s must be between 0s and %v", sparkconf.PreemptGrace.Name, maxPreemptGrace)
	}
	return after, grace, err
}

// perNodeProperties are the properties that sharedSettings leaves out, because they may differ between nodes or are
// checked elsewhere.
var perNodeProperties = []string{
	sparkconf.DispatcherWebUIURL.Name, sparkconf.ProxyBaseURL.Name, sparkconf.UploadMinFreeDisk.Name, sparkconf.HoldCommandSet.Name,
	sparkconf.PrincipalFile.Name, sparkconf.MesosSecret.Name, sparkconf.MesosSecretFile.Name,
}

// sharedSettings returns the settings that should be equal on all nodes, by the names under which a warning reports a
// difference; see raftstore.Config.Settings. A property that is set to its default is omitted, so that it equals an
// unset one.
func (c *Config) sharedSettings() map[string]string {
	auth := c.REST.Auth
	settings := map[string]string{
		"--name": c.Name, "the Unix user": c.User, "--backends": fmt.Sprint(c.Backends),
		"--auth-tokens": fmt.Sprint(auth.TokenFile != ""), "--auth-reads": fmt.Sprint(auth.Reads),
		"--allow-from": joinSorted(auth.AllowedNetworks), "--trust-from": joinSorted(auth.TrustedNetworks),
		"the roles of client certificates": fmt.Sprint(auth.CertificateRoles),
	}
	for name, value := range c.Spark.All() {
		key, _ := sparkconf.FindKey(name)
		relevant := strings.HasPrefix(name, sparkconf.MesosPrefix) || strings.Contains(name, ".redaction.") ||
			name == sparkconf.ExecutorURI.Name
		if relevant && value != key.Default && !slices.Contains(perNodeProperties, name) {
			settings[name] = value
		}
	}
	if credentials, err := mesosutil.CredentialsFrom(c.Spark.Lookup, c.env); err == nil {
		settings[sparkconf.Principal.Name] = credentials.Principal()
	}
	return settings
}

// joinSorted formats a list in a way that doesn't depend on its order.
func joinSorted[T fmt.Stringer](items []T) string {
	var texts []string
	for _, item := range items {
		texts = append(texts, item.String())
	}
	slices.Sort(texts)
	return strings.Join(texts, ",")
}
