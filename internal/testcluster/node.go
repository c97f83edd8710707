package testcluster

import (
	"context"
	"log/slog"
	"maps"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/apphost"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/mesosproxy"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Node is one member of a Cluster, with its connection to Mesos. Inside returns the dispatcher node that it runs.
type Node struct {
	*storetest.Node[*node.Node]
	// Configure changes the configuration of this node from its next start on. Optional.
	Configure func(*node.Config)

	c     *Cluster
	mesos *mesosproxy.Proxy // the node's only way to Mesos
}

// open is the node's storetest.Opener. It starts the dispatcher node. A crash first breaks the node's connections to
// Mesos, as the death of a process would.
func (n *Node) open(ctx context.Context, cfg raftstore.Config) (storetest.Process[*node.Node], error) {
	config := n.config(cfg)
	if n.Configure != nil {
		n.Configure(&config)
	}
	started, err := node.Start(ctx, config)
	if err != nil {
		return storetest.Process[*node.Node]{}, err
	}
	return storetest.Process[*node.Node]{
		Inside: started, Store: started.Store(), Close: started.Close,
		Crash: func() {
			n.mesos.Drop()
			started.Crash()
		},
	}, nil
}

// config returns the configuration of the dispatcher node around the Raft configuration cfg. It has the hooks for
// failpoints, limits on drivers that no test reaches, and a local master for the drivers.
func (n *Node) config(cfg raftstore.Config) node.Config {
	conf := map[string]string{
		"spark.mesos.dispatcher.driverMaster": "local[1]",
		"spark.mesos.maxDrivers":              "100000",
		"spark.mesos.retainedDrivers":         "100000",
	}
	maps.Copy(conf, n.c.opts.Conf)
	cfg.Logger = slog.New(slog.NewMultiHandler(cfg.Logger.Handler(), n.c.Logger().Handler()))
	var user string
	if n.c.opts.User != nil {
		user = n.c.opts.User()
	}
	return node.Config{
		RESTAddr: "127.0.0.1:0", WebUIAddr: "127.0.0.1:0", Master: n.mesos.Addr(), Name: "testcluster",
		Spark: sparkconf.New(conf), Env: func(string) (string, bool) { return "", false }, Version: "test", User: user,
		Failpoint: func(ctx context.Context, name string) error { return n.c.failpoints.reach(ctx, n, name) },
		Tune:      n.c.opts.Tune, Backends: n.c.opts.Backends, TuneHost: n.tuneHost, Network: n.c.Loopback,
	}.WithRaft(cfg)
}

// tuneHost connects the failpoints of hosted applications, whose names get the prefix "app-", and then applies
// Options.TuneHost.
func (n *Node) tuneHost(h *apphost.Config) {
	h.Tune = func(b *backend.Config) {
		b.Failpoint = func(ctx context.Context, name string) error { return n.c.failpoints.reach(ctx, n, "app-"+name) }
	}
	if n.c.opts.TuneHost != nil {
		n.c.opts.TuneHost(h)
	}
}

// State returns the current replicated state of the node, or its last one if
// the node is down.
func (n *Node) State() *fsm.State { return n.Inside().State() }

// Leads reports whether the node is the leader and subscribed to Mesos.
func (n *Node) Leads() bool {
	return n.Up() && n.Inside().LeaderStatus().Subscribed && n.Store().Status().Ready
}

// Isolate silently drops all packets between this node and the others.
func (n *Node) Isolate() { n.c.Network.Isolate(n.Addr) }

// CutMesos breaks the connections between this node and Mesos, and refuses new
// ones until HealMesos.
func (n *Node) CutMesos() { n.mesos.Set(mesosproxy.Refuse) }

// SilenceMesos delays all data between this node and Mesos, while connections
// stay open. HealMesos delivers the delayed data.
func (n *Node) SilenceMesos() { n.mesos.Set(mesosproxy.Silent) }

// DelayedConns returns how many connections have data delayed by SilenceMesos.
func (n *Node) DelayedConns() int { return n.mesos.DelayedConns() }

// HealMesos ends CutMesos and SilenceMesos.
func (n *Node) HealMesos() { n.mesos.Set(mesosproxy.Open) }
