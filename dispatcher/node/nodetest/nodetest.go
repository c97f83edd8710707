// Package nodetest runs a cluster of dispatcher nodes inside a test.
//
//	m := mesostest.Start(t, mesostest.Options{})
//	c := nodetest.Start(t, m, node.Config{}, storetest.Options{})
//	cl, err := client.New(client.Config{Servers: nodetest.URLs(c)})
//	c.Leader().Crash()
//
// The result is a storetest.Cluster, so the test can inject node, disk and network faults. Mesos is on
// that network, too:
//
//	c.Network.Cut(n.Addr, m.Addr()) // n reaches the other nodes, but not the Mesos master
//	c.Network.Isolate(n.Addr)       // n reaches neither
//
// Clients are not on it, so they reach every node that is up.
//
// In virtual time, a failover with the default timers takes a fraction of a second:
//
//	synctest.Test(t, func(t *testing.T) {
//		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
//		c := nodetest.Start(t, m, node.Config{}, storetest.Options{})
//		cl, err := client.New(client.Config{Servers: nodetest.URLs(c), Dialer: m.Network()})
//	})
package nodetest

import (
	"cmp"
	"context"
	"maps"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/mesosproxy"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Start starts a cluster on m, with three nodes by default, and stops it when the test ends. It
// returns when all of them accept drivers.
//
// All nodes get the Properties, TLS, Auth and Raft.Logger of cfg, which may be empty. The cluster
// chooses the rest; opts.Tune changes the configuration of a node's log. The nodes use
// loopback TCP or the network of m, and each keeps its URL when it starts again.
func Start(t storetest.TB, m *mesostest.Mesos, cfg node.Config, opts storetest.Options) *storetest.Cluster[*node.Node] {
	t.Helper()
	if m == nil {
		t.Fatal("nodetest: the nodes need a Mesos from mesostest.Start")
	}
	opts.TCP, opts.Loopback = true, m.Network()
	properties := map[string]string{}
	if _, chosen := cfg.Properties[sparkconf.TaskUser.Name]; !chosen { // m runs no processes, so no job can read a node's files
		properties[sparkconf.RunJobsAsNodeUser.Name] = "true"
	}
	maps.Copy(properties, cfg.Properties)
	var addrs sync.Map // the address of the REST API by node id, which a restarted node reuses
	// open starts a node, at first and after each restart. master is the address at which that node reaches m.
	open := func(ctx context.Context, raft raftstore.Config, master string) (storetest.Process[*node.Node], error) {
		raft.Logger = cmp.Or(cfg.Raft.Logger, raft.Logger)
		addr, known := addrs.Load(raft.NodeID)
		if !known {
			addr = netutil.ReserveAddrOn(t, m.Network())
			addrs.Store(raft.NodeID, addr)
		}
		n, err := node.Start(ctx, node.Config{
			Raft: raft, Join: len(raft.Peers) == 0, Master: master, Properties: properties, TLS: cfg.TLS, Auth: cfg.Auth,
			RESTAddr: addr.(string), WebAddr: "127.0.0.1:0", PublicHost: "127.0.0.1", Network: m.Network(),
		})
		if err != nil {
			return storetest.Process[*node.Node]{}, err
		}
		return storetest.Process[*node.Node]{Inside: n, Store: n.Store(), Close: n.Close, Crash: n.Crash}, nil
	}
	c := storetest.Start(t, mesosproxy.Opener(m.Addr(), open), opts)
	for _, n := range c.Nodes {
		c.Try(n.ID+" to be ready", n.Inside().WaitReady)
	}
	return c
}

// URLs returns the URLs of all nodes, including those that are down, for client.Config.Servers.
func URLs(c *storetest.Cluster[*node.Node]) []string {
	var urls []string
	for _, n := range c.Nodes {
		urls = append(urls, n.Inside().URL())
	}
	return urls
}
