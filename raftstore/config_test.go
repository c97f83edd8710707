package raftstore

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

func TestTimersMatchWhateverTheirLease(t *testing.T) {
	const timeout = 200 * time.Millisecond
	announced := liveness.Timers{Name: "lan", Heartbeat: timeout, Election: timeout, Lease: timeout / 2}
	assert.Equal(t, "whether the timers that release 0.9.0 announces match", announced.Matches(liveness.Timers(LAN)), true)
}

func TestTheLongestSnapshotIntervalDoesNotOverflowWithItsJitter(t *testing.T) {
	interval := Config{SnapshotInterval: math.MaxInt64}.withDefaults().SnapshotInterval
	assert.Equal(t, "whether twice the interval is longer", 2*interval > interval, true)
}

func TestOpenRefusesSettingsThatCannotWork(t *testing.T) {
	for _, c := range []struct {
		change func(*Config)
		want   string
	}{
		{func(c *Config) { c.NodeID = strings.Repeat("n", 64) }, "1 to 63 characters"},
		{func(c *Config) { c.NodeID = "n/1" }, "1 to 63 characters"},
		{func(c *Config) { c.BindAddr = "" }, "BindAddr"},
		{func(c *Config) { c.Profile.Lease = 0 }, "timer profile"},
		{func(c *Config) { c.Profile.Lease *= 2 }, "timer profile"},
		{func(c *Config) { c.Profile.Heartbeat *= 2 }, "timer profile"},
		{func(c *Config) { c.MaxCommandBytes = -1 }, "MaxCommandBytes"},
		{func(c *Config) { c.MaxCommandBytes = maxFrame + 1 }, "MaxCommandBytes"},
		{func(c *Config) { c.KeyRetention = -1 }, "must not be negative"},
		{func(c *Config) { c.MaxKeys = -1 }, "must not be negative"},
		{func(c *Config) { c.SnapshotInterval = -1 }, "must not be negative"},
		{func(c *Config) { c.Peers = []Peer{{"n1", "a"}, {"n/2", "b"}} }, "peer id"},
		{func(c *Config) { c.Peers = []Peer{{"n1", "a"}, {"n1", "b"}} }, "peer id"},
		{func(c *Config) { c.Peers = []Peer{{"n1", "a"}, {"n2", "a"}} }, "peer address"},
		{func(c *Config) { c.Peers = []Peer{{"n1", "a"}, {"n2", ""}} }, "peer address"},
		{func(c *Config) { c.Peers = []Peer{{"n2", "b"}} }, "its own list"},
	} {
		cfg := Config{NodeID: "n1", BindAddr: "a", DataDir: t.TempDir(), Profile: LAN, Transport: new(MemNetwork)}
		c.change(&cfg)
		s, err := Open(t.Context(), cfg, new(tape))
		if err == nil {
			s.Crash()
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got the error %v, want one with %q", err, c.want)
		}
	}
}

func TestTheLargestCommandsFitIntoTheLogAndIntoMemory(t *testing.T) {
	s := proposer{cfg: new(Config{MaxCommandBytes: maxFrame}.withDefaults())}
	if err := s.checkSize(make([]byte, maxEntryBytes+1)); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a command that leaves no room for its stamp: got %v, want ErrTooLarge", err)
	}
	if n := raftConfig(*s.cfg, s.cfg.Logger).MaxAppendEntries; n*maxFrame > maxReadAhead {
		t.Errorf("raft reads %d such commands for one message", n)
	}
}

func TestOnlyALoopbackAddressNeedsNoTLS(t *testing.T) {
	for addr, local := range map[string]bool{
		"localhost:1": true, "127.0.0.1:1": true, "[::1]:1": true, ":1": false, "0.0.0.0:1": false, "192.0.2.1:1": false, "node1:1": false,
	} {
		for _, transport := range []Transport{nil, TCP{}, &TCP{}} {
			cfg := Config{NodeID: "n1", DataDir: t.TempDir(), BindAddr: addr, Transport: transport}
			assert.Equal(t, "whether "+addr+" is accepted", cfg.Check() == nil, local)
			if !local {
				_, err := Open(t.Context(), cfg, nil)
				assert.ErrorContains(t, err, "Config.AllowPlaintext")
			}
			cfg.AllowPlaintext = true
			assert.NoError(t, cfg.Check())
		}
		assert.NoError(t, Config{NodeID: "n1", DataDir: t.TempDir(), BindAddr: addr, Transport: new(MemNetwork)}.Check())
	}
}

func TestANodeHoldsItsAddressAndHasNoCertificatesWithoutTLS(t *testing.T) {
	asLeader(t, func(g *rig) {
		own, ca := g.Certificates()
		assert.Equal(g.t, "whether it has a certificate", own != nil || ca != nil, false)
		g.want("listening at its address", errOnly(g.config.Transport.Listen("n1")), ErrAddrInUse)
	})
}
