package operator

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/textfile"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Flags are the command-line flags of a node. Create them with NewFlags.
type Flags struct {
	// MaxConnections limits the open connections of Serve. One address gets about half of them, and idle ones make room for
	// new ones. The default is 8192, or half of the process' limit on open files if that is less.
	MaxConnections int

	nodeID, dataDir         string
	raftAddr, raftAdvertise string
	peers, join, profile    string
	httpAddr, tokenFile     string
	metricsTokenFile        string
	clientTokenFile         string
	clientTokens            *textfile.Tokens // from that file, once Config has succeeded
	tls                     raftstore.TLSConfig
	keyFile                 string
	insecure                bool
	hasPeers                bool                    // -peers or the program lists initial members, perhaps without this node
	backupFlags, backups    nodeadmin.BackupOptions // as parsed, and as Config has resolved them

	set      *flag.FlagSet     // the program's flag set
	ownNames []string          // the flags in set that this package has defined
	config   *raftstore.Config // what Config has returned; nil until it has succeeded
}

// NewFlags defines the flags of a node in set. Parse set, and then call Config.
func NewFlags(set *flag.FlagSet) *Flags {
	f := &Flags{set: set}
	f.add(f.define)
	return f
}

// add adds the flags that define declares to f.set, and records their names, to tell them from the program's own flags.
func (f *Flags) add(define func(*flag.FlagSet)) {
	defined := flag.NewFlagSet("", flag.ContinueOnError)
	define(defined)
	defined.VisitAll(func(fl *flag.Flag) {
		f.set.Var(fl.Value, fl.Name, fl.Usage)
		f.ownNames = append(f.ownNames, fl.Name)
	})
}

// isOwn reports whether this package, rather than the program, has defined the named flag.
func (f *Flags) isOwn(name string) bool { return slices.Contains(f.ownNames, name) }

// define declares the flags that every node has.
func (f *Flags) define(set *flag.FlagSet) {
	set.StringVar(&f.nodeID, "node-id", "", "`name` of this node, which must never change")
	set.StringVar(&f.dataDir, "data-dir", "", "`directory` for this node's log and snapshots")
	set.StringVar(&f.raftAddr, "raft-addr", "", "`host:port` to listen on for the other nodes (default: this node's entry in -peers)")
	set.StringVar(&f.raftAdvertise, "raft-advertise", "", "`host:port` that the other nodes connect to, if it is not -raft-addr")
	set.StringVar(&f.peers, "peers", "", "all nodes of a new cluster, the same on each node: `id=host:port,...`")
	set.StringVar(&f.join, "join", "", "`URLs` of running members, separated by commas, through which a new node joins their cluster")
	set.StringVar(&f.profile, "profile", "", "timeouts for detecting failed nodes, the same on all nodes: `lan` (default) or wan")
	set.StringVar(&f.httpAddr, "http-addr", "127.0.0.1:8301", "`host:port` to listen on for clients and operators")
	set.StringVar(&f.tokenFile, "token-file", "", "`file` with the operators' tokens, one name:token per line; -join sends the first")
	set.StringVar(&f.tls.CertFile, "tls-cert", "", "`file` with this node's certificate, for both ports")
	set.StringVar(&f.tls.KeyFile, "tls-key", "", "`file` with the private key for -tls-cert")
	set.StringVar(&f.tls.CAFile, "tls-ca", "", "`file` with the CA of the nodes' certificates")
	set.StringVar(&f.keyFile, nodeadmin.KeyFileFlag, "", "`file` with keys for the log, snapshots and backups, one per line")
	set.BoolVar(&f.insecure, "insecure", false, "allow addresses other than loopback without TLS")
}

// checkFlagValues returns a usage error for each value in set that probably comes from a shell variable that is not set, and
// would silently turn something off, such as TLS. That is another flag of set, unless args has it after a =, or an empty
// value of a flag for which needsValue returns true.
func checkFlagValues(set *flag.FlagSet, args []string, needsValue func(name string) bool) error {
	var problems []error
	set.Visit(func(f *flag.Flag) {
		value := f.Value.String()
		word, _, _ := strings.Cut(value, "=")
		name := strings.TrimLeft(word, "-")
		isFlag := value == "--" || (name != word && (set.Lookup(name) != nil || name == "h" || name == "help"))
		joined := "-" + f.Name + "=" + value
		switch {
		case isFlag && !slices.Contains(args, joined) && !slices.Contains(args, "-"+joined):
			problems = append(problems, console.SwallowedFlag("-"+f.Name, word))
		case needsValue(f.Name) && strings.TrimSpace(value) == "":
			problems = append(problems, console.EmptyFlag("-"+f.Name))
		}
	})
	return errors.Join(problems...)
}

// Config returns the configuration for raftstore.Replicate or raftstore.Open: base, with what the flags say.
// base has the program's own settings, such as Version and Conversions. Unless it has a Registerer, it gets a new
// registry. The error lists everything that is wrong with the flags.
func (f *Flags) Config(base raftstore.Config) (raftstore.Config, error) {
	cfg := base
	cfg.NodeID = cmp.Or(f.nodeID, cfg.NodeID)
	cfg.DataDir = cmp.Or(f.dataDir, cfg.DataDir)
	cfg.EncryptionKeyFile = cmp.Or(f.keyFile, cfg.EncryptionKeyFile)
	if f.join != "" {
		cfg.JoinHelp = cmp.Or(cfg.JoinHelp, "to rejoin, empty its -data-dir, and start it again")
	}
	cfg.JoinHelp = cmp.Or(cfg.JoinHelp, "to rejoin, empty its -data-dir, and start it with -join instead of -peers")
	if cfg.Registerer == nil {
		cfg.Registerer = prometheus.NewRegistry()
	}
	var profileErr, tlsErr, addressErr, backupsErr error
	if f.profile != "" {
		cfg.Profile, profileErr = raftstore.ParseProfile(f.profile)
	}
	cfg.TLS, tlsErr = f.tlsOr(cfg.TLS)
	cfg.AllowPlaintext = cfg.AllowPlaintext || f.insecure
	cfg, addressErr = f.withAddresses(cfg)
	f.hasPeers = f.peers != "" || len(base.Peers) > 0
	f.backups, backupsErr = f.backupOptions(cfg.DataDir)
	err := errors.Join(checkFlagValues(f.set, os.Args, f.isOwn), checkRequired("node-id", cfg.NodeID), checkRequired("data-dir", cfg.DataDir),
		profileErr, tlsErr, addressErr, f.loadClientTokens(cfg), f.checkAccess(cfg), backupsErr)
	if err == nil {
		err = cmp.Or(f.checkExposure(cfg), cfg.Check())
	}
	if err != nil {
		return raftstore.Config{}, err
	}
	if f.join != "" && cfg.FindCluster == nil {
		cfg.FindCluster = f.findCluster
	}
	f.config = &cfg
	return cfg, nil
}

// checkRequired returns a usage error if value, which is that of the named flag, is empty.
func checkRequired(name, value string) error {
	if value == "" {
		return console.Usagef("-%s is required", name)
	}
	return nil
}

// tlsOr returns the settings of the three TLS flags, which must be given together, or base if none is given.
func (f *Flags) tlsOr(base *raftstore.TLSConfig) (*raftstore.TLSConfig, error) {
	switch {
	case f.tls == raftstore.TLSConfig{}:
		return base, nil
	case f.tls.CertFile == "" || f.tls.KeyFile == "" || f.tls.CAFile == "":
		return base, errors.New("-tls-cert, -tls-key and -tls-ca must be set together")
	}
	return new(f.tls), nil
}

// withAddresses returns cfg with its Peers, BindAddr and AdvertiseAddr. Each address defaults to the node's entry in the peers,
// and then to the other address.
func (f *Flags) withAddresses(cfg raftstore.Config) (_ raftstore.Config, err error) {
	if f.peers != "" {
		if cfg.Peers, err = parsePeers(f.peers); err != nil {
			return cfg, err
		}
	}
	listed := "" // this node's address in the peers
	if i := slices.IndexFunc(cfg.Peers, func(p raftstore.Peer) bool { return p.ID == cfg.NodeID }); i >= 0 {
		listed = cfg.Peers[i].Addr
	} else if f.join != "" {
		cfg.Peers = nil // only the listed nodes found a cluster
	} else if len(cfg.Peers) > 0 && cfg.NodeID != "" {
		return cfg, fmt.Errorf("-peers does not list this node, %s; to add it to a running cluster, use -join", cfg.NodeID)
	}
	cfg.BindAddr = cmp.Or(f.raftAddr, cfg.BindAddr, listed, f.raftAdvertise, cfg.AdvertiseAddr)
	cfg.AdvertiseAddr = cmp.Or(f.raftAdvertise, cfg.AdvertiseAddr, listed, cfg.BindAddr)
	switch {
	case cfg.BindAddr == "":
		return cfg, errors.New("-peers is required for a new cluster, and -raft-addr with -join for a new member")
	case !netutil.HasPort(cfg.BindAddr):
		return cfg, fmt.Errorf("-raft-addr %s: must be host:port", cfg.BindAddr)
	case !isDialableAddr(cfg.AdvertiseAddr):
		return cfg, fmt.Errorf("the other nodes cannot connect to %s; set -raft-advertise to this node's host:port", cfg.AdvertiseAddr)
	}
	return cfg, nil
}

// parsePeers parses a list of the form id=host:port,... as in -peers.
func parsePeers(text string) (peers []raftstore.Peer, err error) {
	for item := range strings.SplitSeq(text, ",") {
		id, addr, _ := strings.Cut(strings.TrimSpace(item), "=")
		if id == "" || !isDialableAddr(addr) {
			return nil, console.Usagef("-peers %q: must be id=host:port, with an address that the other nodes can connect to", item)
		}
		peers = append(peers, raftstore.Peer{ID: id, Addr: addr})
	}
	return peers, nil
}

// isDialableAddr reports whether addr names one host and one port, so that other nodes could connect to it. It
// does not try to connect.
func isDialableAddr(addr string) bool {
	return netutil.HasPort(addr) && nodeadmin.CheckAddress(addr) == nil
}

// checkAccess checks the flags for the HTTP port and for -join, so that a mistake is reported before the node starts.
func (f *Flags) checkAccess(cfg raftstore.Config) error {
	if !netutil.HasPort(f.httpAddr) {
		return fmt.Errorf("-http-addr %s: must be host:port", f.httpAddr)
	}
	for _, path := range []string{f.tokenFile, f.metricsTokenFile} {
		if path == "" {
			continue
		}
		tokens, err := textfile.LoadTokens(path, slog.Default())
		if err != nil {
			return err
		}
		if tokens.SharesWith(f.clientTokens) {
			return errSharedToken
		}
	}
	if f.join == "" {
		return nil
	}
	_, err := f.newJoinClient(cfg)
	return err
}

// checkExposure returns an error if a port without TLS listens on an address other than loopback, unless -insecure
// allows that.
func (f *Flags) checkExposure(cfg raftstore.Config) error {
	for _, addr := range []string{cfg.BindAddr, f.httpAddr} {
		if host, _, _ := net.SplitHostPort(addr); cfg.TLS == nil && !f.insecure && !netutil.IsLoopback(host) {
			return fmt.Errorf("other machines can reach %s, and without TLS they could read and change the state; "+
				"use -tls-cert, -tls-key and -tls-ca, or -insecure", addr)
		}
	}
	return nil
}

// WithBackups also defines -backup-dir, -backup-interval and -backup-keep, with which Serve saves backups. It returns f.
// NewFlags leaves them out, because a program may have its own flags with these names.
func (f *Flags) WithBackups() *Flags {
	f.add(func(set *flag.FlagSet) { f.backupFlags.Define(set) })
	return f
}

// backupOptions resolves and checks the flags of WithBackups. It ignores a flag of the program that has the same name.
func (f *Flags) backupOptions(dataDir string) (nodeadmin.BackupOptions, error) {
	opts, err := f.backupFlags.Resolve(dataDir, func(name string) bool { return f.isOwn(name) && isSet(f.set, name) })
	return opts, errors.Join(err, opts.CheckLocal())
}

// WithMetricsToken also defines -metrics-token-file, whose tokens can only read /metrics. It returns f.
// NewFlags leaves it out, because a program may have its own flag with this name.
func (f *Flags) WithMetricsToken() *Flags {
	f.add(func(set *flag.FlagSet) {
		set.StringVar(&f.metricsTokenFile, "metrics-token-file", "", "`file` with tokens that can only read /metrics, one name:token per line")
	})
	return f
}

// errSharedToken refuses what would show each tenant the data of all, such as one file for both flags.
var errSharedToken = errors.New("a token in -client-token-file is also in -token-file or -metrics-token-file; give clients their own")

// withClientTokens also defines -client-token-file, and returns an httpapi.Options.Caller that accepts its tokens.
func (f *Flags) withClientTokens() func(*http.Request) (string, error) {
	f.add(func(set *flag.FlagSet) {
		set.StringVar(&f.clientTokenFile, "client-token-file", "", "`file` with the clients' tokens, one name:token per line")
	})
	return func(r *http.Request) (string, error) {
		if name, ok := findBearer(f.clientTokens, r); ok {
			return name, nil
		}
		return "", errors.New("the token is missing or wrong; send a client's token as 'Authorization: Bearer TOKEN'")
	}
}

// loadClientTokens reads the file of withClientTokens, if that has been called.
func (f *Flags) loadClientTokens(cfg raftstore.Config) (err error) {
	switch {
	case !f.isOwn("client-token-file"):
	case f.clientTokenFile == "":
		err = console.Usagef("-client-token-file is required: a file with a line name:token for each client")
	default:
		f.clientTokens, err = textfile.LoadDistinctTokens(f.clientTokenFile, cmp.Or(cfg.Logger, slog.Default()))
	}
	return err
}

// isSet reports whether the command line has set the named flag.
func isSet(set *flag.FlagSet, name string) (found bool) {
	set.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	return found
}
