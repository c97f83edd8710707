package raftstore_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// takeovers counts the elections that crash detectors started.
const takeovers = "ha_dispatcher_raftstore_crash_takeovers_total"

func TestOnlyTheEndOfAProcessIsAProofOfDeath(t *testing.T) {
	for name, c := range map[string]struct {
		event func(*testing.T, *clustertest.Cluster, *clustertest.Node)
		death bool
	}{
		"broken connections": {func(t *testing.T, c *clustertest.Cluster, l *clustertest.Node) {
			for range 20 {
				for _, f := range c.Others(l) {
					c.Network.Reset(f.Addr, l.Addr)
				}
				c.Nodes[0].Propose([]byte("x"))
			}
			clustertest.Connected(t, c)
		}, false},
		"silence": {func(t *testing.T, c *clustertest.Cluster, l *clustertest.Node) {
			c.Network.Isolate(l.Addr)
			c.NextLeader(l) // thanks to the timers
			c.Network.Heal()
			c.Same()
		}, false},
		"crash": {func(t *testing.T, c *clustertest.Cluster, l *clustertest.Node) { l.Crash(); c.Leader() }, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := clustertest.Meters{}
			cl := clustertest.NewCluster(t, storetest.Options{TCP: true, Tune: m.Attach})
			l := cl.Leader()
			clustertest.Connected(t, cl)
			c.event(t, cl, l)
			if n := m.Sum(t, takeovers); (n > 0) != c.death {
				t.Errorf("the crash detectors started %v elections", n)
			}
		})
	}
}

// gatekeeper is a node's Transport with a firewall for outgoing connections.
type gatekeeper struct {
	raftstore.Transport
	mu      sync.Mutex
	held    chan struct{}       // dials block until it is closed
	reject  string              // dials to this address are refused
	conns   map[net.Conn]string // the open outgoing connections
	refused map[string]int      // number of refused dials by address
}

func (g *gatekeeper) Dial(ctx context.Context, addr string) (net.Conn, error) {
	g.mu.Lock()
	held, reject := g.held, g.reject == addr
	g.mu.Unlock()
	if held != nil {
		select {
		case <-held:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	conn, err := net.Conn(nil), error(syscall.ECONNREFUSED)
	if !reject {
		conn, err = g.Transport.Dial(ctx, addr)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if errors.Is(err, syscall.ECONNREFUSED) {
		g.refused[addr]++
	}
	if err == nil {
		g.conns[conn] = addr
	}
	return conn, err
}

// Reject refuses the node's dials to addr from now on and closes its outgoing
// connections there. Connections that it accepted stay open.
func (g *gatekeeper) Reject(addr string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.reject = addr
	for conn, to := range g.conns {
		if to == addr {
			conn.Close()
		}
	}
}

func (g *gatekeeper) Refused(addr string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.refused[addr]
}

// guarded starts a cluster in which each node has a gatekeeper, by node id.
func guarded(t *testing.T) (*clustertest.Cluster, map[string]*gatekeeper, clustertest.Meters) {
	m, gates := clustertest.Meters{}, map[string]*gatekeeper{}
	c := clustertest.NewCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
		m.Attach(cfg)
		gates[cfg.NodeID] = &gatekeeper{Transport: cfg.Transport, conns: map[net.Conn]string{}, refused: map[string]int{}}
		cfg.Transport = gates[cfg.NodeID]
	}})
	return c, gates, m
}

// deaths checks how many times followers have taken a leader for dead. It waits
// for running calls first, since a takeover counts as one.
func deaths(t *testing.T, c *clustertest.Cluster, m clustertest.Meters, want float64) {
	t.Helper()
	for _, n := range c.Running() {
		c.Until(n.ID+" to be idle", func() bool { return n.Store().Calls() == 0 })
	}
	if n := m.Sum(t, takeovers); n != want {
		t.Errorf("%v leaders were taken for dead, want %v", n, want)
	}
}

// A node restarts at a new address and leads before the membership is updated:
// its old address refuses every dial.
func TestALeaderThatMovedStaysLeader(t *testing.T) {
	c, gates, m := guarded(t)
	leader := c.Leader()
	clustertest.Connected(t, c)
	moved, f := c.Others(leader)[0], c.Others(leader)[1]
	c.Network.Isolate(f.Addr) // so that its log is shorter and only the other node can win
	leader.Propose([]byte("x"))
	c.Until(f.ID+" to know of no leader", func() bool { return f.Store().Status().LeaderID == "" })
	moved.Crash()
	leader.Crash()
	old := moved.Addr
	moved.Addr = "elsewhere"
	moved.Start()
	c.Network.Heal()
	c.Until("the node to lead from there", func() bool { return f.Store().Status().LeaderID == moved.ID && moved.Store().Status().Ready })
	seen := gates[f.ID].Refused(old)
	c.Until("refused dials to the old address", func() bool { return gates[f.ID].Refused(old) >= seen+3 })
	deaths(t, c, m, 0)
}

// A firewall blocks a follower's dials to the leader, but not the leader's messages.
func TestALeaderThatCannotBeDialledStaysLeader(t *testing.T) {
	c, gates, m := guarded(t)
	leader := c.Leader()
	clustertest.Connected(t, c)
	f := c.Others(leader)[0]
	gates[f.ID].Reject(leader.Addr)
	c.Until("refused dials", func() bool { return gates[f.ID].Refused(leader.Addr) >= 5 })
	deaths(t, c, m, 0)
}

// The same, but the connections from the leader break as well. That looks like a
// death, and costs one election in total, not one per term.
func TestAFalseAlarmCostsOneElection(t *testing.T) {
	c, gates, m := guarded(t)
	leader := c.Leader()
	clustertest.Connected(t, c)
	f, third := c.Others(leader)[0], c.Others(leader)[1]
	gates[f.ID].Reject(leader.Addr)
	c.Until("a false proof", func() bool {
		c.Network.Reset(leader.Addr, f.Addr)
		return m.Sum(t, takeovers) > 0
	})
	for range 2 {
		third.Lead() // if f leads, it can't hand over to a node that it can't dial
		clustertest.Lead(c, leader)
		seen := gates[f.ID].Refused(leader.Addr)
		c.Until("refused dials", func() bool {
			c.Network.Reset(leader.Addr, f.Addr)
			return gates[f.ID].Refused(leader.Addr) >= seen+3
		})
		deaths(t, c, m, 1)
	}
}

// A leader restarts and leads again before a follower notices that the process is
// a new one.
func TestALeaderThatLeadsAgainStaysLeader(t *testing.T) {
	c, gates, m := guarded(t)
	leader := c.Leader()
	clustertest.Connected(t, c)
	f, third := c.Others(leader)[0], c.Others(leader)[1]
	held := make(chan struct{})
	gates[f.ID].hold(held)
	leader.Crash()
	third.Lead() // f could not reach the old leader
	leader.Start()
	clustertest.Lead(c, leader)
	before := m.Sum(t, takeovers)
	close(held)
	clustertest.Connected(t, c)
	deaths(t, c, m, before)
}

func (g *gatekeeper) hold(until chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.held = until
}

func TestTheSurvivorsElectALeaderIfOnlyTheDepartingNodeCouldGetAChange(t *testing.T) {
	for name, change := range map[string]func(context.Context, *raftstore.Store, raftstore.Peer) error{
		"a removal":  func(ctx context.Context, s *raftstore.Store, p raftstore.Peer) error { return s.Remove(ctx, p.ID) },
		"a demotion": func(ctx context.Context, s *raftstore.Store, p raftstore.Peer) error { return s.Join(ctx, p, false) },
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.InVirtualTime(t, func(t *testing.T) {
				c := clustertest.VirtualCluster(t, storetest.Options{Nodes: 4})
				c.Leader()
				c.Nodes[0].Lead()
				time.Sleep(3 * time.Second)
				leader, store := c.Nodes[0], c.Nodes[0].Store()
				departing := raftstore.Peer{ID: c.Nodes[3].ID, Addr: c.Nodes[3].Addr}
				leader.Disk.Slow(20 * time.Millisecond)
				go func() { _ = change(context.Background(), store, departing) }() // the leader dies meanwhile
				for !store.IsChangingMembers() {
					time.Sleep(time.Millisecond)
				}
				c.Network.Cut(leader.Addr, c.Nodes[1].Addr)
				c.Network.Cut(leader.Addr, c.Nodes[2].Addr)
				time.Sleep(50 * time.Millisecond)
				leader.Crash()
				clustertest.WantServed(t, c.Nodes[1], "x", 3*time.Second)
			})
		})
	}
}
