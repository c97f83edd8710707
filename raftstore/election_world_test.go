package raftstore_test

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// conditions are the disks and links of a cluster.
type conditions struct {
	nodes     int
	profile   raftstore.Profile
	sync      time.Duration
	roundTrip time.Duration
	pause     time.Duration // each message and write is delayed by up to this much more, as on a busy machine
}

// world is a cluster in virtual time whose syncs and messages take time.
type world struct {
	*clustertest.Cluster
	t      *testing.T
	meters clustertest.Meters
	sync   atomic.Int64
	pause  time.Duration

	mu   sync.Mutex
	dice *rand.Rand
}

func newWorld(t *testing.T, under conditions, seed uint64, tune ...func(*raftstore.Config)) *world {
	w := &world{t: t, meters: clustertest.Meters{}, pause: under.pause, dice: rand.New(rand.NewPCG(seed, 0))}
	w.sync.Store(int64(under.sync))
	w.Cluster = clustertest.VirtualCluster(t, storetest.Options{Nodes: under.nodes, Tune: func(cfg *raftstore.Config) {
		w.meters.Attach(cfg)
		cfg.Profile = under.profile
		cfg.Transport = distant{cfg.Transport, func() time.Duration { return w.vary(under.roundTrip / 2) }}
		disk := cfg.Hooks.Disk
		cfg.Hooks.Disk = func(op raftstore.DiskOp, write func() error) error {
			time.Sleep(w.vary(time.Duration(w.sync.Load())))
			if op.Kind == "stable" { // bbolt syncs twice
				time.Sleep(w.vary(time.Duration(w.sync.Load())))
			}
			return disk(op, write)
		}
		for _, f := range tune {
			f(cfg)
		}
	}})
	return w
}

// vary adds up to a tenth to a delay, and a pause.
func (w *world) vary(d time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return d + time.Duration(w.dice.Int64N(int64(d/10+w.pause+10*time.Microsecond)))
}

// settle returns the leader once all nodes vote, have its log, and have been polled.
func (w *world) settle() *clustertest.Node {
	w.Leader()
	w.Until("all nodes to vote", func() bool {
		time.Sleep(50 * time.Millisecond)
		return !slices.ContainsFunc(w.Leader().Store().Status().Members, func(m raftstore.Member) bool { return !m.Voter || !m.Healthy })
	})
	time.Sleep(w.vary(2 * time.Second))
	return w.Leader()
}

// term returns the highest term among some nodes.
func term(nodes []*clustertest.Node) (highest uint64) {
	for _, n := range nodes {
		highest = max(highest, n.Store().Status().Term)
	}
	return highest
}

// costs causes a fault, waits until the survivors commit a command, and checks how many terms that has taken.
func (w *world) costs(most uint64, what string, survivors []*clustertest.Node, fault func()) {
	w.t.Helper()
	before, began := term(survivors), time.Now()
	fault()
	w.Until("a leader after "+what, func() bool {
		return slices.ContainsFunc(survivors, func(n *clustertest.Node) bool { return n.Up() && n.Store().Status().Ready })
	})
	survivors[0].Propose([]byte(what))
	took := time.Since(began)
	time.Sleep(time.Second) // a late candidate would count too
	terms := term(survivors) - before
	w.t.Logf("%s: %d terms, %v", what, terms, took.Round(time.Millisecond))
	if terms > most {
		w.t.Errorf("%s cost %d terms, want at most %d", what, terms, most)
	}
}

// keepBusy sends commands to a node until it fails, so that the followers' logs differ when it does.
func (w *world) keepBusy(n *clustertest.Node) {
	store := n.Store()
	for range 4 {
		go func() {
			for time.Sleep(w.vary(time.Millisecond)); ; time.Sleep(w.vary(20 * time.Millisecond)) {
				if _, err := store.Propose(w.t.Context(), []byte("load")); err != nil || !store.IsLeader() {
					return
				}
			}
		}()
	}
	time.Sleep(w.vary(300 * time.Millisecond))
}

// distant is a Transport that delays everything on the connections that it dials, in both directions.
type distant struct {
	raftstore.Transport
	delay func() time.Duration // one way
}

func (d distant) Dial(ctx context.Context, addr string) (net.Conn, error) {
	select {
	case <-time.After(d.delay() + d.delay()):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	far, err := d.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	near, relay := net.Pipe()
	go d.carry(relay, far)
	go d.carry(far, relay)
	return near, nil
}

// carry copies data with a delay, and then closes the destination.
func (d distant) carry(from, to net.Conn) {
	type packet struct {
		data    []byte
		arrives time.Time
	}
	underway := make(chan packet, 256)
	go func() {
		defer close(underway)
		for buffer := make([]byte, 4096); ; {
			n, err := from.Read(buffer)
			underway <- packet{slices.Clone(buffer[:n]), time.Now().Add(d.delay())}
			if err != nil {
				return
			}
		}
	}()
	defer to.Close()
	for p := range underway {
		time.Sleep(time.Until(p.arrives))
		if len(p.data) > 0 {
			_, _ = to.Write(p.data) // if it is closed, the other direction ends this one
		}
	}
}
