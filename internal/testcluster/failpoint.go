package testcluster

import (
	"context"
	"sync"
)

// Action is what happens to the node that reaches an armed failpoint.
type Action int

// The actions.
const (
	ActionCrash Action = iota // the node crashes and does nothing more
	ActionPause               // it waits there until Trap.Release
)

// Failpoint is an armed failpoint. It triggers once.
type Failpoint struct {
	name    string
	action  Action
	caught  chan struct{} // closed when a node arrives
	done    chan struct{} // closed when the crash is complete
	release chan struct{}
	once    sync.Once
	node    *Node
}

// triggered reports whether a node has reached the failpoint and, with
// ActionCrash, is down.
func (t *Failpoint) triggered() bool {
	over := t.caught
	if t.action == ActionCrash {
		over = t.done
	}
	select {
	case <-over:
		return true
	default:
		return false
	}
}

// Release releases a held node.
func (t *Failpoint) Release() { t.once.Do(func() { close(t.release) }) }

// Arm arms a failpoint of package dispatcher for the first node that reaches
// it.
func (c *Cluster) Arm(name string, a Action) *Failpoint {
	t := &Failpoint{
		name: name, action: a,
		caught: make(chan struct{}), done: make(chan struct{}), release: make(chan struct{}),
	}
	c.traps.mu.Lock()
	defer c.traps.mu.Unlock()
	c.traps.armed, c.traps.all = append(c.traps.armed, t), append(c.traps.all, t)
	return t
}

// WaitTriggered waits until a trap has caught a node, and returns it. With ActionCrash, the node is down by then.
func (c *Cluster) WaitTriggered(trap *Failpoint) *Node {
	c.t.Helper()
	c.Until("a node to reach "+trap.name, trap.triggered)
	return trap.node
}

// DisarmAll disarms all traps that have not triggered, releases held nodes, and
// waits for crashes to complete.
func (c *Cluster) DisarmAll() { c.traps.releaseAll() }

// traps are the armed failpoints of a cluster.
type traps struct {
	mu    sync.Mutex
	armed []*Failpoint
	all   []*Failpoint
}

// pass is called by nodes at each failpoint.
func (ts *traps) pass(ctx context.Context, n *Node, name string) error {
	t := ts.take(n, name)
	if t == nil {
		return nil
	}
	n.c.Logger().Info("test: caught at a failpoint", "node", n.ID, "failpoint", name)
	close(t.caught)
	if t.action == ActionCrash {
		go func() {
			n.Crash()
			close(t.done)
		}()
		<-ctx.Done() // a dead process does not continue
		return ctx.Err()
	}
	select {
	case <-t.release:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// take returns and disarms the trap for n at name, or returns nil.
func (ts *traps) take(n *Node, name string) *Failpoint {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for i, t := range ts.armed {
		if t.name == name {
			ts.armed = append(ts.armed[:i:i], ts.armed[i+1:]...)
			t.node = n
			return t
		}
	}
	return nil
}

// releaseAll disarms all traps, releases held nodes, and waits for crashes to
// complete.
func (ts *traps) releaseAll() {
	ts.mu.Lock()
	ts.armed = nil
	var crashes []*Failpoint
	for _, t := range ts.all {
		t.Release()
		if t.node != nil && t.action == ActionCrash {
			crashes = append(crashes, t)
		}
	}
	ts.mu.Unlock()
	for _, t := range crashes {
		<-t.done
	}
}
