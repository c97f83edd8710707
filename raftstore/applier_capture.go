package raftstore

import (
	"context"
	"slices"
)

// capture is a request for the state exactly at a log index.
type capture struct {
	index uint64
	done  chan struct{} // closed when the rest is set

	state Snapshot // nil if the node has passed the index
	err   error
}

// exclusive waits until nobody else uses the machine. The caller must then call release.
func (a *applier) exclusive() { a.inUse <- struct{}{} }
func (a *applier) release()   { <-a.inUse }

// captureAt waits until the machine, which must be Deterministic, reaches an index. It returns the state there, or
// nil if the machine has passed it.
func (a *applier) captureAt(ctx context.Context, index uint64) (Snapshot, error) {
	c := &capture{index: index, done: make(chan struct{})}
	select {
	case a.inUse <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	a.capturing.Lock()
	a.captures = append(a.captures, c)
	a.capturing.Unlock()
	a.serveCaptures()
	a.release()

	select {
	case <-c.done:
	case <-ctx.Done():
		a.capturing.Lock()
		defer a.capturing.Unlock()
		if i := slices.Index(a.captures, c); i >= 0 {
			a.captures = slices.Delete(a.captures, i, i+1)
			return nil, ctx.Err()
		}
	}
	return c.state, c.err
}

// serveCaptures completes the captures that are due. The caller has exclusive use of the machine.
func (a *applier) serveCaptures() {
	a.capturing.Lock()
	defer a.capturing.Unlock()
	a.captures = slices.DeleteFunc(a.captures, func(c *capture) bool {
		applied := a.applied.get()
		if applied < c.index {
			return false
		}
		if c.err = a.whyHalted(); c.err == nil && applied == c.index {
			c.state, c.err = a.machine.(Deterministic).DeterministicSnapshot()
		}
		close(c.done)
		return true
	})
}
