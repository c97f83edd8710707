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

// Raft reports the outcome of a request through a future, which can only be waited for by blocking. This file adapts
// futures to callbacks and contexts, and translates raft's errors into those of raftstore.

// enqueueTimeout bounds how long an entry or a change of members waits for raft to accept it.
const enqueueTimeout = 10 * time.Second

// maxQueuedFutures is the capacity of Node.futures. If that channel is full, Enqueue sends from another goroutine.
const maxQueuedFutures = 1024

// queuedFuture is an entry that was passed to raft, and whose outcome RunFutureLoop has yet to deliver.
type queuedFuture struct {
	view     *View // the leadership in which the entry was proposed
	future   raft.ApplyFuture
	callback func(result any, err error)
}

// NotApplied is what the state machine returns for every entry once the node has halted.
type NotApplied struct{}

// Withheld is what the state machine returns for an entry whose result must not leave this node, which may not act as the leader.
type Withheld struct{}

// Enqueue passes an entry to raft, after which it cannot be withdrawn. On the write path, the next stage is
// workaround.Log.StoreLogs, which raft calls on its main goroutine.
//
// callback is called exactly once, with the result of Apply or with one of raft's errors; see ClassifyProposeError. It
// usually runs on the goroutine of RunFutureLoop, so it must not wait for another entry's result. It may call Enqueue.
// The caller must be inside the gate, which keeps n.futures open.
func (n *Node) Enqueue(entry raft.Log, callback func(result any, err error)) {
	view := n.Leadership.View()
	if view.State != Leading {
		callback(nil, raft.ErrNotLeader)
		return
	}
	queued := queuedFuture{view, n.Raft.ApplyLog(entry, enqueueTimeout), callback}
	select {
	case n.futures <- queued:
	default:
		n.Gate.Reenter()
		// The channel is full. Blocking could deadlock, because the caller may be a callback, and thus the channel's only
		// reader.
		go func() {
			defer n.Gate.Leave()
			n.futures <- queued
		}()
	}
}

// RunFutureLoop waits for the futures of Enqueue and calls their callbacks, until CloseFutures. Futures complete in log
// order, so one goroutine is enough for all of them.
func (n *Node) RunFutureLoop() {
	for queued := range n.futures {
		err := waitUntil(queued.future, queued.view.abandoned)
		// A future also reports ErrRaftShutdown if it was abandoned because the node stepped down. Prefer the real cause,
		// such as a disk error, if the view still has it.
		if errors.Is(err, raft.ErrRaftShutdown) || errors.Is(err, raft.ErrLeadershipLost) {
			err = raft.ErrLeadershipLost
			if current := n.Leadership.View(); current.Term == queued.view.Term || current.State == Closed {
				err = cmp.Or(current.Cause, err)
			}
		}
		if err != nil {
			queued.callback(nil, err)
		} else if _, halted := queued.future.Response().(NotApplied); halted {
			queued.callback(nil, raft.ErrRaftShutdown)
		} else if _, withheld := queued.future.Response().(Withheld); withheld {
			queued.callback(nil, raft.ErrLeadershipLost)
		} else {
			queued.callback(queued.future.Response(), nil)
		}
	}
}

// WaitFuture waits for a future and returns its error, or raft.ErrRaftShutdown once the node has stopped.
func (n *Node) WaitFuture(f raft.Future) error { return waitUntil(f, n.Stopped) }

// waitUntil waits for a future, but returns raft.ErrRaftShutdown once end is closed. Raft never completes the futures that
// are still queued when it shuts down. They do give up when their ShutdownCh is closed, but raft leaves that field nil.
func waitUntil(f raft.Future, end chan struct{}) error {
	if field := ShutdownChOf(f); field != nil {
		*field = end
	}
	return f.Error()
}

// ShutdownChOf returns a pointer to the field ShutdownCh of a future. That takes reflection, because raft does not export
// the types of its futures. The result is nil if there is no such field, as in a future that has failed at once.
func ShutdownChOf(f raft.Future) (field *chan struct{}) {
	if v := reflect.Indirect(reflect.ValueOf(f)); v.CanAddr() && v.Kind() == reflect.Struct {
		if v = v.FieldByName("ShutdownCh"); v.CanSet() {
			field, _ = v.Addr().Interface().(*chan struct{})
		}
	}
	return field
}

// CloseFutures makes RunFutureLoop return once it has served the queued futures. The gate must be closed and idle.
func (n *Node) CloseFutures() { close(n.futures) }

// Commit appends one of raftstore's own entries to the log, without batching, and returns the result of Apply. Its errors
// are not classified. If ctx ends first, the entry may still be committed.
func (n *Node) Commit(ctx context.Context, entry raft.Log) (any, error) {
	if !n.Gate.Enter() {
		return nil, errs.ErrClosed
	}
	defer n.Gate.Leave()
	type outcome struct {
		result any
		err    error
	}
	done := make(chan outcome, 1)
	n.Enqueue(entry, func(result any, err error) { done <- outcome{result, err} })
	select {
	case o := <-done:
		return o.result, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-n.Closing:
		return nil, raft.ErrRaftShutdown
	}
}

// ClassifyProposeError translates an error from Enqueue or Commit for the caller of a proposal. Only the errors that arise
// before the entry is appended mean that it was not executed. All others wrap errs.ErrOutcomeUnknown.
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

// AwaitRequest runs a blocking request to raft in the background, waits for it, and translates its error. If ctx ends or
// the node closes first, the request goes on, so its outcome is unknown.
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
