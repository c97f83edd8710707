package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/console"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/shuffle/registrar"
)

// This file validates a Config before the node starts. Properties that merely have no effect are only logged.
//
// No check stops the others. Each blames its error on the settings that it depends on, so that console.DistinctErrors can drop
// what only follows from another mistake. An error that names its property, such as a sparkconf.ValueError, needs no blame.

// Check returns every error for which Start would reject the configuration. It reads the files that the
// configuration names, but does not open any port or the data directory.
func (c Config) Check() error {
	_, err := c.check()
	if c.Backends && c.masterDetector != nil { // complete has succeeded
		_, tlsErr := registrar.TLSFromProperties(c.Spark.Map(), c.Logger)
		err = joinDistinct(err, tlsErr)
	}
	return err
}

// check fills in defaults, validates the configuration and derives the dispatcher's configuration from it.
func (c *Config) check() (dispatcher.Config, error) {
	if err := c.complete(); err != nil {
		return dispatcher.Config{}, err
	}
	dc, err := c.dispatcherConfig()
	_, _, preemptionErr := c.preemptionDelays()
	errs := []error{err, preemptionErr}
	if c.Backends {
		_, _, err := c.appLimits()
		errs = append(errs, err)
	}
	errs = append(errs, c.checkMesos(), c.REST.Check(), c.checkRaft(), c.checkJobsUser(), c.checkWebUI(), c.checkWebTLS(), c.checkPprof())
	return dc, joinDistinct(errs...)
}

// checkRaft checks the settings of the store. raftstore.Config.Check does not say which setting is wrong, so the files
// are tried in a configuration that is otherwise valid.
func (c *Config) checkRaft() error {
	valid := raftstore.Config{NodeID: "n1", DataDir: ".", BindAddr: "localhost:0"}
	certificates, keys := valid, valid
	certificates.TLS, keys.EncryptionKeyFile = c.RaftTLS, c.EncryptionKeyFile
	others := c.raftConfig()
	others.TLS, others.EncryptionKeyFile = nil, ""
	others.AllowPlaintext = true // the callers check that, in their own terms
	return errors.Join(
		console.BlameSettings(others.Check(), "peers", "raft-addr", "node-id", "data-dir"),
		console.BlameSettings(certificates.Check(), "raft-cert", "raft-key", "raft-ca"),
		console.BlameSettings(keys.Check(), "encryption-key-file"),
	)
}

// checkWebTLS reads the certificate of the web UI.
func (c *Config) checkWebTLS() error {
	files := c.WebTLS
	if files.ClientCAFile == c.REST.TLS.ClientCAFile { // checked with the REST port
		files.ClientCAFile = ""
	}
	if _, err := files.Load(c.Logger); err != nil {
		return console.BlameSettings(fmt.Errorf("pages: %w", err), "webui-cert", "webui-key")
	}
	return nil
}

// checkWebUI refuses to serve the web UI to other machines over plain HTTP, unless that is explicitly allowed.
func (c *Config) checkWebUI() error {
	host, _, err := net.SplitHostPort(c.WebUIAddr)
	explicitlyAllowed := c.REST.AdmitsEveryone() || c.REST.Auth.AllowPlainHTTP
	if err != nil || netutil.IsLoopback(host) || c.WebTLS.CertFile != "" || explicitlyAllowed {
		return nil
	}
	err = fmt.Errorf("pages: %s can be reached from other machines over plain HTTP: use HTTPS (--webui-cert, --webui-key), "+
		"or allow it explicitly (--allow-plain-http)", c.WebUIAddr)
	return console.BlameSettings(err, "host", "webui-cert", "webui-key", "allow-plain-http", "allow-unauthenticated")
}

// checkPprof restricts profiling to loopback unless explicitly allowed, because profiling slows the node down.
func (c *Config) checkPprof() error {
	if c.PprofAddr == "" {
		return nil
	}
	host, _, err := net.SplitHostPort(c.PprofAddr)
	if err != nil {
		err := fmt.Errorf("--pprof %s: must be host:port, such as 127.0.0.1:6060; for no profiles, remove it", c.PprofAddr)
		return console.BlameSettings(err, "pprof")
	}
	switch {
	case netutil.IsLoopback(host), c.REST.AdmitsEveryone(), c.REST.Authenticates() && c.REST.Auth.AllowPlainHTTP:
		return nil
	case c.REST.Authenticates():
		err = fmt.Errorf("--pprof %s would get tokens from other machines over plain HTTP: "+
			"use 127.0.0.1, or allow it explicitly (--allow-plain-http)", c.PprofAddr)
		return console.BlameSettings(err, "pprof", "allow-plain-http")
	}
	err = fmt.Errorf("--pprof %s can be reached from other machines, and anyone who reaches it can slow this node down: "+
		"use 127.0.0.1, or allow it explicitly (--allow-unauthenticated)", c.PprofAddr)
	return console.BlameSettings(err, "pprof", "allow-unauthenticated")
}

// checkMesos detects invalid settings for Mesos at startup, rather than when the node becomes the leader. If each is valid
// by itself, it also creates a scheduler client, without running it.
func (c *Config) checkMesos() error {
	_, masterErr := mesosutil.ParseMaster(c.Master)
	if c.Master == "" {
		masterErr = errors.New("--master is required")
	}
	_, tlsErr := c.mesosTLS()
	_, roleErr := scheduler.Framework{Name: "any", Roles: c.roles()}.Info()
	_, nameErr := scheduler.Framework{Name: c.Name}.Info()
	_, credentialsErr := mesosutil.CredentialsFrom(c.Spark.Lookup, c.env)
	err := errors.Join(
		console.BlameSettings(masterErr, "master"), tlsErr, console.BlameSettings(roleErr, sparkconf.Role.Name),
		console.BlameSettings(nameErr, "name"),
		console.BlameSettings(credentialsErr, sparkconf.PrincipalFile.Name, sparkconf.MesosSecretFile.Name,
			sparkconf.MesosSecret.Name, sparkconf.Principal.Name, "properties-file"),
	)
	if err != nil {
		return err
	}
	sc, err := c.subscription("", "")
	if err == nil {
		_, err = c.newSchedulerClient(sc)
	}
	return err
}

// errSecretSet rejects sparkconf.AuthSecret. Its message starts with the text of Spark's own dispatcher.
var errSecretSet = errors.New("The MesosClusterDispatcher does not support authentication via " + sparkconf.AuthSecret.Name + ".  " +
	"It is not currently possible to run jobs in cluster mode with authentication on. " +
	"Remove " + sparkconf.AuthSecret.Name + " from the dispatcher's properties; --auth-tokens is for access to the dispatcher itself")

// checkProperties returns all errors in the Spark properties, and logs the properties that have no effect on a node.
func (c *Config) checkProperties() []error {
	var errs []error
	if sparkconf.AuthSecret.IsSet(c.Spark) {
		errs = append(errs, console.BlameSettings(errSecretSet, sparkconf.AuthSecret.Name))
	}
	report := sparkconf.Check(c.Spark, sparkconf.Dispatcher|sparkconf.WebUI)
	for _, w := range report.Wrong {
		errs = append(errs, w)
	}
	switch mode := sparkconf.RecoveryMode.Get(c.Spark); strings.ToUpper(mode) {
	case "NONE", "ZOOKEEPER":
	default:
		errs = append(errs, &sparkconf.ValueError{Key: sparkconf.RecoveryMode.Name, Value: mode,
			Allowed: "NONE or ZOOKEEPER, and neither is needed: the nodes replicate their state themselves"})
	}
	for _, name := range slices.Sorted(c.Spark.Keys()) {
		if problem := sparkconf.CheckName(name); problem != "" {
			errs = append(errs, &launch.InvalidError{Key: name, Reason: problem})
		}
	}
	for _, r := range report.Remarks() {
		if sparkconf.CheckName(r.Key) == "" {
			c.Logger.Warn("property without effect", "key", r.Key, "why", r.Text)
		}
	}
	if c.hasIdleHold() {
		c.Logger.Warn("property without effect", "key", sparkconf.HoldCommandSet.Name,
			"why", "that is this release's own command set, and a node with older data refuses to start with it; "+idleHoldAdvice)
	}
	for _, key := range report.Unread {
		reason, level := "only submissions and applications use it", slog.LevelInfo
		if effect, _ := effectOfDefault(key); effect == defaultWorks {
			reason += "; " + sparkconf.DriverDefaults.Name + key + " sets it for all drivers"
		}
		switch key {
		case sparkconf.Queue.Name, sparkconf.MaxRunTime.Name, sparkconf.MaxQueueTime.Name: // protections, on which the author may rely
			level = slog.LevelWarn
		}
		c.Logger.Log(context.Background(), level, "property without effect", "key", key, "why", reason)
	}
	c.warnAboutDriverDefaults()
	return errs
}

// joinDistinct joins the errors that console.DistinctErrors keeps, after it has blamed those that name a property on it.
func joinDistinct(errs ...error) error {
	errs = console.SplitErrors(errs...)
	for i, err := range errs {
		if value, ok := errors.AsType[*sparkconf.ValueError](err); ok {
			errs[i] = console.BlameSettings(err, value.Key)
		} else if invalid, ok := errors.AsType[*launch.InvalidError](err); ok && invalid.Key == sparkconf.Master.Name {
			errs[i] = console.BlameSettings(err, "master") // the node sets that property from the flag
		} else if ok {
			errs[i] = console.BlameSettings(err, invalid.Key)
		}
	}
	return errors.Join(console.DistinctErrors(errs...)...)
}

// Exposed returns a warning for each of the configuration's key and token files that every user of this host can read.
func (c Config) Exposed() (warnings []string) {
	files := []string{c.REST.TLS.KeyFile, c.WebTLS.KeyFile, c.REST.Auth.TokenFile, c.REST.Auth.MetricsTokenFile, c.EncryptionKeyFile}
	if c.RaftTLS != nil {
		files = append(files, c.RaftTLS.KeyFile)
	}
	slices.Sort(files)
	for _, file := range slices.Compact(files) {
		if st, err := os.Stat(file); err == nil && st.Mode().Perm()&0o004 != 0 {
			warnings = append(warnings, fmt.Sprintf("every user of this host can read %s; run 'chmod o= %s'", file, file))
		}
	}
	return warnings
}
