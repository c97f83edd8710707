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
func (s *Store) enqueue(l raft.Log, then func(result any, err error)) {
	s.futures <- pending{s.raft.ApplyLog(l, enqueueLimit), then}
}

// awaitFutures waits for raft's futures, which can't be selected on together with
// a context. They complete in log order, so one goroutine is enough.
func (s *Store) awaitFutures() {
	defer close(s.answered)
	for p := range s.futures {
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
func (s *Store) commit(ctx context.Context, l raft.Log) (any, error) {
	if !s.gate.enter() {
		return nil, ErrClosed
	}
	defer s.gate.leave()
	type outcome struct {
		result any
		err    error
	}
	done := make(chan outcome, 1)
	s.enqueue(l, func(result any, err error) { done <- outcome{result, err} })
	select {
	case o := <-done:
		return o.result, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// proposeError distinguishes errors that mean "not executed" from those whose outcome is unknown.
func (s *Store) proposeError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return s.notLeader()
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: the leader is not accepting commands; not executed", ErrNoLeader)
	case errors.Is(err, raft.ErrRaftShutdown):
		return unknown(ErrClosed)
	}
	// ErrLeadershipLost and disk errors: some disk may already have the entry.
	return unknown(err)
}

// notApplied is the result of each entry once the node has halted.
type notApplied struct{}

// await waits for a raft future, which completes as long as raft runs.
func (s *Store) await(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	s.bg.Go(func() { done <- f.Error() })
	select {
	case err := <-done:
		switch {
		case err == nil:
			return nil
		case errors.Is(err, raft.ErrNotLeader):
			return s.notLeader()
		case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
			return unknown(err)
		}
		return fmt.Errorf("raftstore: %w", err)
	case <-ctx.Done():
		return unknown(ctx.Err())
	case <-s.closing:
		return unknown(ErrClosed)
	}
}

func (s *Store) changeLimit(ctx context.Context) time.Duration {
	if d, ok := ctx.Deadline(); ok {
		return max(time.Until(d), time.Millisecond)
	}
	return enqueueLimit
}
