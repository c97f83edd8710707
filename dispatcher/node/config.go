package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Config configures a node. Raft.NodeID, Raft.DataDir and Master are required. The other fields have
// the defaults of "ha-dispatcher serve", and the same environment variables apply.
//
// Anyone who can reach a node's ports can run commands on Mesos. So Start refuses a non-loopback
// address without authentication and TLS, unless Auth allows that explicitly.
type Config struct {
	// Raft configures the node's log. These fields differ from raftstore.Open:
	//
	//   - Without Peers, the node bootstraps a cluster of its own, unless Join is set.
	//   - Without an address, the other nodes use the port 100 above that of RESTAddr.
	//   - Logger gets everything that the node logs, with secrets redacted.
	//   - Registerer gets all the node's metrics. It must be a *prometheus.Registry that no node
	//     has used before, because /metrics serves it. Default: a new one.
	//   - Version, MachineName, MaxCommandBytes, Able, Fit, Answer and Clock are set by the node. To hold the
	//     cluster at an older command set, put spark.mesos.dispatcher.holdCommandSet in Properties.
	Raft raftstore.Config
	// Join makes a node without data wait until it is added to a running cluster, with
	// client.Client.Join. Raft.Peers must be empty then.
	Join bool

	// Master is the Mesos master: mesos://HOST:PORT[,HOST:PORT…] or mesos://zk://HOST:PORT[,…]/PATH.
	// The prefix mesos:// is optional.
	Master string
	// Properties are the dispatcher's spark.* properties; see docs/reference/configuration.md. No
	// spark-defaults.conf is read.
	Properties map[string]string

	// RESTAddr is the host:port of the REST API. Default 127.0.0.1:7077. Here and below, port 0
	// picks a free one.
	RESTAddr string
	// WebAddr is the host:port of the web pages, /metrics and the health checks. Default: port
	// 8081 on the host of RESTAddr, or a free port if RESTAddr has port 0.
	WebAddr string
	// SparkAddr is the host:port of a separate port for spark-submit, which supports neither HTTPS
	// nor tokens. It serves only Auth.TrustedNetworks. Default: none.
	SparkAddr string
	// PublicHost is the name under which clients and agents reach this node. Default
	// $SPARK_PUBLIC_DNS, otherwise the host of RESTAddr, or this machine's name if that is a wildcard.
	PublicHost string

	// TLS enables HTTPS for the REST API and the web pages. Raft.TLS is for the other nodes.
	TLS TLSConfig
	// Auth determines who may do what.
	Auth AuthConfig

	// Network replaces TCP for the HTTP ports and the connections to Mesos, as Raft.Transport does for the log. Its addresses
	// are host:port. Package nodetest sets it for a test in virtual time.
	Network raftstore.Transport
}

// TLSConfig names the PEM files of an HTTPS server: CertFile and KeyFile, and optionally ClientCAFile for client certificates.
type TLSConfig = rest.TLSConfig

// AuthConfig determines who may do what. Its fields correspond to the flags of "ha-dispatcher serve" that docs/security.md
// describes: TokenFile, MetricsTokenFile, CertificateRoles, AnonymousReads, HostNames, AllowedNetworks, TrustedNetworks,
// AllowUnauthenticated and AllowPlainHTTP.
type AuthConfig = rest.AuthConfig

// complete fills in the defaults, checks c, and converts it to the configuration that "ha-dispatcher serve" would use.
// It joins the errors of independent checks, so that the caller can correct several fields at once.
func (c Config) complete() (node.Config, error) {
	c.RESTAddr = cmp.Or(c.RESTAddr, "127.0.0.1:7077")
	host, port, err := splitAddr("RESTAddr", c.RESTAddr)
	if err != nil {
		return node.Config{}, err
	}
	webPort, raftPort := "8081", strconv.Itoa(port+100)
	if port == 0 {
		webPort, raftPort = "0", "0"
	}
	c.WebAddr = cmp.Or(c.WebAddr, net.JoinHostPort(host, webPort))
	if err := errors.Join(c.completePublicHost(host), c.completeRaft(net.JoinHostPort(host, raftPort)), c.check()); err != nil {
		return node.Config{}, err
	}
	c.Raft.Logger = slog.New(redactingHandler{cmp.Or(c.Raft.Logger, slog.Default()).Handler()})
	c.Raft.JoinHelp = cmp.Or(c.Raft.JoinHelp, "to rejoin, start it with an empty Config.Raft.DataDir and with Config.Join set, "+
		"and then call a client's Join")
	registry, _ := c.Raft.Registerer.(*prometheus.Registry)
	return node.Config{
		Master: strings.TrimPrefix(c.Master, "mesos://"), Spark: sparkconf.New(c.Properties), Backends: true,
		RESTAddr: c.RESTAddr, WebUIAddr: c.WebAddr, SparkAddr: c.SparkAddr, PublicHost: c.PublicHost,
		REST: rest.Config{TLS: c.TLS, Auth: c.Auth}, WebTLS: c.TLS,
		Version: version(), Registry: registry, Network: c.Network,
	}.WithRaft(c.Raft), nil
}

// completePublicHost gives c.PublicHost its default, and checks it. listenHost is the host of RESTAddr.
func (c *Config) completePublicHost(listenHost string) (err error) {
	c.PublicHost = strings.Trim(cmp.Or(c.PublicHost, os.Getenv("SPARK_PUBLIC_DNS"), listenHost), "[]")
	if isWildcard(c.PublicHost) {
		if c.PublicHost, err = os.Hostname(); err != nil {
			return fmt.Errorf("node: set Config.PublicHost, because this machine's name is unknown: %w", err)
		}
	}
	if _, err := netip.ParseAddr(c.PublicHost); err != nil && strings.ContainsAny(c.PublicHost, ":/ ") {
		return fmt.Errorf("node: Config.PublicHost %q must be a name or an address without a port", c.PublicHost)
	}
	return nil
}

// completeRaft fills in the addresses and the peers of the log, and checks them. defaultAddr is used if the
// configuration has no address for this node. It must follow completePublicHost, because it reads c.PublicHost.
func (c *Config) completeRaft(defaultAddr string) error {
	r := &c.Raft
	if r.NodeID == "" {
		return errors.New(`node: Config.Raft.NodeID is required: a name for this node that never changes, such as "n1"`)
	}
	alone := len(r.Peers) == 0 && !c.Join
	if len(r.Peers) > 0 {
		selfIndex := slices.IndexFunc(r.Peers, func(p raftstore.Peer) bool { return p.ID == r.NodeID })
		switch {
		case c.Join:
			return errors.New("node: Config.Join is for a running cluster, Config.Raft.Peers for a new one: set only one of them")
		case selfIndex < 0:
			return fmt.Errorf("node: Config.Raft.Peers does not list this node, %q: give every node the same list of all nodes", r.NodeID)
		}
		r.AdvertiseAddr = cmp.Or(r.AdvertiseAddr, r.Peers[selfIndex].Addr)
	}
	r.BindAddr = cmp.Or(r.BindAddr, r.AdvertiseAddr, defaultAddr)
	if host, port, err := net.SplitHostPort(r.BindAddr); err == nil && r.AdvertiseAddr == "" && isWildcard(host) && port != "0" {
		r.AdvertiseAddr = net.JoinHostPort(c.PublicHost, port) // nobody can connect to a wildcard
	}
	if alone {
		r.Peers = []raftstore.Peer{{ID: r.NodeID, Addr: cmp.Or(r.AdvertiseAddr, r.BindAddr)}}
	}
	return c.checkRaftAddrs(alone)
}

// checkRaftAddrs checks the syntax of the log's addresses, and refuses one that exposes the log without TLS. alone
// means that the node bootstraps a cluster of its own.
func (c *Config) checkRaftAddrs(alone bool) error {
	r := &c.Raft
	host, _, err := splitAddr("Raft.BindAddr", r.BindAddr)
	if _, tcp := r.Transport.(raftstore.TCP); !tcp && r.Transport != nil && err != nil {
		return nil // a custom transport, such as an in-memory one, has its own addresses
	}
	for _, p := range r.Peers {
		if _, port, err := splitAddr("Raft.Peers", p.Addr); err != nil {
			return err
		} else if port == 0 && len(r.Peers) > 1 {
			return fmt.Errorf("node: Config.Raft.Peers: %s needs a fixed port, so that the other nodes find it", p.ID)
		}
	}
	switch {
	case err != nil || netutil.IsLoopback(host):
		return err
	case r.TLS == nil && !r.AllowPlaintext:
		return fmt.Errorf("node: the Raft address %s can be reached from other machines, and anyone who reaches it can write to the log: "+
			"set Config.Raft.TLS, or allow it explicitly (Config.Raft.AllowPlaintext)", r.BindAddr)
	case !alone && netutil.IsLoopback(c.PublicHost):
		return fmt.Errorf("node: other machines cannot reach this node as %s: set Config.RESTAddr or Config.PublicHost", c.PublicHost)
	}
	return nil
}

// check validates everything except RESTAddr, PublicHost and the Raft addresses, and joins all errors.
func (c *Config) check() error {
	var errs []error
	rejectIf := func(invalid bool, reason string) {
		if invalid {
			errs = append(errs, errors.New("node: "+reason))
		}
	}
	r := &c.Raft
	rejectIf(r.DataDir == "", "Config.Raft.DataDir is required: a directory for this node's log, which must survive restarts")
	rejectIf(c.Master == "", `Config.Master is required: the Mesos master, such as "mesos://host:5050"`)
	otherVersion := r.Version != 0 && r.Version != fsm.CommandVersion
	rejectIf(otherVersion || r.MachineName != "" || r.MaxCommandBytes != 0 || r.Able != nil || r.Answer != nil || r.Clock != nil,
		"leave Version, MachineName, MaxCommandBytes, Able, Answer and Clock of Config.Raft empty: the node sets them")
	rejectIf(r.Fit != nil, "leave Config.Raft.Fit empty: the node sets it")
	_, isRegistry := r.Registerer.(*prometheus.Registry)
	rejectIf(r.Registerer != nil && !isRegistry, "Config.Raft.Registerer must be a *prometheus.Registry, because /metrics serves it")
	_, _, err := splitAddr("WebAddr", c.WebAddr)
	errs = append(errs, err)
	if c.SparkAddr != "" {
		_, _, err := splitAddr("SparkAddr", c.SparkAddr)
		errs = append(errs, err)
		rejectIf(len(c.Auth.TrustedNetworks) == 0, "Config.SparkAddr needs Config.Auth.TrustedNetworks, the networks that may use it")
	}
	return errors.Join(errs...)
}

// splitAddr parses host:port. field is the name of the Config field, for the error.
func splitAddr(field, addr string) (host string, port int, _ error) {
	host, text, err := net.SplitHostPort(addr)
	number, portErr := strconv.ParseUint(text, 10, 16)
	if err != nil || portErr != nil {
		return "", 0, fmt.Errorf("node: Config.%s: %q must be host:port, with a port from 0 to 65535", field, addr)
	}
	return host, int(number), nil
}

// isWildcard reports whether host stands for all local addresses, as "", 0.0.0.0 and :: do.
func isWildcard(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || (err == nil && ip.IsUnspecified())
}

// version returns the version of this module in the running program, or "dev".
func version() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == "github.com/ha-dispatcher/ha-dispatcher" && m.Replace == nil {
				return strings.TrimPrefix(m.Version, "v")
			}
		}
	}
	return "dev"
}

// fieldError wraps an error from the code that this package shares with "ha-dispatcher serve". That code's advice names
// flags, which Error replaces with the corresponding fields of Config.
type fieldError struct{ err error }

func (e fieldError) Error() string { return "node: " + flagsToFields.Replace(e.err.Error()) }
func (e fieldError) Unwrap() error { return e.err }

// flagsToFields replaces the flags of "ha-dispatcher serve" with the fields of Config.
var flagsToFields = strings.NewReplacer(
	"--rest-cert, --rest-key", "Config.TLS",
	"--webui-cert, --webui-key", "Config.TLS",
	"--rest-client-ca", "Config.TLS.ClientCAFile",
	"--rest-client-role", "Config.Auth.CertificateRoles",
	"--auth-tokens", "Config.Auth.TokenFile",
	"--allow-plain-http", "Config.Auth.AllowPlainHTTP",
	"--allow-unauthenticated", "Config.Auth.AllowUnauthenticated",
	"--port", "Config.RESTAddr",
	"--webui-port", "Config.WebAddr",
	"--spark-port", "Config.SparkAddr",
)
