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
func (f *applier) exclusive() { f.inUse <- struct{}{} }
func (f *applier) release()   { <-f.inUse }

// captureAt waits until the machine, which must be Deterministic, reaches an index. It returns the state there, or
// nil if the machine has passed it.
func (f *applier) captureAt(ctx context.Context, index uint64) (Snapshot, error) {
	c := &capture{index: index, done: make(chan struct{})}
	select {
	case f.inUse <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	f.capturing.Lock()
	f.captures = append(f.captures, c)
	f.capturing.Unlock()
	f.serveCaptures()
	f.release()

	select {
	case <-c.done:
	case <-ctx.Done():
		f.capturing.Lock()
		defer f.capturing.Unlock()
		if i := slices.Index(f.captures, c); i >= 0 {
			f.captures = slices.Delete(f.captures, i, i+1)
			return nil, ctx.Err()
		}
	}
	return c.state, c.err
}

// serveCaptures completes the captures that are due. The caller has exclusive use of the machine.
func (f *applier) serveCaptures() {
	f.capturing.Lock()
	defer f.capturing.Unlock()
	f.captures = slices.DeleteFunc(f.captures, func(c *capture) bool {
		applied := f.applied.get()
		if applied < c.index {
			return false
		}
		if c.err = f.whyHalted(); c.err == nil && applied == c.index {
			c.state, c.err = f.machine.(Deterministic).DeterministicSnapshot()
		}
		close(c.done)
		return true
	})
}
