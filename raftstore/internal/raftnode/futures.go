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
	view   *View // in which it was proposed
	future raft.ApplyFuture
	then   func(result any, err error)
}

// NotApplied is the result of each entry once the node has halted.
type NotApplied struct{}

// Enqueue submits an entry to raft. The callback then receives the outcome and must not block. The caller
// must be inside the gate.
func (n *Node) Enqueue(l raft.Log, then func(result any, err error)) {
	view := n.Leadership.View()
	if view.State != Leading {
		then(nil, raft.ErrNotLeader)
		return
	}
	p := pending{view, n.Raft.ApplyLog(l, enqueueLimit), then}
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

// RunFutureLoop waits for raft's futures, which can't be selected on together with
// a context. They complete in log order, so one goroutine is enough.
func (n *Node) RunFutureLoop() {
	for p := range n.futures {
		err := waitUntil(p.future, p.view.abandoned)
		if errors.Is(err, raft.ErrRaftShutdown) || errors.Is(err, raft.ErrLeadershipLost) {
			err = raft.ErrLeadershipLost
			if now := n.Leadership.View(); now.Term == p.view.Term || now.State == Closed {
				err = cmp.Or(now.Cause, err)
			}
		}
		if err != nil {
			p.then(nil, err)
		} else if _, halted := p.future.Response().(NotApplied); halted {
			p.then(nil, raft.ErrRaftShutdown)
		} else {
			p.then(p.future.Response(), nil)
		}
	}
}

// WaitFuture returns a future's error. raft never completes the futures that are still queued when it shuts down. They do
// give up once their ShutdownCh is closed, but raft leaves that field nil, and does not export their types.
func (n *Node) WaitFuture(f raft.Future) error { return waitUntil(f, n.Stopped) }

func waitUntil(f raft.Future, end chan struct{}) error {
	if field := ShutdownChOf(f); field != nil {
		*field = end
	}
	return f.Error()
}

// ShutdownChOf returns the field that ends the wait for a future. It is nil if the future has none, like one that has failed at once.
func ShutdownChOf(f raft.Future) (field *chan struct{}) {
	if v := reflect.Indirect(reflect.ValueOf(f)); v.CanAddr() && v.Kind() == reflect.Struct {
		if v = v.FieldByName("ShutdownCh"); v.CanSet() {
			field, _ = v.Addr().Interface().(*chan struct{})
		}
	}
	return field
}

// CloseFutures makes RunFutureLoop end. The gate must be idle.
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

// ClassifyProposeError distinguishes errors that mean "not executed" from those whose outcome is unknown.
func (n *Node) ClassifyProposeError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return n.NotLeaderError()
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: the leader is not accepting commands; not executed", errs.ErrNoLeader)
	case errors.Is(err, raft.ErrRaftShutdown):
		return errs.OutcomeUnknown(errs.ErrClosed)
	}
	// ErrLeadershipLost and disk errors: some disk may already have the entry.
	return errs.OutcomeUnknown(err)
}

// AwaitRequest runs a request that returns raft's errors, and waits for it until ctx ends. The request goes on in any case.
func (n *Node) AwaitRequest(ctx context.Context, request func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	done := make(chan error, 1)
	n.Background.Go(func() { done <- request() })
	select {
	case err := <-done:
		switch {
		case err == nil:
			return nil
		case errors.Is(err, raft.ErrNotLeader):
			return n.NotLeaderError()
		case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrRaftShutdown):
			return errs.OutcomeUnknown(err)
		}
		return fmt.Errorf("raftstore: %w", err)
	case <-ctx.Done():
		return errs.OutcomeUnknown(ctx.Err())
	case <-n.Closing:
		return errs.OutcomeUnknown(errs.ErrClosed)
	}
}
