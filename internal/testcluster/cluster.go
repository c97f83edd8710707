package testcluster

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/mesosproxy"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Options configure a cluster. The zero value starts three nodes and a Mesos with two agents, all with the default timers.
type Options struct {
	// Nodes is the number of nodes, at most three. Default: three.
	Nodes int
	// BeforeNodesStart is called after Mesos has started and before the first node does.
	BeforeNodesStart func(*Cluster)

	// Mesos configures the embedded Mesos.
	Mesos localmesos.Options
	// Master is the host:port of a real Mesos. The cluster then runs in real time and over TCP, without Cluster.Mesos.
	Master string
	// ShareMesosWith is a cluster whose Mesos and journal this one shares.
	ShareMesosWith *Cluster
	// Conf are spark.* properties of all nodes.
	Conf map[string]string
	// Backends enables hosting of applications in client mode. TuneHost changes its configuration.
	Backends bool
	TuneHost func(h *apphost.Config)
	// Tune changes the configuration of a node.
	Tune func(d *dispatcher.Config, r *raftstore.Config)
	// User returns the Unix user that a node starts as. Default: that of the test.
	User func() string
}

// Cluster is a running cluster: a storetest.Cluster whose nodes are dispatchers.
type Cluster struct {
	*storetest.Cluster[*node.Node]
	Mesos   *localmesos.Mesos // nil with Options.Master
	Journal *Journal          // what has really run on the agents

	// Loopback is the network on which everything listens. The faults of Cluster.Network affect only Raft's traffic on
	// it.
	Loopback   raftstore.Transport
	HTTP       *http.Client // dials on Loopback
	t          storetest.TB
	opts       Options
	nodes      []*Node // in the order of storetest.Cluster.Nodes
	history    history
	failpoints failpoints
	log        logTail // shared by all nodes
}

// InVirtualTime runs test in a synctest bubble, in parallel with other tests. New must be called within it, unless
// Options.Master is set.
func InVirtualTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC))) // virtual time starts in 2000, too early for a backfill
		test(t)
	})
}

// New starts Mesos and all nodes, and stops them at the end of the test. It does not wait for a leader.
func New(t storetest.TB, opts Options) *Cluster {
	t.Helper()
	c := &Cluster{
		t: t, opts: opts, Journal: NewJournal(), Loopback: raftstore.TCP{},
	}
	master, network := opts.Master, storetest.Options{Nodes: opts.Nodes, TCP: true}
	if master == "" {
		c.startMesos()
		master, network.Loopback = c.Mesos.Addr(), c.Loopback
	}
	c.HTTP = &http.Client{Transport: &http.Transport{DialContext: netutil.DialFunc(c.Loopback, net.Dialer{}), MaxIdleConnsPerHost: 64}}
	t.Cleanup(c.HTTP.CloseIdleConnections)
	if opts.BeforeNodesStart != nil {
		opts.BeforeNodesStart(c)
	}
	// Each node reaches Mesos through a proxy of its own, so that its connection can fail alone.
	byID := make(map[string]*Node)
	for _, id := range []string{"n1", "n2", "n3"} {
		p, err := mesosproxy.New(master, c.Loopback)
		c.Must(err)
		t.Cleanup(p.Close)
		byID[id] = &Node{c: c, mesos: p}
	}
	c.Cluster = storetest.Start(t, func(ctx context.Context, cfg raftstore.Config) (storetest.Process[*node.Node], error) {
		return byID[cfg.NodeID].open(ctx, cfg)
	}, network)
	for _, n := range c.Cluster.Nodes {
		byID[n.ID].Node = n
		c.nodes = append(c.nodes, byID[n.ID])
	}
	t.Cleanup(c.explainFailure)
	t.Cleanup(c.DisarmAll)
	return c
}

// startMesos starts the in-memory network and the embedded Mesos, or adopts those of Options.ShareMesosWith. By
// default, Mesos has two agents with 16 CPUs each.
func (c *Cluster) startMesos() {
	if first := c.opts.ShareMesosWith; first != nil {
		c.Mesos, c.Journal = first.Mesos, first.Journal
		c.Loopback = first.Loopback
		return
	}
	if !simnet.InVirtualTime() {
		c.t.Fatal("testcluster: call New within InVirtualTime")
	}
	c.Loopback = simnet.Loopback(c.t)
	o := c.opts.Mesos
	if o.Agents == 0 && len(o.AgentOptions) == 0 {
		o.Agents = 2
	}
	o.Resources = cmp.Or(o.Resources, "cpus:16;mem:65536;disk:8192;ports:[31000-31999]")
	o.Network, o.Program = c.Loopback, c.Journal.Execute
	var err error
	c.Mesos, err = localmesos.Start(c.t.Context(), o)
	c.Must(err)
	c.t.Cleanup(func() {
		c.Mesos.SetFaults(localmesos.Faults{})
		c.Mesos.Release()
		c.Must(c.Mesos.Close())
	})
}

// Node returns the node at index i, counting from 0.
func (c *Cluster) Node(i int) *Node { return c.nodes[i] }

// Nodes returns all nodes, including those that are down.
func (c *Cluster) Nodes() []*Node { return c.nodes }

// Running returns the running nodes.
func (c *Cluster) Running() []*Node { return c.Others(nil) }

// Others returns the running nodes except for the given one, which may be nil.
func (c *Cluster) Others(except *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *Node) bool { return n == except || !n.Up() })
}

// Leader waits for a leader, which need not be subscribed to Mesos.
func (c *Cluster) Leader() *Node {
	c.t.Helper()
	leader := c.Cluster.Leader()
	return c.nodes[slices.Index(c.Cluster.Nodes, leader)]
}

// Heal repairs all network faults, including those on the connections to Mesos.
func (c *Cluster) Heal() {
	c.Network.Heal()
	for _, n := range c.nodes {
		n.HealMesos()
	}
}

// Must fails the test if err is not nil.
func (c *Cluster) Must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
