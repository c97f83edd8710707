package servers

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file turns the flags of 'serve' into a node.Config. No mistake stops the other checks, so that one attempt shows
// them all; see mistake. node.Config.Check does the checks that need more than the flags.

// mistake returns a usage error for a check. flags names the flags that the check depends on, separated by spaces. The report
// points to the first of them, and leaves the error out if an earlier one involves only these flags.
func mistake(flags, format string, args ...any) error {
	return console.BlameSettings(cli.UsageError(format, args...), strings.Fields(flags)...)
}

// config returns the node's configuration without a logger, and an error that lists what is wrong with the flags. Even
// then, the configuration is complete enough to be checked.
func (f *serveFlags) config(version string) (node.Config, error) {
	errs := []error{f.checkMaster(), checkNodeID(f.nodeID)}
	if f.dataDir == "" {
		errs = append(errs, mistake("data-dir", "--data-dir is required; if this node has run without it, "+
			"give the full path of ha-dispatcher-data in the directory where it was started"))
	}
	host, err := bareHost(f.host)
	if err != nil {
		errs = append(errs, err)
		host = "localhost"
	}
	public, err := publicHost(cmp.Or(f.publicHost, os.Getenv("SPARK_PUBLIC_DNS")), host)
	errs = append(errs, err, checkPort("port", f.port), checkPort("webui-port", f.webuiPort))
	if f.port > 0 && f.port == f.webuiPort {
		errs = append(errs, mistake("webui-port port", "--webui-port %d: must differ from --port", f.webuiPort))
	}
	if f.sparkPort > 0 && (f.sparkPort == f.port || f.sparkPort == f.webuiPort) {
		errs = append(errs, mistake("spark-port port webui-port", "--spark-port %d: must differ from --port and --webui-port", f.sparkPort))
	}
	errs = append(errs, checkLogFormat(f.logFormat))
	sparkConf, err := f.properties.Load()
	errs = append(errs, err)
	cfg := node.Config{
		ID: f.nodeID, DataDir: f.dataDir, EncryptionKeyFile: f.encryptionKeyFile,
		LogStore: raftstore.LogStore(f.logStore), SnapshotInterval: f.snapshotInterval, WebTLS: f.webTLS,
		RESTAddr:   net.JoinHostPort(host, strconv.Itoa(f.port)),
		WebUIAddr:  net.JoinHostPort(host, strconv.Itoa(f.webuiPort)),
		PublicHost: public,
		Master:     strings.TrimPrefix(f.master, "mesos://"),
		Name:       f.name, Spark: sparkConf, Version: version, Backends: f.backends, PprofAddr: f.pprof,
	}
	if f.snapshotEntriesFlag.Changed { // otherwise, the threshold grows with the state
		cfg.SnapshotEntries = f.snapshotEntries
	}
	cfg.REST.TLS = f.restTLS
	if f.webTLS.CertFile != "" { // over HTTPS, the web UI accepts the same client certificates as the REST port
		cfg.WebTLS.ClientCAFile = f.restTLS.ClientCAFile
	}
	if f.sparkPort != -1 { // -1 disables the port
		cfg.SparkAddr = net.JoinHostPort(host, strconv.Itoa(f.sparkPort))
	}
	var profileErr, addrErr, tlsErr, authErr, backupErr error
	if cfg.Profile, err = raftstore.ParseProfile(f.profile); err != nil {
		profileErr = mistake("profile", "%v", err)
	}
	cfg.RaftAddr, cfg.RaftAdvertise, cfg.Peers, addrErr = f.raftAddresses(host, public)
	cfg.AllowPlainRaft, _ = sparkconf.AllowPlainRaft.GetOr(sparkConf, false) // the node reports a wrong value
	cfg.RaftTLS, tlsErr = f.raftSecurity(cfg.RaftAddr, public, cfg.AllowPlainRaft)
	cfg.REST.Auth, authErr = f.restAuth()
	cfg.Backup, backupErr = f.backups.options(f.dataDir)
	errs = append(errs, profileErr, f.checkStorage(), addrErr, tlsErr, authErr, f.checkAccess(), backupErr, checkListeners(cfg))
	return cfg, errors.Join(errs...)
}

// checkListeners returns an error if the Raft address or that of --pprof overlaps with another of the node's listeners.
func checkListeners(cfg node.Config) (err error) {
	type listener struct{ flag, addr, dependsOn string }
	taken := []listener{
		{"port", cfg.RESTAddr, "host"}, {"webui-port", cfg.WebUIAddr, "host"}, {"spark-port", cfg.SparkAddr, "host"},
	}
	for _, l := range []listener{{"raft-addr", cfg.RaftAddr, "peers port"}, {"pprof", cfg.PprofAddr, ""}} {
		if i := slices.IndexFunc(taken, func(other listener) bool { return overlap(l.addr, other.addr) }); i >= 0 {
			flags := strings.Join([]string{l.flag, taken[i].flag, l.dependsOn, taken[i].dependsOn}, " ")
			err = errors.Join(err, mistake(flags, "--%s %s: must differ from --%s", l.flag, l.addr, taken[i].flag))
		}
		taken = append(taken, l)
	}
	return err
}

// overlap reports whether a process certainly cannot listen on both addresses. It resolves no name but localhost.
func overlap(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(strings.Replace(a, "localhost:", "127.0.0.1:", 1))
	hostB, portB, errB := net.SplitHostPort(strings.Replace(b, "localhost:", "127.0.0.1:", 1))
	if errA != nil || errB != nil || portA != portB || portA == "0" {
		return false
	}
	isWildcard := func(host string) bool { return host == "" || netutil.IsUnspecified(host) }
	return hostA == hostB || isWildcard(hostA) || isWildcard(hostB)
}

// checkMaster checks --master as Spark does, and rejects --zk.
func (f *serveFlags) checkMaster() error {
	var zkErr, masterErr error
	if f.zk != "" {
		zkErr = mistake("zk", "--zk is not used: the nodes replicate their state themselves. "+
			"Use --peers instead, the same on every node; to take over an existing dispatcher, "+
			"use 'ha-dispatcher migrate --from-zookeeper %s'", redact.ZooKeeperLogin.ReplaceAllString(f.zk, "zk://"))
	}
	if f.master == "" {
		masterErr = mistake("master", "--master is required")
	} else if !strings.HasPrefix(f.master, "mesos://") {
		// The value is not quoted: it may lack a scheme, and cli.Run would then not recognize a password in it.
		masterErr = mistake("master", "--master: Cluster dispatcher only supports mesos (uri begins with mesos://)")
	}
	return errors.Join(zkErr, masterErr)
}

// checkNodeID checks --node-id by itself, before the checks that compare it with --peers.
func checkNodeID(id string) error {
	return console.BlameSettings(raftstore.Config{NodeID: id, DataDir: ".", BindAddr: "localhost:0"}.Check(), "node-id")
}

// printSettings prints the settings for --verbose in the format of Spark's dispatcher, with secrets redacted.
func (f *serveFlags) printSettings(out io.Writer, conf sparkconf.Conf) {
	fmt.Fprintf(out, "Using host: %s\nUsing port: %d\nUsing webUiPort: %d\nFramework Name: %s\n"+
		"Using properties file: %s\nSpark Config properties set:\n",
		f.host, f.port, f.webuiPort, f.name, f.properties.Path())
	redaction, err := sparkconf.Redaction(conf)
	if err != nil { // the node will reject the invalid pattern at startup
		redaction = redact.DefaultPattern
	}
	for k, v := range conf.All() {
		fmt.Fprintf(out, "(%s,%s)\n", k, redact.Value(redaction, k, v))
	}
}

// checkStorage checks the flags for the log and its snapshots.
func (f *serveFlags) checkStorage() error {
	var errs []error
	if f.snapshotEntries < 1 {
		errs = append(errs, mistake("snapshot-entries", "--snapshot-entries must be at least 1"))
	}
	if f.snapshotInterval < time.Second {
		errs = append(errs, mistake("snapshot-interval", "--snapshot-interval must be at least 1s"))
	}
	if store := raftstore.LogStore(f.logStore); store != raftstore.WAL && store != raftstore.Bolt {
		errs = append(errs, mistake("log-store", "--log-store %q: must be wal or bolt", f.logStore))
	}
	return errors.Join(errs...)
}

// raftAddresses returns the addresses that the node listens on and advertises for Raft, and the members of a new cluster.
// host is the value of --host without brackets, and public is the host name to advertise.
func (f *serveFlags) raftAddresses(host, public string) (listen, advertise string, peers []node.Peer, err error) {
	if peers, err = cli.ParsePeers(f.peers); err != nil {
		return f.raftAddr, "", nil, console.BlameSettings(err, "peers")
	}
	// The Raft address is --raft-addr, or else this node's entry in --peers, or else the REST port plus 100.
	listen, advertise = f.raftAddr, f.raftAdvertise
	if i := slices.IndexFunc(peers, func(p node.Peer) bool { return p.ID == f.nodeID }); i >= 0 {
		listen = cmp.Or(listen, peers[i].Raft)
	} else if len(peers) > 0 {
		return f.raftAddr, "", nil, mistake("peers node-id", "--peers does not list this node, --node-id %s", f.nodeID)
	}
	if listen == "" {
		port := 0 // with --port 0, Raft picks a free port too
		if f.port != 0 {
			port = f.port + 100
		}
		if port > 65535 {
			err = mistake("port raft-addr", "--port %d: the default Raft port (--port plus 100) would exceed 65535; set --raft-addr", f.port)
		}
		listen = net.JoinHostPort(host, strconv.Itoa(port))
	}
	raftHost, port, addrErr := net.SplitHostPort(listen)
	if addrErr == nil && len(peers) == 0 && advertise == "" && netutil.IsUnspecified(raftHost) && port != "0" {
		advertise = net.JoinHostPort(public, port) // nobody can connect to 0.0.0.0
	}
	// Without --peers, the node bootstraps a cluster of its own.
	if len(peers) == 0 && f.peers != cli.JoinLater {
		peers = []node.Peer{{ID: f.nodeID, Raft: cmp.Or(advertise, listen)}}
	}
	return listen, advertise, peers, err
}

// raftSecurity returns the TLS files for the Raft address listen, or nil if there are none. Anyone who reaches that address
// can write to the log, so beyond loopback it needs TLS or allowPlain.
func (f *serveFlags) raftSecurity(listen, public string, allowPlain bool) (*raftstore.TLSConfig, error) {
	raftHost, _, err := net.SplitHostPort(listen)
	exposed := err == nil && !netutil.IsLoopback(raftHost)
	var errs []error
	if exposed && f.peers != "" && netutil.IsLoopback(public) {
		errs = append(errs, mistake("public-host host peers raft-addr",
			"other machines cannot reach this node as %s: set --public-host to the name of this host", public))
	}
	switch files := f.raftTLS; {
	case files.CertFile != "" && files.KeyFile != "" && files.CAFile != "":
		return &files, errors.Join(errs...)
	case files != raftstore.TLSConfig{}:
		errs = append(errs, mistake("raft-cert raft-key raft-ca", "--raft-cert, --raft-key and --raft-ca must be set together"))
	case exposed && !allowPlain:
		errs = append(errs, mistake("raft-addr peers host raft-cert raft-key raft-ca "+sparkconf.AllowPlainRaft.Name,
			"--raft-addr %s can be reached from other machines, and anyone who can reach it can write to the log: "+
				"use --raft-cert, --raft-key and --raft-ca, or allow it explicitly with the property %s=true", listen, sparkconf.AllowPlainRaft.Name))
	}
	return nil, errors.Join(errs...)
}

// restAuth returns who may use the REST port, the Spark port and the web UI, and the mistakes in those flags.
func (f *serveFlags) restAuth() (rest.AuthConfig, error) {
	auth := f.auth
	auth.AnonymousReads = !f.authReads
	var rolesErr, allowErr, trustErr error
	auth.CertificateRoles, rolesErr = parseRoles(f.clientRoles)
	auth.AllowedNetworks, allowErr = parseNetworks("allow-from", f.allowFrom)
	auth.TrustedNetworks, trustErr = parseNetworks("trust-from", f.trustFrom)
	return auth, errors.Join(checkHostNames(auth.HostNames), rolesErr, allowErr, trustErr)
}

// checkAccess returns the mistakes in the flags for the Spark port, HTTPS and authentication that depend on each other.
func (f *serveFlags) checkAccess() error {
	var errs []error
	if f.sparkPort != -1 {
		errs = append(errs, checkPort("spark-port", f.sparkPort))
		if len(f.trustFrom) == 0 {
			errs = append(errs, mistake("spark-port trust-from", "--spark-port needs --trust-from, the networks that may use it"))
		}
	}
	if (f.restTLS.CertFile == "") != (f.restTLS.KeyFile == "") {
		errs = append(errs, mistake("rest-cert rest-key", "--rest-cert and --rest-key must be set together"))
	}
	if (f.webTLS.CertFile == "") != (f.webTLS.KeyFile == "") {
		errs = append(errs, mistake("webui-cert webui-key", "--webui-cert and --webui-key must be set together"))
	}
	if f.restTLS.ClientCAFile != "" && f.restTLS.CertFile == "" {
		errs = append(errs, mistake("rest-client-ca rest-cert rest-key",
			"--rest-client-ca needs --rest-cert and --rest-key: clients show certificates only over HTTPS"))
	}
	if f.authReads && f.authReadsFlag.Changed && f.auth.TokenFile == "" && f.restTLS.ClientCAFile == "" {
		errs = append(errs, mistake("auth-reads auth-tokens rest-client-ca", "--auth-reads needs --auth-tokens or --rest-client-ca"))
	}
	return errors.Join(errs...)
}

// checkHostNames checks the values of --allow-host.
func checkHostNames(names []string) (err error) {
	for _, name := range names {
		if name == "" || strings.ContainsAny(name, ":/* ") {
			err = errors.Join(err, cli.UsageError("--allow-host %s: must be a host name without a port", name))
		}
	}
	return console.BlameSettings(err, "allow-host")
}

// parseRoles parses the values of --rest-client-role.
func parseRoles(texts []string) (_ map[string]fsm.Role, err error) {
	roles := make(map[string]fsm.Role)
	for _, text := range texts {
		at := strings.LastIndex(text, "=") // the name may contain = itself
		role, roleErr := fsm.ParseRole(text[at+1:])
		if at <= 0 || roleErr != nil {
			err = errors.Join(err, cli.UsageError("--rest-client-role %s: must be NAME=read, NAME=submit or NAME=operate", text))
			continue
		}
		roles[text[:at]] = role
	}
	return roles, console.BlameSettings(err, "rest-client-role")
}

// bareHost validates text, the value of --host, and returns it without the brackets of an IPv6 address.
func bareHost(text string) (string, error) {
	host, bracketed := strings.CutPrefix(text, "[")
	if bracketed {
		inner, closed := strings.CutSuffix(host, "]")
		if ip, err := netip.ParseAddr(inner); closed && err == nil && ip.Is6() {
			return inner, nil
		}
	}
	if bracketed || text == "" || strings.ContainsAny(text, ":]/ ") {
		return "", mistake("host", "--host %s: must be a host without a port; put an IPv6 address in brackets", text)
	}
	return text, nil
}

// publicHost returns the host name to advertise. given is the name that the user has chosen, if any. The default is
// host, on which the node listens, or the machine's own name if host is a wildcard address.
func publicHost(given, host string) (string, error) {
	if given == "" && !netutil.IsUnspecified(host) {
		return host, nil
	}
	if given == "" {
		name, err := os.Hostname()
		if err != nil {
			return host, mistake("public-host host", "--host %s is not an address that others can reach, "+
				"and the host's name is unknown (%v): set --public-host", host, err)
		}
		return name, nil
	}
	inner := strings.TrimSuffix(strings.TrimPrefix(given, "["), "]")
	if _, err := netip.ParseAddr(inner); err == nil {
		return inner, nil
	}
	if strings.ContainsAny(given, ":[]/ ") {
		return host, mistake("public-host", "public host %s: must be a name or an address without a port", given)
	}
	return given, nil
}

// parseNetworks parses the values of flag as networks in CIDR notation.
func parseNetworks(flag string, texts []string) (networks []netip.Prefix, err error) {
	for _, t := range texts {
		p, parseErr := netip.ParsePrefix(strings.TrimSpace(t))
		if parseErr != nil {
			err = errors.Join(err, cli.UsageError("--%s %s: must be a network such as 10.1.0.0/16", flag, t))
			continue
		}
		networks = append(networks, p)
	}
	return networks, console.BlameSettings(err, flag)
}

// checkPort returns a usage error unless port, the value of flag, is a TCP port or 0.
func checkPort(flag string, port int) error {
	if port < 0 || port > 65535 {
		return mistake(flag, "--%s %d: must be a port from 0 to 65535", flag, port)
	}
	return nil
}
