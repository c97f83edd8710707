package clustertest

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Lead hands leadership to a node and waits until all others follow it.
func Lead(c *Cluster, n *Node) {
	n.Lead()
	for _, f := range c.Others(n) {
		c.Until(f.ID+" to follow "+n.ID, func() bool { return f.Store().Status().LeaderID == n.ID })
	}
}

// proposeWithin repeats a command until it succeeds, and returns the last error if that takes longer than limit.
func proposeWithin(n *Node, command string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	for {
		_, err := n.Store().Propose(ctx, []byte(command))
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// WantServed checks that a command through n succeeds within limit.
func WantServed(t *testing.T, n *Node, command string, limit time.Duration) {
	t.Helper()
	if err := proposeWithin(n, command, limit); err != nil {
		t.Fatalf("%s did not commit %d bytes within %v, with the leader %q: %v", n.ID, len(command), limit, n.Store().LeaderID(), err)
	}
}

// Cluster is a cluster of lists.
type Cluster = storetest.Cluster[*List]

// Node is a node of a Cluster.
type Node = storetest.Node[*List]

// NewCluster starts nodes with a list each, in parallel with other tests. It is for tests that need real sockets or real time.
func NewCluster(t *testing.T, opts storetest.Options) *Cluster {
	t.Helper()
	t.Parallel()
	return storetest.New(t, func() *List { return &List{} }, Steady(opts))
}

// Steady gives a cluster timers that outlast a pause of the test process, so that its leader stays in
// office unless the test removes it. Tune can still choose other timers.
func Steady(opts storetest.Options) storetest.Options {
	const long = 3 * time.Second
	return withProfile(raftstore.Profile{Name: "steady", Heartbeat: long, Election: long, Lease: long}, opts)
}

func withProfile(p raftstore.Profile, opts storetest.Options) storetest.Options {
	return withDefault(func(cfg *raftstore.Config) { cfg.Profile = p }, opts)
}

// withDefault calls set before opts.Tune.
func withDefault(set func(*raftstore.Config), opts storetest.Options) storetest.Options {
	tune := opts.Tune
	opts.Tune = func(cfg *raftstore.Config) {
		set(cfg)
		if tune != nil {
			tune(cfg)
		}
	}
	return opts
}

// Meters holds the metrics of each node by its id.
type Meters map[string]*prometheus.Registry

// Attach gives a node a registry, which it keeps through restarts.
func (m Meters) Attach(cfg *raftstore.Config) {
	if m[cfg.NodeID] == nil {
		m[cfg.NodeID] = prometheus.NewRegistry()
	}
	cfg.Registerer = m[cfg.NodeID]
}

// Sum returns a metric's sum over all nodes.
func (m Meters) Sum(t *testing.T, name string) (sum float64) {
	t.Helper()
	found := false
	for _, r := range m {
		families, err := r.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if f.GetName() != name {
				continue
			}
			found = true
			for _, v := range f.Metric {
				sum += v.GetCounter().GetValue() + v.GetGauge().GetValue()
			}
		}
	}
	if !found {
		t.Fatalf("no metric %s", name)
	}
	return sum
}

// Connected waits until all running nodes are connected to each other.
func Connected(t *testing.T, c *Cluster) {
	t.Helper()
	up := make(map[string]bool)
	for _, n := range c.Running() {
		up[n.ID] = true
	}
	c.Until("all nodes to be connected", func() bool {
		for _, n := range c.Running() {
			for _, m := range n.Store().Status().Members {
				if !m.Healthy && up[m.ID] {
					return false
				}
			}
		}
		return true
	})
}

// InVirtualTime runs a test with a clock that advances only while all its goroutines wait. Timeouts then take no
// time, and a busy machine causes no election. The test cannot use TCP. The clock also stands still while a goroutine
// waits for a mutex, so nothing may sleep while it holds one.
func InVirtualTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // raft's goroutines finish their backoff after a shutdown
		test(t)
	})
}

// VirtualCluster is NewCluster for use within InVirtualTime. Its nodes have the default timers.
func VirtualCluster(t *testing.T, opts storetest.Options) *Cluster {
	t.Helper()
	return storetest.New(t, func() *List { return &List{} }, LAN(opts))
}

// LAN gives a cluster the default timers of raftstore instead of those of storetest.
func LAN(opts storetest.Options) storetest.Options { return withProfile(raftstore.LAN, opts) }

// InBothFormats is InVirtualTime for each data format. The test must give that format to its clusters.
func InBothFormats(t *testing.T, test func(t *testing.T, f DataFormat)) {
	t.Helper()
	t.Parallel()
	for _, f := range []DataFormat{1, 2} {
		t.Run(fmt.Sprint("format=", f), func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) { test(t, f) })
		})
	}
}

// DataFormat is a value for Config.DataFormat.
type DataFormat uint32

// Set gives a node this format.
func (f DataFormat) Set(cfg *raftstore.Config) { cfg.DataFormat = uint32(f) }

func (f DataFormat) atVersion2(cfg *raftstore.Config) { cfg.Version, cfg.DataFormat = 2, uint32(f) }

func (f DataFormat) with(opts storetest.Options) storetest.Options { return withDefault(f.Set, opts) }
