package raftstore

import (
	"context"
	"slices"
)

// capture is a request for the state exactly at a log index.
type capture struct {
	index uint64
	take  func() (Snapshot, error)
	done  chan struct{} // closed when the rest is set

	state Snapshot // nil if the node has passed the index
	err   error
}

// exclusive waits until nobody else uses the machine. The caller must then call release.
func (a *applier) exclusive() { a.inUse <- struct{}{} }
func (a *applier) release()   { <-a.inUse }

// acquire is like exclusive, but gives up when ctx ends.
func (a *applier) acquire(ctx context.Context) error {
	select {
	case a.inUse <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// captureAt waits until the machine reaches an index, and calls take there. It returns nil if the machine has passed it.
func (a *applier) captureAt(ctx context.Context, index uint64, take func() (Snapshot, error)) (Snapshot, error) {
	c := &capture{index: index, take: take, done: make(chan struct{})}
	if err := a.acquire(ctx); err != nil {
		return nil, err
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
			c.state, c.err = c.take()
		}
		close(c.done)
		return true
	})
}
