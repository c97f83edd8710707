package node

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestInvalidPreemptionDelaysAreRefused(t *testing.T) {
	for key, value := range map[string]string{sparkconf.PreemptAfter.Name: "-1s", sparkconf.PreemptGrace.Name: "31s"} {
		cfg := Config{Spark: sparkconf.View(map[string]string{key: value})}
		if _, _, err := cfg.preemptionDelays(); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("%s=%s: error = %v, want one that names the property", key, value, err)
		}
	}
}

func TestNodesCompareTheSettingsThatMustBeEqual(t *testing.T) {
	for key, shared := range map[string]bool{
		sparkconf.ExecutorURI.Name: true, sparkconf.Role.Name: true, "spark.redaction.regex": true, sparkconf.MetricsTokenFile.Name: true,
		sparkconf.MesosSecret.Name: false, sparkconf.DispatcherWebUIURL.Name: false, "spark.app.name": false,
	} {
		cfg := Config{Spark: sparkconf.View(map[string]string{key: "x"})}
		assert.Equal(t, key+" is compared", cfg.sharedSettings()[key] == "x", shared)
	}
}

func TestTheSettingsOfReplicationReachTheStore(t *testing.T) {
	describe := func(r raftstore.Config) string {
		return fmt.Sprintln(r.NodeID, r.DataDir, r.BindAddr, r.AdvertiseAddr, r.Peers, r.Profile, r.TLS, r.LogStore, r.EncryptionKeyFile,
			r.SnapshotThreshold, r.SnapshotInterval)
	}
	want := raftstore.Config{
		NodeID: "n2", DataDir: "/data", BindAddr: ":1", AdvertiseAddr: "b:2", Peers: []raftstore.Peer{{ID: "n2", Addr: "b:2"}},
		Profile: raftstore.WAN, TLS: &raftstore.TLSConfig{CAFile: "ca"}, LogStore: raftstore.Bolt, EncryptionKeyFile: "keys",
		SnapshotThreshold: 3, SnapshotInterval: time.Minute,
	}
	cfg := Config{}.WithRaft(want)
	cfg.raft = raftstore.Config{} // as in a node that is configured by flags
	assert.Equal(t, "the store's settings", describe(cfg.raftConfig()), describe(want))
}

// The permission also opens the Raft port to the host's other Unix users.
func TestOnlyItsOwnSettingAllowsPlainRaft(t *testing.T) {
	for _, allowed := range []bool{false, true} {
		cfg := Config{}.WithRaft(raftstore.Config{AllowPlaintext: allowed})
		cfg.raft = raftstore.Config{} // as in a node that is configured by flags
		cfg.REST.Auth.AllowUnauthenticated, cfg.REST.Auth.AllowPlainHTTP = !allowed, !allowed
		assert.Equal(t, "the store's AllowPlaintext", cfg.raftConfig().AllowPlaintext, allowed)
	}
}

func TestNodesCompareTheFlagsThatMustBeEqual(t *testing.T) {
	networks := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	for name, change := range map[string]func(*Config){
		"--name":                           func(c *Config) { c.Name = "x" },
		"the Unix user":                    func(c *Config) { c.User = "x" },
		"--backends":                       func(c *Config) { c.Backends = true },
		"--auth-tokens":                    func(c *Config) { c.REST.Auth.TokenFile = "x" },
		"--auth-reads":                     func(c *Config) { c.REST.TLS.ClientCAFile = "x" },
		"--allow-from":                     func(c *Config) { c.REST.Auth.AllowedNetworks = networks },
		"--trust-from":                     func(c *Config) { c.REST.Auth.TrustedNetworks = networks },
		"the roles of client certificates": func(c *Config) { c.REST.Auth.CertificateRoles = map[string]fsm.Role{"x": fsm.RoleRead} },
	} {
		var usual, changed Config
		change(&changed)
		assert.Equal(t, name+" differs", changed.raftConfig().Settings[name] != usual.raftConfig().Settings[name], true)
	}
}
