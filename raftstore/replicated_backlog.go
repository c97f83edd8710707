package raftstore

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A follower gets the results of its commands before it has applied them. Thousands of callers would then take the
// processor from the one goroutine that applies the log, and the node would fall ever further behind. So commands keep
// their room in the window until this node has applied them.

// backlogPatience ends the wait for a node that applies nothing for this long. It must still be able to forward commands.
const backlogPatience = 500 * time.Millisecond

// backlog has the room of the commands that have ended, but that this node has yet to apply.
type backlog struct {
	mu       sync.Mutex
	room     int64
	draining bool // drainBacklog is running
}

// take returns all room. If there is none, the caller must stop draining.
func (b *backlog) take() (room int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	room, b.room = b.room, 0
	b.draining = room > 0
	return room
}

// leaveWindow frees the room of commands that have ended, now or when this node has applied them.
func (r *replicated) leaveWindow(room int64) {
	if r.applier.applied.get() >= r.latest.get() {
		r.window.Release(room)
		return
	}
	b := &r.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	b.room += room
	if !b.draining {
		b.draining = true
		go r.drainBacklog() // not in the node's Background, because callers may still arrive after Close
	}
}

func (r *replicated) drainBacklog() {
	for room := r.backlog.take(); room > 0; room = r.backlog.take() {
		r.awaitApplied(r.latest.get())
		r.window.Release(room)
	}
}

// awaitApplied returns when this node has reached a log index, has stopped making progress, or is closing.
func (r *replicated) awaitApplied(index uint64) {
	for {
		before := r.applier.progress()
		ctx, cancel := context.WithTimeout(context.Background(), backlogPatience)
		err := r.applier.applied.wait(ctx, index, r.node.Closing)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || r.applier.progress() == before {
			return
		}
	}
}
