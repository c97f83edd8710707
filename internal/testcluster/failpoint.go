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
	ActionPause               // the node waits there until Failpoint.Release
)

// Failpoint is a failpoint that a test has armed. It triggers once, on the first node to reach it.
type Failpoint struct {
	name    string
	action  Action
	reached chan struct{} // closed when a node arrives
	crashed chan struct{} // with ActionCrash, closed when that node is down
	release chan struct{} // closed by Release
	once    sync.Once     // guards the closing of release
	node    *Node         // the node that has arrived; set before reached is closed
}

// triggered reports whether a node has reached the failpoint and, with
// ActionCrash, is down.
func (fp *Failpoint) triggered() bool {
	signal := fp.reached
	if fp.action == ActionCrash {
		signal = fp.crashed
	}
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

// Release lets a paused node continue. It may be called more than once, and before a node has arrived.
func (fp *Failpoint) Release() { fp.once.Do(func() { close(fp.release) }) }

// Arm arms a failpoint of package dispatcher for the first node that reaches it. For one of package backend, prefix the
// name with "app-".
func (c *Cluster) Arm(name string, a Action) *Failpoint {
	fp := &Failpoint{
		name: name, action: a,
		reached: make(chan struct{}), crashed: make(chan struct{}), release: make(chan struct{}),
	}
	c.failpoints.mu.Lock()
	defer c.failpoints.mu.Unlock()
	c.failpoints.armed = append(c.failpoints.armed, fp)
	c.failpoints.all = append(c.failpoints.all, fp)
	return fp
}

// WaitTriggered waits until a node has reached the failpoint, and returns that node. With ActionCrash, the node is down
// by then.
func (c *Cluster) WaitTriggered(fp *Failpoint) *Node {
	c.t.Helper()
	c.Until("a node to reach "+fp.name, fp.triggered)
	return fp.node
}

// DisarmAll disarms all failpoints that have not triggered, releases paused nodes, and waits for crashes to complete.
func (c *Cluster) DisarmAll() { c.failpoints.releaseAll() }

// failpoints is the registry of a cluster's failpoints.
type failpoints struct {
	mu    sync.Mutex
	armed []*Failpoint // those that have yet to trigger, in the order of arming
	all   []*Failpoint // including those that have triggered
}

// reach is called by n, on the goroutine that gets to the named failpoint. If that is armed, it carries out the action.
// An error makes the node abandon what it was doing.
func (fs *failpoints) reach(ctx context.Context, n *Node, name string) error {
	fp := fs.take(n, name)
	if fp == nil {
		return nil
	}
	n.c.Logger().Info("test: caught at a failpoint", "node", n.ID, "failpoint", name)
	close(fp.reached)
	if fp.action == ActionCrash {
		// Crash may wait for the calling goroutine, so it runs on another one.
		go func() {
			n.Crash()
			close(fp.crashed)
		}()
		<-ctx.Done() // a dead process does not continue
		return ctx.Err()
	}
	select {
	case <-fp.release:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// take disarms the first armed failpoint with this name, assigns it to n, and returns it. It returns nil if there is
// none.
func (fs *failpoints) take(n *Node, name string) *Failpoint {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for i, fp := range fs.armed {
		if fp.name == name {
			fs.armed = append(fs.armed[:i:i], fs.armed[i+1:]...)
			fp.node = n
			return fp
		}
	}
	return nil
}

// releaseAll implements Cluster.DisarmAll.
func (fs *failpoints) releaseAll() {
	fs.mu.Lock()
	fs.armed = nil
	var crashes []*Failpoint
	for _, fp := range fs.all {
		fp.Release()
		if fp.node != nil && fp.action == ActionCrash {
			crashes = append(crashes, fp)
		}
	}
	fs.mu.Unlock()
	for _, fp := range crashes {
		<-fp.crashed
	}
}
