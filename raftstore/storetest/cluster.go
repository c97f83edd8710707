package storetest

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Options configures a cluster. The zero value is three nodes on an in-memory network.
type Options struct {
	Nodes int  // default 3
	TCP   bool // use loopback TCP; each node keeps its port
	// Loopback simulates loopback TCP for a test in virtual time, as mesostest.Mesos.Network does. It takes precedence over
	// TCP. No machine is ever busy in virtual time, so the nodes then have the timers of raftstore.LAN.
	Loopback raftstore.Transport
	// Tune changes a node's configuration before each start; cfg.NodeID identifies
	// the node. The default timers are those of raftstore.WAN, which tolerate a busy
	// machine. Neither the first election nor a crash has to wait for them.
	Tune func(cfg *raftstore.Config)

	// RestartFromSnapshots exposes caches in the state of a raftstore.Replicated that a restart would break. After
	// each command, every second node (n2, n4 and so on, or the only one) replaces its state with one that it loads from
	// a snapshot, and runs Config.Setup. The node stays up, so Node.Inside and watchers remain valid. If apply or Setup
	// panics there, the test fails instead of crashing.
	RestartFromSnapshots bool

	// ErrorsWithChanges lists the errors that apply may return after it has changed the state, as when it counts a failed
	// login. They are matched with errors.Is. Any other error after a change fails the test.
	ErrorsWithChanges []error
	// CheckErrors makes that check as thorough for a large state as for a small one, at about ten times the cost: it names the
	// field, and covers types with their own JSON methods.
	CheckErrors bool
	// CheckCaches fails the test if a field tagged `json:"-"` holds something else after a command than after a restart. That
	// finds a cache that Config.Setup doesn't rebuild, or that apply doesn't keep up to date, even if only queries use it.
	// The order of lists, empty entries and whatever queries have added don't count. The first node to execute a command
	// also calls Setup and apply on copies of its state, however large that is. The state that it serves is left alone.
	CheckCaches bool
	// IgnoreCaches has the names of the fields that CheckCaches skips, such as a cache that apply builds on demand.
	IgnoreCaches []string
}

// Process is what a node runs between start and stop.
type Process[T any] struct {
	// Inside is what tests want to access: a state machine or a whole program.
	Inside T
	Store  *raftstore.Store
	// Close shuts it down gracefully. Crash ends it as SIGKILL would: its
	// connections break, and nothing is handed over or flushed. They default to the
	// methods of Store.
	Close func(ctx context.Context) error
	Crash func()
}

// Opener starts a process. It must use everything in cfg as it is, since that is
// where the faults are injected.
type Opener[T any] func(ctx context.Context, cfg raftstore.Config) (Process[T], error)

// Cluster is a test cluster. It shuts down when the test ends.
type Cluster[T any] struct {
	// Nodes lists all nodes, even stopped ones: n1, n2 and so on. Only Add changes it.
	Nodes []*Node[T]
	// Network connects the nodes, each at its Node.Addr.
	Network *Network

	t       TB
	open    Opener[T]
	opts    Options
	dir     string           // holds the nodes' data directories
	peers   []raftstore.Peer // the initial voters; nodes from Add are not among them
	check   stateCheck       // shared by all nodes, as is history
	history history
}

// Replicate starts a cluster whose nodes run raftstore.Replicate. Node.Inside has Do, Read and Wait.
// Replicate doesn't wait for a leader; Do does.
func Replicate[S, C, R any](t TB, apply func(*S, C) (R, error), opts Options) *Cluster[*raftstore.Replicated[S, C, R]] {
	t.Helper()
	return Start(t, func(ctx context.Context, cfg raftstore.Config) (p Process[*raftstore.Replicated[S, C, R]], err error) {
		if p.Inside, err = raftstore.Replicate(ctx, cfg, apply); err == nil {
			p.Store = p.Inside.Store
		}
		return p, err
	}, opts)
}

// New starts a cluster of state machines. machine returns an empty one and is
// called at every start of a node. New doesn't wait for a leader.
func New[M raftstore.Machine](t TB, machine func() M, opts Options) *Cluster[M] {
	t.Helper()
	return Start(t, func(ctx context.Context, cfg raftstore.Config) (Process[M], error) {
		m := machine()
		s, err := raftstore.Open(ctx, cfg, m)
		return Process[M]{Inside: m, Store: s}, err
	}, opts)
}

// Start starts a cluster of nodes that run whatever open opens. It doesn't wait
// for a leader.
func Start[T any](t TB, open Opener[T], opts Options) *Cluster[T] {
	t.Helper()
	opts.Nodes = cmp.Or(opts.Nodes, 3)
	var base raftstore.Transport = &raftstore.MemNetwork{}
	if opts.TCP {
		base = raftstore.TCP{}
	}
	if opts.Loopback != nil {
		base = opts.Loopback
	}
	c := &Cluster[T]{t: t, open: open, opts: opts, dir: t.TempDir(), Network: NewNetwork(base)}
	for range opts.Nodes {
		n := c.newNode()
		c.peers = append(c.peers, raftstore.Peer{ID: n.ID, Addr: n.Addr})
	}
	t.Cleanup(c.shutdown)
	for _, n := range c.Nodes {
		n.Start()
	}
	return c
}

// Add starts another node. It belongs to no cluster until raftstore.Store.Join.
func (c *Cluster[T]) Add() *Node[T] {
	c.t.Helper()
	n := c.newNode()
	n.Start()
	return n
}

// Running returns the nodes that are up.
func (c *Cluster[T]) Running() []*Node[T] {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node[T]) bool { return !n.Up() })
}

// Others returns the nodes that are up, except for the given one.
func (c *Cluster[T]) Others(one *Node[T]) []*Node[T] {
	return slices.DeleteFunc(c.Running(), func(n *Node[T]) bool { return n == one })
}

// newNode appends a node to c.Nodes, without starting it.
func (c *Cluster[T]) newNode() *Node[T] {
	c.t.Helper()
	id := fmt.Sprintf("n%d", len(c.Nodes)+1)
	n := &Node[T]{ID: id, Addr: id, Dir: filepath.Join(c.dir, id), Disk: &Disk{}, c: c}
	n.inspector = c.newInspector(id, len(c.Nodes)+1)
	if c.opts.TCP || c.opts.Loopback != nil {
		n.Addr = netutil.ReserveAddrOn(c.t, c.opts.Loopback)
	}
	c.Nodes = append(c.Nodes, n)
	return n
}

// config returns the configuration for the next start of a node. Its Transport and Hooks are where the faults and the
// checks of this package come in.
func (c *Cluster[T]) config(n *Node[T]) raftstore.Config {
	cfg := raftstore.Config{
		NodeID: n.ID, DataDir: n.Dir, AdvertiseAddr: n.Addr, Profile: raftstore.WAN, Logger: logger,
		Transport: c.Network.Node(n.Addr),
		Hooks: raftstore.Hooks{
			Disk: n.Disk.write, AfterApply: c.check.hook(c.t, n.ID), Inspect: n.inspector.inspect,
			Memory: func() (limit, live int64) { return 0, 0 }, // the heap is shared with the other nodes and tests
		},
	}
	if slices.Contains(c.peers, raftstore.Peer{ID: n.ID, Addr: n.Addr}) {
		cfg.Peers = c.peers
	}
	if c.opts.Loopback != nil {
		cfg.Profile = raftstore.LAN
	}
	if c.opts.Tune != nil {
		c.opts.Tune(&cfg)
	}
	n.inspector.sparing.Store(cfg.Hooks.AfterApply == nil)
	return cfg
}

// logger is the nodes' logger. It discards all messages unless STORETEST_LOG is set.
var logger = func() *slog.Logger {
	if os.Getenv("STORETEST_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
}()

// shutdown runs when the test ends. It heals all faults, which could block a node, crashes the nodes, and checks their
// final states.
func (c *Cluster[T]) shutdown() {
	c.Network.Heal()
	var wg sync.WaitGroup
	for _, n := range c.Nodes {
		n.Disk.Heal()
		wg.Go(n.Crash)
	}
	wg.Wait()
	for _, n := range c.Nodes {
		n.inspector.checkFinalState()
	}
	c.check.report(c.t)
}
