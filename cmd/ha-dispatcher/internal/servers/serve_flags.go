package servers

import (
	"errors"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// serveFlags holds the flags of 'serve' and 'config check'. register describes each of them, and config in
// serve_config.go turns them into a node.Config.
type serveFlags struct {
	configFile string

	// Mostly the options of Spark's MesosClusterDispatcher.
	host       string
	port       int
	webuiPort  int
	sparkPort  int // -1 if disabled
	name       string
	master     string
	zk         string // accepted only in order to explain that it is not supported
	properties cli.PropertyFlags
	backups    backupFlags
	verbose    bool

	// Replication and storage.
	nodeID, dataDir          string
	raftAddr, raftAdvertise  string
	peers, profile, logStore string
	snapshotEntries          uint64
	snapshotEntriesFlag      *pflag.Flag // tells whether snapshotEntries was set explicitly
	authReads                bool
	authReadsFlag            *pflag.Flag // tells whether --auth-reads was set
	snapshotInterval         time.Duration
	raftTLS                  raftstore.TLSConfig
	encryptionKeyFile        string // the path of the key file

	// Access by clients.
	publicHost           string
	restTLS, webTLS      rest.TLSConfig
	auth                 rest.AuthConfig // without the networks and roles, which are parsed from the fields below
	allowFrom, trustFrom []string
	clientRoles          []string

	// Monitoring and features.
	logFormat, readyFile string
	pprof                string
	backends             bool
}

// register declares the flags on c. A new flag also needs a place in groupServeFlags.
func (f *serveFlags) register(c *cobra.Command) {
	fl := c.Flags()
	// Declare --help without a shorthand, because -h is --host, as in Spark.
	fl.Bool("help", false, "show this text")
	fl.StringVar(&f.configFile, "config", "", "file of flags, one NAME = VALUE per line; flags on the command line override it")
	fl.StringVarP(&f.host, "host", "h", "127.0.0.1", "host to listen on and advertise")
	fl.IntVarP(&f.port, "port", "p", 7077, "REST port for spark-submit; 0 picks a free one")
	fl.IntVar(&f.webuiPort, "webui-port", 8081, "port of the web UI, /metrics and health checks; 0 picks a free one")
	fl.StringVar(&f.name, "name", "Spark Cluster", "framework name in Mesos")
	fl.StringVarP(&f.master, "master", "m", "", "Mesos master: mesos://HOST:PORT[,HOST:PORT…] or mesos://zk://HOST:PORT[,…]/PATH")
	fl.StringVarP(&f.zk, "zk", "z", "", "not supported: the nodes replicate their state without ZooKeeper")
	fl.StringVar(&f.properties.File, "properties-file", "", propertiesUsage)
	fl.StringArrayVar(&f.properties.Conf, "conf", nil, confUsage)
	fl.BoolVar(&f.verbose, "verbose", false, "print the settings and enable verbose logging")

	fl.StringVar(&f.nodeID, "node-id", "n1", "name of this node, which must never change")
	fl.StringVar(&f.dataDir, "data-dir", "", "directory for this node's log and snapshots (required)")
	fl.StringVar(&f.raftAddr, "raft-addr", "",
		"host:port to listen on for the other nodes (default: this node's entry in --peers, otherwise HOST:PORT+100)")
	fl.StringVar(&f.raftAdvertise, "raft-advertise", "", "address that the other nodes connect to, if it is not --raft-addr")
	fl.StringVar(&f.peers, "peers", "", "all nodes of a new cluster, the same on each node: id=host:port[=restaddr],…; "+
		"with 'none', the node waits to be added to a cluster (default: a cluster with only this node)")
	fl.StringVar(&f.logStore, "log-store", string(raftstore.WAL),
		"how to store the log: wal or bolt; you can change it when you restart the node")
	fl.StringVar(&f.profile, "profile", "lan", "timeouts for detecting failed nodes: lan or wan; must be the same on all nodes")
	fl.Uint64Var(&f.snapshotEntries, "snapshot-entries", 8192,
		"write a snapshot after this many commands or 64 MiB of log; if not set, both thresholds grow with the state")
	f.snapshotEntriesFlag = fl.Lookup("snapshot-entries")
	fl.DurationVar(&f.snapshotInterval, "snapshot-interval", 30*time.Second,
		"how often to check whether a snapshot is due, at least 1s; each wait is random, up to twice this value")
	fl.StringVar(&f.raftTLS.CertFile, "raft-cert", "", "certificate that this node presents to the other nodes (PEM)")
	fl.StringVar(&f.raftTLS.KeyFile, "raft-key", "", "private key for --raft-cert")
	fl.StringVar(&f.raftTLS.CAFile, "raft-ca", "", "CA of the other nodes' certificates (PEM)")
	fl.StringVar(&f.encryptionKeyFile, nodeadmin.KeyFileFlag, "", "file of keys for the log, snapshots and backups, one per line; "+
		"the first is used to encrypt, and all to decrypt")
	f.backups.register(fl)
	fl.StringVar(&f.publicHost, "public-host", "",
		"host name to advertise to others (default $SPARK_PUBLIC_DNS, otherwise --host, otherwise the host name)")

	fl.StringVar(&f.webTLS.CertFile, "webui-cert", "", "certificate of the web UI (PEM); enables HTTPS")
	fl.StringVar(&f.webTLS.KeyFile, "webui-key", "", "private key for --webui-cert")
	fl.StringVar(&f.restTLS.CertFile, "rest-cert", "", "certificate of the REST port (PEM); enables HTTPS")
	fl.StringVar(&f.restTLS.KeyFile, "rest-key", "", "private key for --rest-cert")
	fl.StringVar(&f.restTLS.ClientCAFile, "rest-client-ca", "", "CA of the client certificates to accept")
	fl.StringSliceVar(&f.clientRoles, "rest-client-role", nil,
		"role of a client certificate, as NAME=ROLE: read, submit or operate; '*' stands for all others; required with --rest-client-ca")
	fl.StringVar(&f.auth.TokenFile, "auth-tokens", "",
		"file of tokens, one name:token per line; clients use them as bearer tokens or for basic authentication")
	fl.BoolVar(&f.authReads, "auth-reads", true, "if authentication is on, also require it for reads, the web UI and metrics")
	f.authReadsFlag = fl.Lookup("auth-reads")
	fl.BoolVar(&f.auth.AllowUnauthenticated, "allow-unauthenticated", false,
		"without authentication, also serve other machines and Unix users; everyone is then an operator")
	fl.BoolVar(&f.auth.AllowPlainHTTP, "allow-plain-http", false,
		"accept credentials from other machines over plain HTTP, where eavesdroppers can read them")
	fl.StringSliceVar(&f.allowFrom, "allow-from", nil, "only serve these networks (CIDR); health checks stay open")
	fl.StringSliceVar(&f.trustFrom, "trust-from", nil,
		"networks (CIDR) from which spark-submit may submit drivers without credentials, because it cannot send any")
	fl.IntVar(&f.sparkPort, "spark-port", -1,
		"separate port for spark-submit, which does not support HTTPS: plain HTTP, only for submissions from --trust-from; -1 disables it")
	fl.StringSliceVar(&f.auth.HostNames, "allow-host", nil,
		"additional host names that clients may use for this node, such as that of a load balancer")
	fl.StringVar(&f.logFormat, "log-format", "text", "log format: text or json")
	fl.BoolVar(&f.backends, "backends", true,
		"run executors for applications in client or cluster mode (/v1/apps); must be the same on all nodes")
	fl.StringVar(&f.pprof, "pprof", "",
		"host:port to serve Go profiles at /debug/pprof, such as 127.0.0.1:6060; port 0 picks a free one (default: none)")
	fl.StringVar(&f.readyFile, "ready-file", "", "when the node is up, write its addresses to this file (JSON)")
	cli.Optional(fl, "name", "zk", "raft-addr", "raft-advertise", "public-host", "trust-from", "allow-host", "pprof", "ready-file")
}

// Help texts of the flags that 'serve' shares with 'shuffle-service'.
const (
	propertiesUsage = "file of spark.* properties (default $SPARK_CONF_DIR or $SPARK_HOME/conf, spark-defaults.conf)"
	confUsage       = "property KEY=VALUE; overrides the properties file"
)

// groupServeFlags arranges the flags of 'serve' into groups in its help, starting with those of Spark's
// MesosClusterDispatcher.
func groupServeFlags(c *cobra.Command) {
	cli.GroupFlags(c, "Options of Spark's dispatcher",
		"host", "port", "webui-port", "name", "master", "zk", "properties-file", "conf", "verbose", "help")
	cli.GroupFlags(c, "Configuration file", "config")
	cli.GroupFlags(c, "Replication", "node-id", "raft-addr", "raft-advertise", "peers", "profile", "raft-cert", "raft-key", "raft-ca")
	cli.GroupFlags(c, "Storage", "data-dir", nodeadmin.KeyFileFlag, "log-store", "snapshot-entries", "snapshot-interval")
	cli.GroupFlags(c, "Backups", "backup-dir", "backup-interval", "backup-keep", "backup-with-files")
	cli.GroupFlags(c, "Access", "rest-cert", "rest-key", "rest-client-ca", "rest-client-role", "webui-cert", "webui-key",
		"auth-tokens", "auth-reads", "allow-unauthenticated", "allow-plain-http", "allow-from", "trust-from", "spark-port",
		"allow-host", "public-host")
	cli.GroupFlags(c, "Applications", "backends")
	cli.GroupFlags(c, "Monitoring", "log-format", "pprof", "ready-file")
}

// backupFlags holds the flags of 'serve' for automatic backups. Package nodeadmin declares most of them.
type backupFlags struct {
	nodeadmin.BackupOptions
	flags *pflag.FlagSet // tells which options were set explicitly
}

func (f *backupFlags) register(fl *pflag.FlagSet) {
	f.flags = fl
	f.Define(fl)
	fl.BoolVar(&f.WithFiles, "backup-with-files", false, "also back up the uploaded files that no schedule or unfinished job needs")
}

// options validates the flags, and returns the options of a node with this data directory.
func (f *backupFlags) options(dataDir string) (nodeadmin.BackupOptions, error) {
	o, err := f.Resolve(dataDir, f.flags.Changed)
	errs := console.SplitErrors(err)
	for i, err := range errs {
		errs[i] = cli.WithExitCode(cli.ExitUsage, err)
	}
	return o, errors.Join(errs...)
}
