package servers

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli"
	"github.com/ha-dispatcher/ha-dispatcher/cmd/ha-dispatcher/internal/cli/configfile"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/address"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/redact"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file turns the flags of 'serve' into a node.Config. The checks go on after a mistake where they can, so that one
// attempt shows the operator several mistakes. node.Config.Check does the checks that need more than the flags.

// applyConfigFile applies the file of --config to flags. It returns nil if --config is not set.
func (f *serveFlags) applyConfigFile(flags *pflag.FlagSet) (*configfile.File, error) {
	if f.configFile == "" {
		return nil, nil
	}
	return cli.ApplyConfigFile(f.configFile, flags, newServe())
}

// withPositions prefixes the lines of err with the positions in file that they concern, and keeps the exit code of err.
// file may be nil.
func withPositions(file *configfile.File, err error) error {
	if file == nil {
		return err
	}
	return cli.WithExitCode(cli.ExitCode(err), errors.New(file.Annotate(err.Error())))
}

// config returns the node's configuration without a logger, or an error that lists what is wrong with the flags.
func (f *serveFlags) config() (node.Config, error) {
	errs := []error{f.checkMaster()}
	host, err := bareHost(f.host)
	if err != nil {
		errs = append(errs, err)
		host = "localhost" // so that the other flags can still be checked
	}
	public, err := publicHost(cmp.Or(f.publicHost, os.Getenv("SPARK_PUBLIC_DNS")), host)
	errs = append(errs, err, checkPort("--port", f.port), checkPort("--webui-port", f.webuiPort))
	if f.port > 0 && f.port == f.webuiPort {
		errs = append(errs, cli.UsageError("--webui-port %d: must differ from --port", f.webuiPort))
	}
	if f.sparkPort > 0 && (f.sparkPort == f.port || f.sparkPort == f.webuiPort) {
		errs = append(errs, cli.UsageError("--spark-port %d: must differ from --port and --webui-port", f.sparkPort))
	}
	if f.logFormat != "text" && f.logFormat != "json" {
		errs = append(errs, cli.UsageError("--log-format %s: must be text or json", f.logFormat))
	}
	sparkConf, propertiesPath, err := f.properties.Load()
	errs = append(errs, err)
	cfg := node.Config{
		ID: f.nodeID, DataDir: f.dataDir, RaftAddr: f.raftAddr, RaftAdvertise: f.raftAdvertise,
		RESTAddr:   net.JoinHostPort(host, strconv.Itoa(f.port)),
		WebUIAddr:  net.JoinHostPort(host, strconv.Itoa(f.webuiPort)),
		PublicHost: public,
		Master:     strings.TrimPrefix(f.master, "mesos://"),
		Name:       f.name, Spark: sparkConf, Version: f.version, Backends: f.backends,
	}
	// --pprof is either a boolean, which serves profiles on the port of the web UI, or an address of its own.
	if onWebPort, err := strconv.ParseBool(f.pprof); err == nil {
		cfg.Profiling = onWebPort
	} else {
		cfg.PprofAddr = f.pprof
	}
	errs = append(errs, f.applyReplication(&cfg, host), f.applyAccess(&cfg), f.backups.apply(&cfg))
	if err := cli.JoinErrors(errs...); err != nil {
		return cfg, err
	}
	if f.verbose {
		f.printSettings(sparkConf, propertiesPath)
	}
	return cfg, nil
}

// checkMaster checks --master as Spark does, and rejects --zk.
func (f *serveFlags) checkMaster() error {
	switch {
	case f.zk != "":
		return cli.UsageError("--zk is not used: the nodes replicate their state themselves. "+
			"Use --peers instead, the same on every node; to take over an existing dispatcher, use 'ha-dispatcher migrate --from-zookeeper %s'", f.zk)
	case f.master == "":
		return cli.UsageError("--master is required")
	case !strings.HasPrefix(f.master, "mesos://"):
		return cli.UsageError("--master %s: Cluster dispatcher only supports mesos (uri begins with mesos://)", f.master)
	}
	return nil
}

// printSettings prints the settings for --verbose in the format of Spark's dispatcher, with secrets redacted.
// propertiesPath is the file that conf was read from, if any.
func (f *serveFlags) printSettings(conf sparkconf.Conf, propertiesPath string) {
	fmt.Fprintf(f.out, "Using host: %s\nUsing port: %d\nUsing webUiPort: %d\nFramework Name: %s\nUsing properties file: %s\nSpark Config properties set:\n",
		f.host, f.port, f.webuiPort, f.name, propertiesPath)
	redaction, err := sparkconf.Redaction(conf)
	if err != nil { // the node will reject the invalid pattern at startup
		redaction = redact.DefaultPattern
	}
	for k, v := range conf.All() {
		fmt.Fprintf(f.out, "(%s,%s)\n", k, redact.Value(redaction, k, v))
	}
}

// applyReplication sets the fields of cfg that concern Raft and its storage, and returns the first mistake in their
// flags. host is the value of --host without brackets. cfg.PublicHost must be set.
func (f *serveFlags) applyReplication(cfg *node.Config, host string) (err error) {
	if cfg.Profile, err = raftstore.ParseProfile(f.profile); err != nil {
		return cli.UsageError("%v", err)
	}
	if f.snapshotEntries < 1 || f.snapshotInterval < time.Second {
		return cli.UsageError("--snapshot-entries must be at least 1, and --snapshot-interval at least 1s")
	}
	cfg.SnapshotInterval = f.snapshotInterval
	if f.snapshotEntriesFlag.Changed { // otherwise, the threshold grows with the state
		cfg.SnapshotEntries = f.snapshotEntries
	}
	cfg.EncryptionKeyFile = f.encryptionKeyFile
	cfg.LogStore = raftstore.LogStore(f.logStore)
	if cfg.LogStore != raftstore.WAL && cfg.LogStore != raftstore.Bolt {
		return cli.UsageError("--log-store %q: must be wal or bolt", f.logStore)
	}
	if cfg.Peers, err = cli.ParsePeers(f.peers); err != nil {
		return err
	}

	// The Raft address is --raft-addr, or else this node's entry in --peers, or else the REST port plus 100.
	selfListed := len(cfg.Peers) == 0
	for _, p := range cfg.Peers {
		if p.ID == f.nodeID {
			selfListed = true
			cfg.RaftAddr = cmp.Or(cfg.RaftAddr, p.Raft)
		}
	}
	if !selfListed {
		return cli.UsageError("--peers does not list this node, --node-id %s", f.nodeID)
	}
	if cfg.RaftAddr == "" {
		port := 0 // with --port 0, Raft picks a free port too
		if f.port != 0 {
			port = f.port + 100
		}
		if port > 65535 {
			return cli.UsageError("--port %d: the default Raft port (--port plus 100) would exceed 65535; set --raft-addr", f.port)
		}
		cfg.RaftAddr = net.JoinHostPort(host, strconv.Itoa(port))
	}
	raftHost, port, addrErr := net.SplitHostPort(cfg.RaftAddr)
	wellFormed := addrErr == nil // if not, the steps that need raftHost are skipped
	if wellFormed && len(cfg.Peers) == 0 && cfg.RaftAdvertise == "" && address.IsUnspecified(raftHost) && port != "0" {
		cfg.RaftAdvertise = net.JoinHostPort(cfg.PublicHost, port) // nobody can connect to 0.0.0.0
	}
	// Without --peers, the node bootstraps a cluster of its own.
	if len(cfg.Peers) == 0 && f.peers != cli.JoinLater {
		cfg.Peers = []node.Peer{{ID: f.nodeID, Raft: cmp.Or(cfg.RaftAdvertise, cfg.RaftAddr)}}
	}

	// Anyone who reaches the Raft port can write to the log, so beyond loopback it needs TLS or an explicit waiver.
	exposed := wellFormed && !rest.IsLoopback(raftHost)
	if exposed && f.peers != "" && rest.IsLoopback(cfg.PublicHost) {
		return cli.UsageError("other machines cannot reach this node as %s: set --public-host to the name of this host", cfg.PublicHost)
	}
	if files := f.raftTLS; files != (raftstore.TLSConfig{}) {
		if files.CertFile == "" || files.KeyFile == "" || files.CAFile == "" {
			return cli.UsageError("--raft-cert, --raft-key and --raft-ca must be set together")
		}
		cfg.RaftTLS = &files
		return nil
	}
	if exposed && !f.auth.AllowUnauthenticated {
		return cli.UsageError("--raft-addr %s can be reached from other machines, and anyone who can reach it can write to the log: "+
			"use --raft-cert, --raft-key and --raft-ca, or --allow-unauthenticated", cfg.RaftAddr)
	}
	return nil
}

// applyAccess sets the fields of cfg that say who may use the REST port, the Spark port and the web UI, and returns the
// mistakes in their flags. cfg.RESTAddr must be set.
func (f *serveFlags) applyAccess(cfg *node.Config) error {
	cfg.REST.TLS, cfg.WebTLS = f.restTLS, f.webTLS
	if f.webTLS.CertFile != "" { // over HTTPS, the web UI accepts the same client certificates as the REST port
		cfg.WebTLS.ClientCAFile = f.restTLS.ClientCAFile
	}
	cfg.REST.Auth = f.auth
	errs := []error{f.applyNames(cfg)}
	// parseOrRecord parses the networks of a flag, and adds any error to errs.
	parseOrRecord := func(flag string, texts []string) []netip.Prefix {
		list, err := parseNetworks(flag, texts)
		errs = append(errs, err)
		return list
	}
	cfg.REST.Auth.AllowedNetworks = parseOrRecord("--allow-from", f.allowFrom)
	cfg.REST.Auth.TrustedNetworks = parseOrRecord("--trust-from", f.trustFrom)
	if f.sparkPort != -1 { // -1 disables the port
		host, _, _ := net.SplitHostPort(cfg.RESTAddr)
		cfg.SparkAddr = net.JoinHostPort(host, strconv.Itoa(f.sparkPort))
		errs = append(errs, checkPort("--spark-port", f.sparkPort))
		if len(f.trustFrom) == 0 {
			errs = append(errs, cli.UsageError("--spark-port needs --trust-from, the networks that may use it"))
		}
	}
	if (f.restTLS.CertFile == "") != (f.restTLS.KeyFile == "") {
		errs = append(errs, cli.UsageError("--rest-cert and --rest-key must be set together"))
	}
	if (f.webTLS.CertFile == "") != (f.webTLS.KeyFile == "") {
		errs = append(errs, cli.UsageError("--webui-cert and --webui-key must be set together"))
	}
	if f.restTLS.ClientCAFile != "" && f.restTLS.CertFile == "" {
		errs = append(errs, cli.UsageError("--rest-client-ca needs --rest-cert and --rest-key: clients show certificates only over HTTPS"))
	}
	if f.auth.Reads && f.auth.TokenFile == "" && f.restTLS.ClientCAFile == "" {
		errs = append(errs, cli.UsageError("--auth-reads needs --auth-tokens or --rest-client-ca"))
	}
	return cli.JoinErrors(errs...)
}

// applyNames checks the host names that clients may use for the node, and sets the roles of client certificates.
func (f *serveFlags) applyNames(cfg *node.Config) error {
	for _, name := range f.auth.HostNames {
		if name == "" || strings.ContainsAny(name, ":/* ") {
			return cli.UsageError("--allow-host %s: must be a host name without a port", name)
		}
	}
	cfg.REST.Auth.CertificateRoles = make(map[string]fsm.Role)
	for _, text := range f.clientRoles {
		at := strings.LastIndex(text, "=") // the name may contain = itself
		role, err := fsm.ParseRole(text[at+1:])
		if at <= 0 || err != nil {
			return cli.UsageError("--rest-client-role %s: must be NAME=read, NAME=submit or NAME=operate", text)
		}
		cfg.REST.Auth.CertificateRoles[text[:at]] = role
	}
	return nil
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
		return "", cli.UsageError("--host %s: must be a host without a port; put an IPv6 address in brackets", text)
	}
	return text, nil
}

// publicHost returns the host name to advertise. given is the name that the user has chosen, if any. The default is
// host, on which the node listens, or the machine's own name if host is a wildcard address.
func publicHost(given, host string) (string, error) {
	if given == "" && !address.IsUnspecified(host) {
		return host, nil
	}
	if given == "" {
		name, err := os.Hostname()
		if err != nil {
			return "", cli.UsageError("--host %s is not an address that others can reach, and the host's name is unknown (%v): "+
				"set --public-host", host, err)
		}
		return name, nil
	}
	inner := strings.TrimSuffix(strings.TrimPrefix(given, "["), "]")
	if _, err := netip.ParseAddr(inner); err == nil {
		return inner, nil
	}
	if strings.ContainsAny(given, ":[]/ ") {
		return "", cli.UsageError("public host %s: must be a name or an address without a port", given)
	}
	return given, nil
}

// parseNetworks parses the values of flag as networks in CIDR notation.
func parseNetworks(flag string, texts []string) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, t := range texts {
		p, err := netip.ParsePrefix(strings.TrimSpace(t))
		if err != nil {
			return nil, cli.UsageError("%s %s: must be a network such as 10.1.0.0/16", flag, t)
		}
		out = append(out, p)
	}
	return out, nil
}

// checkPort returns a usage error unless port, the value of flag, is a TCP port or 0.
func checkPort(flag string, port int) error {
	if port < 0 || port > 65535 {
		return cli.UsageError("%s %d: must be a port from 0 to 65535", flag, port)
	}
	return nil
}
