// Package backendtest runs a cluster of backends for one application inside a test.
//
//	m := mesostest.Start(t, mesostest.Options{Simulated: true})
//	c := backendtest.Start(t, m, func(cfg backend.Config) (*backend.Coarse, error) {
//		cfg.Context = backend.Context{AppName: "pi", SparkHome: "/opt/spark", DriverURL: url}
//		return backend.New(cfg)
//	}, storetest.Options{})
//	c.Leader().Crash()
//	err := c.Leader().Inside().RequestTotalExecutors(c.Ctx(), backend.Totals{Executors: 2})
//
// The result is a storetest.Cluster, so the test can inject node, disk and network faults. Mesos is on
// that network, too:
//
//	c.Network.Cut(n.Addr, m.Addr()) // n reaches the other nodes, but not the Mesos master
//	c.Network.Isolate(n.Addr)       // n reaches neither
//
// A leader that is cut off only from Mesos hands over to a node that is not.
//
// If Mesos has the option VirtualTime, the cluster runs in virtual time too, with the default timers.
package backendtest

import (
	"cmp"
	"context"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/replica"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/mesosproxy"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Start starts a cluster on m, with three nodes by default, and stops it when the test ends. It
// returns when the application is registered with Mesos. The nodes use loopback TCP, or the network of m.
//
// create is called each time a node starts, with State, Log, LogTime, Master, Dialer and Logger already set.
// It fills in the rest, at least Context, and returns the result of backend.New or backend.NewFine.
// The cluster starts and closes that backend.
func Start[B interface {
	Start(context.Context) error
	Close()
}](t storetest.TB, m *mesostest.Mesos, create func(backend.Config) (B, error), opts storetest.Options) *storetest.Cluster[B] {
	t.Helper()
	if m == nil || create == nil {
		t.Fatal("backendtest: Start needs a Mesos from mesostest.Start, and a function that creates a backend")
	}
	return start(t, m, opts, func(ctx context.Context, cfg raftstore.Config, master string) (storetest.Process[B], error) {
		state, clock := fsm.New(), replica.NewClock(cfg.Clock)
		cfg.Version = cmp.Or(cfg.Version, fsm.CommandVersion)
		store, err := raftstore.Open(ctx, cfg, replica.Machine{State: state, Clock: clock})
		if err != nil {
			return storetest.Process[B]{}, err
		}
		app, err := create(backend.Config{
			State: state, Log: store, LogTime: clock.Now, Master: master, Dialer: m.Network(), Logger: cfg.Logger,
		})
		if err != nil {
			store.Crash()
			return storetest.Process[B]{}, err
		}
		return storetest.Process[B]{
			Inside: app, Store: store,
			Close: func(ctx context.Context) error { app.Close(); return store.Close(ctx) },
			Crash: func() { store.Crash(); app.Close() },
		}, nil
	})
}

// Replicate is like Start for a framework from backend.Replicate, whose state it checks as storetest.Replicate does. It
// sets cfg.Master and cfg.Dialer. Set the fields of the raftstore.Config in opts.Tune.
func Replicate[S, C, R any](
	t storetest.TB, m *mesostest.Mesos, cfg backend.Config, p backend.Program[S, C, R], opts storetest.Options,
) *storetest.Cluster[*backend.Framework[S, C, R]] {
	t.Helper()
	if m == nil {
		t.Fatal("backendtest: Replicate needs a Mesos from mesostest.Start")
	}
	return start(t, m, opts, func(
		ctx context.Context, node raftstore.Config, master string,
	) (out storetest.Process[*backend.Framework[S, C, R]], err error) {
		nodeCfg := cfg
		nodeCfg.Master, nodeCfg.Dialer = master, m.Network()
		if out.Inside, err = backend.Replicate(ctx, node, nodeCfg, p); err == nil {
			out.Store, out.Close, out.Crash = out.Inside.Store, out.Inside.Close, out.Inside.Crash
		}
		return out, err
	})
}

// start starts a cluster whose nodes are opened by open, calls Start on each node's backend, and waits until all of
// those calls have returned. open gets the address at which its node reaches Mesos: a proxy that puts the master on the
// cluster's network.
func start[B interface{ Start(context.Context) error }](t storetest.TB, m *mesostest.Mesos, opts storetest.Options,
	open func(ctx context.Context, cfg raftstore.Config, master string) (storetest.Process[B], error)) *storetest.Cluster[B] {
	t.Helper()
	opts.TCP, opts.Loopback = true, m.Network()
	var startResults sync.Map // the result of each backend's Start, by node id
	openAndStart := func(ctx context.Context, cfg raftstore.Config, master string) (storetest.Process[B], error) {
		p, err := open(ctx, cfg, master)
		if err != nil {
			return p, err
		}
		// A backend's Start waits for a leader, which may need nodes that are opened after this one, so it runs in the
		// background. Closing or crashing the node cancels it first.
		startCtx, cancel := context.WithCancel(context.Background())
		var work sync.WaitGroup
		work.Go(func() { startResults.Store(cfg.NodeID, p.Inside.Start(startCtx)) })
		return storetest.Process[B]{
			Inside: p.Inside, Store: p.Store,
			Close: func(ctx context.Context) error { cancel(); work.Wait(); return p.Close(ctx) },
			Crash: func() { cancel(); work.Wait(); p.Crash() },
		}, nil
	}
	c := storetest.Start(t, mesosproxy.Opener(m.Addr(), openAndStart), opts)
	for _, n := range c.Nodes {
		c.Until("the application to register with Mesos", func() bool {
			err, returned := startResults.Load(n.ID)
			if err != nil {
				t.Fatal("start the backend of "+n.ID+": ", err)
			}
			return returned
		})
	}
	return c
}
