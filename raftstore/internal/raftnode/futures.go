package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
)

// enqueueLimit bounds how long a command waits for raft to accept it.
const enqueueLimit = 10 * time.Second

// pending is an entry that raft has accepted.
type pending struct {
	term      uint64
	future    raft.ApplyFuture
	abandoned chan struct{}
	then      func(result any, err error)
}

// NotApplied is the result of each entry once the node has halted.
type NotApplied struct{}

// Enqueue submits an entry to raft. The callback then receives the outcome and must not block. The caller
// must be inside the gate.
func (n *Node) Enqueue(l raft.Log, then func(result any, err error)) {
	abandoned := *n.abandoned.Load() // first, so that a suspension after the check closes it
	if n.suspended.Load() != nil {
		then(nil, raft.ErrNotLeader)
		return
	}
	p := pending{n.Raft.CurrentTerm(), n.Raft.ApplyLog(l, enqueueLimit), abandoned, then}
	select {
	case n.futures <- p:
	default: // the caller may be a callback, and so the channel's only reader
		n.Gate.Reenter()
		go func() {
			defer n.Gate.Leave()
			n.futures <- p
		}()
	}
}

// AwaitFutures waits for raft's futures, which can't be selected on together with
// a context. They complete in log order, so one goroutine is enough.
func (n *Node) AwaitFutures() {
	ended := make(chan struct{})
	defer close(ended)
	n.Background.Go(func() {
		select {
		case <-n.Stopped:
			close(*n.abandoned.Swap(&n.Stopped))
		case <-ended:
		}
	})
	for p := range n.futures {
		err := waitUntil(p.future, p.abandoned)
		if errors.Is(err, raft.ErrRaftShutdown) && !n.hasStopped() { // the node is only suspended
			err = raft.ErrLeadershipLost
		}
		if errors.Is(err, raft.ErrLeadershipLost) {
			p.then(nil, cmp.Or(n.Resigned(p.term), err))
		} else if err != nil {
			p.then(nil, err)
		} else if _, halted := p.future.Response().(NotApplied); halted {
			p.then(nil, raft.ErrRaftShutdown)
		} else {
			p.then(p.future.Response(), nil)
		}
	}
}

func (n *Node) hasStopped() bool {
	select {
	case <-n.Stopped:
		return true
	default:
		return false
	}
}

// abandonFutures gives the entries from Enqueue an unknown outcome, even those that only wait to be applied.
func (n *Node) abandonFutures() {
	if old := n.abandoned.Load(); old != &n.Stopped && n.abandoned.CompareAndSwap(old, new(make(chan struct{}))) {
		close(*old)
	}
}

// Wait returns a future's error. raft never completes the futures that are still queued when it shuts down. They do
// give up once their ShutdownCh is closed, but raft leaves that field nil, and does not export their types.
func (n *Node) Wait(f raft.Future) error { return waitUntil(f, n.Stopped) }

func waitUntil(f raft.Future, end chan struct{}) error {
	if v := reflect.ValueOf(f); v.Kind() == reflect.Pointer {
		v.Elem().FieldByName("ShutdownCh").Set(reflect.ValueOf(end))
	}
	return f.Error()
}

// CloseFutures makes AwaitFutures end. The gate must be idle.
func (n *Node) CloseFutures() { close(n.futures) }

// Commit appends one of raftstore's own entries to the log and returns what
// Apply returned for it.
func (n *Node) Commit(ctx context.Context, l raft.Log) (any, error) {
	if !n.Gate.Enter() {
		return nil, errs.ErrClosed
	}
	defer n.Gate.Leave()
	type outcome struct {
		result any
		err    error
	}
	done := make(chan outcome, 1)
	n.Enqueue(l, func(result any, err error) { done <- outcome{result, err} })
	select {
	case o := <-done:
		return o.result, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-n.Closing:
		return nil, raft.ErrRaftShutdown
	}
}

// ProposeError distinguishes errors that mean "not executed" from those whose outcome is unknown.
func (n *Node) ProposeError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return n.NotLeader()
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: the leader is not accepting commands; not executed", errs.ErrNoLeader)
	case errors.Is(err, raft.ErrRaftShutdown):
		return errs.Unknown(errs.ErrClosed)
	}
	// ErrLeadershipLost and disk errors: some disk may already have the entry.
	return errs.Unknown(err)
}

// Await makes a request to raft and waits for its future. Even the request may block.
func (n *Node) Await(ctx context.Context, request func() raft.Future) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	done := make(chan error, 1)
	n.Background.Go(func() { done <- n.Wait(request()) })
	select {
	case err := <-done:
		switch {
		case err == nil:
			return nil
		case errors.Is(err, raft.ErrNotLeader):
			return n.NotLeader()
		case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
			return errs.Unknown(err)
		}
		return fmt.Errorf("raftstore: %w", err)
	case <-ctx.Done():
		return errs.Unknown(ctx.Err())
	case <-n.Closing:
		return errs.Unknown(errs.ErrClosed)
	}
}
