package storetest

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Node is a cluster member: its data directory, its network address, and the process it runs.
type Node[T any] struct {
	ID   string
	Addr string // on the network
	Dir  string // data directory
	Disk *Disk

	c         *Cluster[T]
	inspector *inspector

	// lifecycleMu serializes starts, stops and crashes. It is held while they wait, so it is separate from mu, which
	// guards up and proc. Writing proc takes both locks, so either is enough to read it.
	lifecycleMu syncutil.Mutex
	mu          sync.Mutex
	up          bool
	proc        Process[T] // the most recent process if the node is down
}

// Up reports whether the node is running.
func (n *Node[T]) Up() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.up
}

// Inside returns the node's state machine or program. If the node is down, it
// returns the last one.
func (n *Node[T]) Inside() T { return n.process().Inside }

// Store returns the node's store. If the node is down, calls to it return
// raftstore.ErrClosed.
func (n *Node[T]) Store() *raftstore.Store { return n.process().Store }

// process returns the running process, or the most recent one if the node is down.
func (n *Node[T]) process() Process[T] {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc
}

// Config returns the configuration that the node starts with.
func (n *Node[T]) Config() raftstore.Config { return n.c.config(n) }

// Start starts the node on its existing data. It does nothing if the node is up.
func (n *Node[T]) Start() {
	n.c.t.Helper()
	n.lifecycleMu.Lock()
	defer n.lifecycleMu.Unlock()
	if n.Up() {
		return
	}
	p, err := n.c.open(n.c.Ctx(), n.c.config(n))
	// A process that has crashed with a hung disk releases its files only when its write returns.
	for deadline := time.Now().Add(5 * time.Second); errors.Is(err, raftstore.ErrLocked) && time.Now().Before(deadline); {
		time.Sleep(pollInterval)
		p, err = n.c.open(n.c.Ctx(), n.c.config(n))
	}
	if err != nil {
		n.c.t.Fatal("start "+n.ID+": ", err)
	}
	if p.Close == nil {
		p.Close = p.Store.Close
	}
	if p.Crash == nil {
		p.Crash = p.Store.Crash
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.up, n.proc = true, p
}

// Crash ends the node as SIGKILL would. It does nothing if the node is down.
func (n *Node[T]) Crash() {
	n.lifecycleMu.Lock()
	defer n.lifecycleMu.Unlock()
	if n.markDown() {
		n.proc.Crash()
	}
}

// Stop shuts the node down gracefully. It does nothing if the node is down.
func (n *Node[T]) Stop() {
	n.c.t.Helper()
	n.lifecycleMu.Lock()
	defer n.lifecycleMu.Unlock()
	if n.markDown() {
		if err := n.proc.Close(n.c.Ctx()); err != nil && !errors.Is(err, raftstore.ErrNotSaved) { // the test may have broken the disk
			n.c.t.Fatal("stop "+n.ID+": ", err)
		}
	}
}

// markDown marks the node as down, and reports whether it was up.
func (n *Node[T]) markDown() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	wasUp := n.up
	n.up = false
	return wasUp
}

// Lead hands leadership to the node and waits until it leads.
func (n *Node[T]) Lead() {
	n.c.t.Helper()
	n.c.Try(n.ID+" to lead", func(ctx context.Context) error {
		if n.Store().Status().Ready {
			return n.Store().VerifyLeader(ctx)
		}
		if err := n.Store().Transfer(ctx, n.ID); err != nil {
			return err
		}
		return errNotYet
	})
}

// Propose proposes a command until it is acknowledged, and returns the machine's
// result. It retries after every error, so a command whose outcome was unknown
// may be applied more than once.
func (n *Node[T]) Propose(cmd []byte) (response []byte) {
	n.c.t.Helper()
	n.c.Try("an acknowledgement by "+n.ID, func(ctx context.Context) (err error) {
		response, err = n.Store().Propose(ctx, cmd)
		return err
	})
	return response
}
