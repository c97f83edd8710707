package clustertest

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// These tests check that a Replicated is reported as differing until it is repaired, and no longer, and that mixed builds raise no
// false alarm.

// damage changes a node's state behind the back of apply, and lets a comparison find that.
func (c *stores) damage(n *storeNode) {
	c.buy(c.Nodes[0], paidPurchase(1))
	c.Applied()
	assert.NoError(c.t, n.Inside().Read(c.Ctx(), func(s *store) { s.Notes.Set(99, "damage") }))
	assert.Must(c.Nodes[0].Store().Verify(c.Ctx()))
	assert.Equal(c.t, "the differing nodes", differing(c.Nodes[0]), n.ID)
}

// restartAll stops all nodes cleanly, and then starts them.
func (c *stores) restartAll() {
	for _, n := range c.Nodes {
		n.Stop()
	}
	c.start(firstRelease, c.Nodes...)
}

func TestALeaderThatHasMissedAFindingStillEndsIt(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		witness, forgetful := c.Nodes[0], c.Nodes[1]
		upgraded := c.Nodes[2]
		problem := func(n *storeNode) string { return n.Store().Status().Members[2].Problem }
		c.upgrade(renamedRelease, upgraded)
		witness.Lead()
		c.buy(witness, paidPurchase(1))
		assert.Must(witness.Store().Verify(c.Ctx()))
		time.Sleep(2 * time.Second) // past the leader's own comparison, so that the next one is not due before the handover
		c.upgrade(firstRelease, forgetful)
		forgetful.Lead()
		time.Sleep(3 * time.Second)
		assert.Contains(t, problem(forgetful), "roll this node back")

		c.upgrade(firstRelease, upgraded)
		time.Sleep(15 * time.Second)
		assert.Equal(t, "the problems after the rollback", problem(witness)+problem(forgetful), "")
	})
}

func TestAFindingOutlastsRestartsOfAllNodesUntilARepair(t *testing.T) {
	testutil.Slow(t)
	InVirtualTime(t, func(t *testing.T) {
		meters := Meters{}
		c := newStores(t, storetest.Options{Tune: meters.Attach})
		damaged := c.Nodes[2]
		c.damage(damaged)
		for range 2 {
			c.restartAll()
			time.Sleep(15 * time.Second)
			assert.Equal(t, "the differing nodes after the restarts", differing(c.Leader()), damaged.ID)
		}

		damaged.Stop()
		assert.NoError(t, raftstore.Repair(damaged.Dir, damaged.ID))
		damaged.Start()
		time.Sleep(15 * time.Second)
		assert.Equal(t, "the differing nodes after the repair", differing(c.Leader()), "")
		c.restartAll()
		time.Sleep(2 * time.Minute)
		assert.Equal(t, "the time of a needless comparison", meters.Sum(t, "ha_dispatcher_raftstore_verified_timestamp_seconds"), 0)
	})
}

func TestAMemberOfAnotherVersionLearnsOfARepair(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		witness, leader := c.Nodes[0], c.Nodes[1]
		damaged := c.Nodes[2]
		c.damage(damaged)
		damaged.Stop()
		assert.NoError(t, raftstore.Repair(damaged.Dir, damaged.ID))
		c.start(rightRelease, damaged)
		time.Sleep(3 * time.Second)
		c.upgrade(rightRelease, leader)
		leader.Lead()
		time.Sleep(15 * time.Second)
		assert.Equal(t, "the nodes that the older one reports", differing(witness), "")
	})
}

func TestAComparisonOfRebuiltCopiesEndsNoFinding(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		type large struct{ Values []string }
		type node = *raftstore.Replicated[large, int, int]
		var filled atomic.Bool
		var rebuilds atomic.Int32
		apply := func(s *large, n int) (int, error) {
			if filled.Load() {
				rebuilds.Add(1)
				time.Sleep(2 * time.Second)
			}
			s.Values = make([]string, n)
			return n, nil
		}
		c := storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (p storetest.Process[node], err error) {
			cfg.Hooks.Inspect = nil // it would report the damage
			cfg.BackgroundSnapshots = true
			cfg.SnapshotInterval = time.Hour
			if p.Inside, err = raftstore.Replicate(ctx, cfg, apply); err == nil {
				p.Store = p.Inside.Store
			}
			return p, err
		}, LAN(storetest.Options{}))
		leader, damaged := c.Nodes[0], c.Nodes[2]
		leader.Lead()
		assert.Must(leader.Inside().Do(c.Ctx(), 300_000))
		c.Applied()
		time.Sleep(5 * time.Second)
		filled.Store(true)
		defer filled.Store(false)
		assert.NoError(t, damaged.Inside().Read(c.Ctx(), func(s *large) { s.Values[7] = "damage" }))
		for began := time.Now(); rebuilds.Load() < 3; time.Sleep(100 * time.Millisecond) {
			if time.Since(began) > 2*time.Minute {
				t.Fatal("no regular comparison has begun")
			}
		}
		assert.Must(leader.Store().Verify(c.Ctx()))
		time.Sleep(3 * time.Second) // until the regular comparison has ended
		for _, n := range c.Nodes {
			assert.Equal(t, "the nodes that "+n.ID+" reports", differing(n), damaged.ID)
		}
	})
}

func TestANodeThatDifferedBeforeACrashWarnsUntilItIsCompared(t *testing.T) {
	for name, repaired := range map[string]bool{"restarted": false, "repaired": true} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := newStores(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.VerifyInterval = -1 }})
				damaged := c.Nodes[2]
				c.damage(damaged)
				time.Sleep(2 * time.Second)
				damaged.Crash() // the damage is only in memory
				if repaired {
					assert.NoError(t, raftstore.Repair(damaged.Dir, damaged.ID))
				}
				damaged.Start()
				time.Sleep(5 * time.Second)
				if !repaired {
					assert.Contains(t, c.warnings(damaged), "verify the cluster")
					assert.Must(damaged.Store().Verify(c.Ctx()))
				}
				assert.Equal(t, "the node asks for a comparison", strings.Contains(c.warnings(damaged), "verify the cluster"), false)
			})
		})
	}
}

// slowResults is a transport that holds up each call of Results to one address for two seconds, and counts the calls that it is holding.
type slowResults struct {
	raftstore.Transport
	addr string
	held *atomic.Int32
}

func (s slowResults) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := s.Transport.Dial(ctx, addr)
	if err != nil || addr != s.addr {
		return conn, err
	}
	return &slowResultsConn{Conn: conn, held: s.held}, nil
}

type slowResultsConn struct {
	net.Conn
	held *atomic.Int32

	mu      sync.Mutex
	waiting []byte // what has been written since the call that is being held
}

// Write must not sleep, because its caller holds a mutex, which would stop virtual time.
func (c *slowResultsConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiting == nil {
		if !bytes.Contains(p, []byte("Store.Results")) {
			return c.Conn.Write(p)
		}
		c.held.Add(1)
		time.AfterFunc(2*time.Second, c.release)
	}
	c.waiting = append(c.waiting, p...)
	return len(p), nil
}

func (c *slowResultsConn) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, _ = c.Conn.Write(c.waiting) // the next read reports a broken connection
	c.waiting = nil
	c.held.Add(-1)
}

func TestASwitchDuringAComparisonOfResultsRaisesNoAlarm(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var held atomic.Int32
		var log testutil.LogBuffer
		c := newStores(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			if cfg.NodeID == "n1" {
				cfg.Transport = slowResults{cfg.Transport, "n3", &held}
				cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			}
		}})
		old, upgraded := c.Nodes[0], c.Nodes[1]
		c.upgrade(func() *storeRelease { return releaseOf(2, storeLogic{offset: 1}) }, c.Nodes[1:]...)
		old.Lead()
		c.buy(old, paidPurchase(1))
		c.Until("the old build to ask for results", func() bool { return held.Load() == 1 })
		assert.NoError(t, old.Store().Transfer(c.Ctx(), upgraded.ID))
		c.buy(upgraded, paidPurchase(2))
		time.Sleep(5 * time.Second)
		assert.Equal(t, "the warnings", strings.Count(log.String(), "different results"), 0)
	})
}

// countingTransport counts the bytes that a node receives on the connections that it has opened.
type countingTransport struct {
	raftstore.Transport
	received *atomic.Int64
}

func (c countingTransport) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := c.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return readCounter{conn, c.received}, nil
}

type readCounter struct {
	net.Conn
	received *atomic.Int64
}

func (c readCounter) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.Add(int64(n))
	return n, err
}

func TestANodeOfAnotherBuildSendsNoResults(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		var received atomic.Int64
		c := newStores(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Transport = countingTransport{cfg.Transport, &received} }})
		c.upgrade(otherPlatform, c.Nodes[2])
		c.Nodes[0].Lead()
		idleTraffic := func() int64 {
			time.Sleep(5 * time.Second)
			start := received.Load()
			time.Sleep(5 * time.Second)
			return received.Load() - start
		}
		before := idleTraffic()
		for i := range 200 {
			Do(t, c.Nodes[0].Inside(), firstRelease().buy.Command(paidPurchase(i+1)))
		}
		if after := idleTraffic(); after > before*3/2 {
			t.Errorf("the idle traffic has grown from %d to %d bytes", before, after)
		}
	})
}
