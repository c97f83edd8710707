package node

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
)

// Check returns every error for which Start would reject the configuration. It reads the files that the
// configuration names, but does not open any port or the data directory.
func (c Config) Check() error {
	dc, err := c.check()
	if completed := c.election != nil; completed && dc.NewMesos == nil {
		err = errors.Join(err, checkMesosSettings(c.mesosFactory("")))
	}
	return err
}

// check fills in defaults, validates the configuration and derives the dispatcher's configuration from it.
func (c *Config) check() (dispatcher.Config, error) {
	if err := c.complete(); err != nil {
		return dispatcher.Config{}, err
	}
	dc, err := c.dispatcherConfig()
	_, webErr := c.WebTLS.Load(c.Logger)
	if webErr != nil {
		webErr = fmt.Errorf("pages: %w", webErr)
	}
	return dc, errors.Join(err, c.REST.Check(), c.raftConfig().Check(), webErr, c.checkPages(), c.checkPprof())
}

// checkPages refuses to serve the web UI to other machines over plain HTTP, unless that is explicitly allowed.
func (c *Config) checkPages() error {
	host, _, err := net.SplitHostPort(c.WebUIAddr)
	explicitlyAllowed := c.REST.Auth.AllowUnauthenticated || c.REST.Auth.AllowPlainHTTP
	if err != nil || rest.IsLoopback(host) || c.WebTLS.CertFile != "" || explicitlyAllowed {
		return nil
	}
	return fmt.Errorf("pages: %s can be reached from other machines over plain HTTP: use HTTPS (--webui-cert, --webui-key), "+
		"or allow it explicitly (--allow-plain-http)", c.WebUIAddr)
}

// checkPprof restricts profiling to loopback unless explicitly allowed, because profiling slows the node down.
func (c *Config) checkPprof() error {
	if c.PprofAddr == "" {
		return nil
	}
	host, _, err := net.SplitHostPort(c.PprofAddr)
	if err != nil {
		return fmt.Errorf("--pprof %s: must be host:port, such as 127.0.0.1:6060", c.PprofAddr)
	}
	if rest.IsLoopback(host) || c.REST.Auth.AllowUnauthenticated {
		return nil
	}
	return fmt.Errorf("--pprof %s can be reached from other machines, and anyone who reaches it can slow this node down: "+
		"use 127.0.0.1, or allow it explicitly (--allow-unauthenticated)", c.PprofAddr)
}

// checkMesosSettings detects invalid Mesos settings at startup, rather than when this node becomes the leader.
func checkMesosSettings(create dispatcher.MesosFactory) error {
	if _, err := create("", nil); err != nil {
		return fmt.Errorf("mesos: %w", err)
	}
	return nil
}

// errSecretSet starts with Spark's own text.
var errSecretSet = errors.New("The MesosClusterDispatcher does not support authentication via " + sparkconf.AuthSecret.Name + ".  " +
	"It is not currently possible to run jobs in cluster mode with authentication on. " +
	"Remove " + sparkconf.AuthSecret.Name + " from the dispatcher's properties; --auth-tokens is for access to the dispatcher itself")

// checkProperties returns all errors in the properties, and logs the properties
// without effect.
func (c *Config) checkProperties() []error {
	var wrong []error
	report := sparkconf.Check(c.Spark, sparkconf.Dispatcher|sparkconf.WebUI)
	for _, w := range report.Wrong {
		wrong = append(wrong, w)
	}
	switch mode := sparkconf.RecoveryMode.Get(c.Spark); strings.ToUpper(mode) {
	case "NONE", "ZOOKEEPER":
	default:
		wrong = append(wrong, &sparkconf.ValueError{Key: sparkconf.RecoveryMode.Name, Value: mode,
			Allowed: "NONE or ZOOKEEPER, and neither is needed: the nodes replicate their state themselves"})
	}
	for _, r := range report.Remarks() {
		c.Logger.Warn("property without effect", "key", r.Key, "why", r.Text)
	}
	for _, key := range report.Unread {
		why := "only submissions and applications use it"
		if effect, _ := effectOfDefault(key); effect == defaultWorks {
			why += "; " + sparkconf.DriverDefaults.Name + key + " sets it for all drivers"
		}
		c.Logger.Info("property without effect", "key", key, "why", why)
	}
	c.warnOfDriverDefaults()
	return wrong
}

// onePerKey joins errors, but keeps only the first for each property.
func onePerKey(all []error) error {
	seen := make(map[string]bool)
	var kept []error
	for _, err := range flatten(all) {
		var (
			value   *sparkconf.ValueError
			invalid *launch.InvalidError
			key     string
		)
		switch {
		case errors.As(err, &value):
			key = value.Key
		case errors.As(err, &invalid):
			key = invalid.Key
		}
		if key == "" || !seen[key] {
			kept = append(kept, err)
		}
		seen[key] = true
	}
	return errors.Join(kept...)
}

func flatten(all []error) []error {
	var out []error
	for _, err := range all {
		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			out = append(out, flatten(joined.Unwrap())...)
		} else if err != nil {
			out = append(out, err)
		}
	}
	return out
}

// defaultEffect is what a property does if it is set as a driver default.
type defaultEffect int

const (
	defaultWorks     defaultEffect = iota
	defaultSparkOnly               // Spark and the executors get it, but the driver's task is built without it
	defaultIgnored
)

// effectOfDefault returns the effect of a driver default and, unless it works, what to do instead.
func effectOfDefault(key string) (effect defaultEffect, advice string) {
	const each = "set it in each submission, or in the clients' spark-defaults.conf"
	switch key {
	case sparkconf.MaxRunTime.Name, sparkconf.MaxQueueTime.Name, sparkconf.KeepFor.Name, sparkconf.DriverMaxRetries.Name, sparkconf.Queue.Name:
		return defaultWorks, ""
	case sparkconf.AppName.Name, sparkconf.Supervise.Name, sparkconf.DriverCores.Name, sparkconf.DriverMemory.Name,
		sparkconf.DriverOverhead.Name, sparkconf.DriverOverheadFactor.Name:
		return defaultIgnored, each
	case sparkconf.Master.Name:
		return defaultIgnored, "set " + sparkconf.DriverMaster.Name + " on the nodes"
	case sparkconf.ExecutorURI.Name, sparkconf.ExecutorHome.Name, sparkconf.PyFiles.Name, sparkconf.DriverGPUAmount.Name:
		return defaultSparkOnly, each
	}
	k, known := sparkconf.FindKey(key)
	if !known || !k.Readers.Has(sparkconf.Submission) {
		return defaultWorks, ""
	}
	effect, advice = defaultIgnored, each
	if k.Readers.Has(sparkconf.Application) {
		effect = defaultSparkOnly
	}
	if k.Readers.Has(sparkconf.Dispatcher) {
		advice = "set " + key + " on the nodes, without the prefix"
	}
	return effect, advice
}

// warnOfDriverDefaults logs each driver default that has no effect, or only part of it. Earlier releases
// accepted them, so they don't keep a node from starting.
func (c *Config) warnOfDriverDefaults() {
	for _, key := range slices.Sorted(maps.Keys(sparkconf.DriverDefaults.Get(c.Spark))) {
		name := sparkconf.DriverDefaults.Name + key
		switch effect, advice := effectOfDefault(key); effect {
		case defaultIgnored:
			c.Logger.Warn("this property has no effect as a driver default", "key", name, "advice", "remove it, and "+advice)
		case defaultSparkOnly:
			c.Logger.Warn("this default is passed to Spark, but does not affect how the driver itself is launched", "key", name, "advice", "for that, "+advice)
		case defaultWorks:
		}
	}
}

// Exposed warns of secrets that every user of this host can read.
func (c Config) Exposed() (warnings []string) {
	files := []string{c.REST.TLS.KeyFile, c.WebTLS.KeyFile, c.REST.Auth.TokenFile, c.EncryptionKeyFile}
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
