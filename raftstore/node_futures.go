package raftstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// enqueueLimit bounds how long a command waits for raft to accept it.
const enqueueLimit = 10 * time.Second

// pending is an entry that raft has accepted.
type pending struct {
	future raft.ApplyFuture
	then   func(result any, err error)
}

// enqueue submits an entry to raft. The callback then receives the outcome and must not block. The caller
// must be inside the gate, or be such a callback itself.
func (n *raftNode) enqueue(l raft.Log, then func(result any, err error)) {
	n.futures <- pending{n.raft.ApplyLog(l, enqueueLimit), then}
}

// awaitFutures waits for raft's futures, which can't be selected on together with
// a context. They complete in log order, so one goroutine is enough.
func (n *raftNode) awaitFutures() {
	defer close(n.answered)
	for p := range n.futures {
		if err := p.future.Error(); err != nil {
			p.then(nil, err)
		} else if _, halted := p.future.Response().(notApplied); halted {
			p.then(nil, raft.ErrRaftShutdown)
		} else {
			p.then(p.future.Response(), nil)
		}
	}
}

// commit appends one of this package's own entries to the log and returns what
// Apply returned for it.
func (n *raftNode) commit(ctx context.Context, l raft.Log) (any, error) {
	if !n.gate.enter() {
		return nil, xErrClosed
	}
	defer n.gate.leave()
	type outcome struct {
		result any
		err    error
	}
	done := make(chan outcome, 1)
	n.enqueue(l, func(result any, err error) { done <- outcome{result, err} })
	select {
	case o := <-done:
		return o.result, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// proposeError distinguishes errors that mean "not executed" from those whose outcome is unknown.
func (n *raftNode) proposeError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return n.notLeader()
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: the leader is not accepting commands; not executed", xErrNoLeader)
	case errors.Is(err, raft.ErrRaftShutdown):
		return unknown(xErrClosed)
	}
	// ErrLeadershipLost and disk errors: some disk may already have the entry.
	return unknown(err)
}

// notApplied is the result of each entry once the node has halted.
type notApplied struct{}

// await waits for a raft future, which completes as long as raft runs.
func (n *raftNode) await(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	n.bg.Go(func() { done <- f.Error() })
	select {
	case err := <-done:
		switch {
		case err == nil:
			return nil
		case errors.Is(err, raft.ErrNotLeader):
			return n.notLeader()
		case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
			return unknown(err)
		}
		return fmt.Errorf("raftstore: %w", err)
	case <-ctx.Done():
		return unknown(ctx.Err())
	case <-n.closing:
		return unknown(xErrClosed)
	}
}

func (n *raftNode) changeLimit(ctx context.Context) time.Duration {
	if d, ok := ctx.Deadline(); ok {
		return max(time.Until(d), time.Millisecond)
	}
	return enqueueLimit
}

// closeFutures makes awaitFutures end, and returns a channel that is closed when it has. The gate must be idle.
func (n *raftNode) closeFutures() <-chan struct{} {
	close(n.futures)
	return n.answered
}
