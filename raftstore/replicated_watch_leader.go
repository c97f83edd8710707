package raftstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// WatchWithLeader is like Watch, but ends with ErrNoLeader instead of falling silent if this node loses the leader, loses its
// majority, or cannot keep up with the log. Continue on another node, from the index that comes with the error.
//
// The error takes 3 to 4 seconds, so that a failover doesn't cause it. It takes longer if elections do, such as 10 seconds
// with the profile WAN.
func (r *Replicated[S, C, R]) WatchWithLeader(ctx context.Context, after uint64, topics ...string) iter.Seq2[Change[C, R], error] {
	return func(yield func(Change[C, R], error) bool) {
		led, cancel := r.inner.whileLed(ctx)
		defer cancel()
		for change, err := range r.Watch(led, after, topics...) {
			if errors.Is(err, context.Canceled) && ctx.Err() == nil && led.Err() != nil {
				err = context.Cause(led)
			}
			if !yield(change, err) {
				return
			}
		}
	}
}

// A node has lost the leader if a read takes longer than both of these.
const (
	leaderPatience    = 3 * time.Second
	electionsPatience = 10 // election timeouts
)

// leaderCheck lets all watchers of a node share one read a second. Without watchers, it does nothing.
type leaderCheck struct {
	mu       sync.Mutex
	running  bool
	watchers map[context.Context]context.CancelCauseFunc
}

// whileLed returns a context that also ends when the node has lost the leader.
func (r *replicated) whileLed(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	c := &r.leaderCheck
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watchers == nil {
		c.watchers = make(map[context.Context]context.CancelCauseFunc)
	}
	c.watchers[ctx] = cancel
	if !c.running && r.node.Gate.Enter() {
		defer r.node.Gate.Leave()
		c.running = true
		r.node.Background.Go(r.checkLeader)
	}
	return ctx, func() {
		cancel(nil)
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.watchers, ctx)
	}
}

// checkLeader runs for as long as there are watchers. Knowing a leader would prove too little: heartbeats also reach a
// node that gets or stores no entries.
func (r *replicated) checkLeader() {
	for open := r.node.Gate.Ctx; r.leaderCheck.needed(); {
		patience := max(leaderPatience, electionsPatience*r.election.Timeout())
		ctx, cancel := context.WithTimeout(open, patience)
		if errors.Is(r.linearize(ctx), context.DeadlineExceeded) { // Watch itself reports that the node is closed or removed
			r.leaderCheck.fail(fmt.Errorf("%w: %s could not catch up with a leader for %v; continue the watch on another node",
				ErrNoLeader, r.cfg.NodeID, patience.Round(time.Second)))
		}
		cancel()
		if !retry.Sleep(open, liveness.EchoInterval) {
			return
		}
	}
}

// needed reports whether there are watchers. If not, the next one starts the check again.
func (c *leaderCheck) needed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running = len(c.watchers) > 0
	return c.running
}

func (c *leaderCheck) fail(why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cancel := range c.watchers {
		cancel(why)
	}
}
