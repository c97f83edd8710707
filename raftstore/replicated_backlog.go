package raftstore

import (
	"context"
	"sync"
	"time"
)

// A follower gets the results of its commands before it has applied them. Thousands of callers would then take the
// processor from the one goroutine that applies the log, and the node would fall ever further behind. So commands keep
// their room in the window until this node has applied them.

// backlogPatience is the longest wait for that. A node that cannot apply anything must still be able to forward commands.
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
	if r.AppliedIndex() >= r.latest.get() {
		r.window.Leave(room)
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
		ctx, cancel := context.WithTimeout(context.Background(), backlogPatience)
		_ = r.applier.applied.wait(ctx, r.latest.get(), r.node.Closing) // the room is freed in any case
		cancel()
		r.window.Leave(room)
	}
}
