package raftstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// Read calls read with the state, which contains everything that was acknowledged on any node
// before. It waits for a leader as Do does. read must neither change nor keep the state, and must
// not call Do, Read or Wait.
//
// This node applies no command while read runs, so copy what you need and do any I/O afterward. If read holds up a
// command for 4 seconds, the node reports it in Member.Problem, and a leader gives way.
//
// A node that is known to differ returns ErrStateDiffers.
func (r *Replicated[S, C, R]) Read(ctx context.Context, read func(*S)) error {
	if err := r.inner.linearize(ctx); err != nil {
		return err
	}
	return r.inner.view(ctx, untyped(read))
}

// view calls read with the state, even in the middle of a log entry.
func (r *replicated) view(ctx context.Context, read func(state any)) error {
	for {
		if err := r.checkAnswers(ctx); err != nil {
			return err
		}
		err := r.machine.View(ctx, "", read)
		if !errors.Is(err, ErrLogicChanged) {
			return err
		}
		select {
		case <-time.After(standingInterval): // a switch may replace the state
		case <-r.Failed():
			return r.withStopReason(ctx, ErrClosed)
		case <-r.node.Closing:
			return r.withStopReason(ctx, ErrClosed)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// untyped adapts a function on the state for the code that has no type parameters.
func untyped[S any](read func(*S)) func(state any) { return func(state any) { read(state.(*S)) } }

// ReadWithIndex is like Read, and also returns the log index of the state, from which Watch can continue.
func (r *Replicated[S, C, R]) ReadWithIndex(ctx context.Context, read func(*S)) (index uint64, err error) {
	return r.inner.readWithIndex(ctx, "", untyped(read))
}

// readWithIndex implements ReadWithIndex and inside.Node.Read.
func (r *replicated) readWithIndex(ctx context.Context, route string, read func(state any)) (index uint64, err error) {
	if err := r.linearize(ctx); err != nil {
		return 0, err
	}
	return r.viewWithIndex(ctx, route, read)
}

// ReadStale calls read with whatever state this node has, and returns the log index of that state. It asks no other
// node, so it works without a majority. The state has only committed commands, but may lack any number of
// acknowledged ones. The rules of Read apply to read.
//
// A node doesn't store which entries of its log are committed. After a restart, it therefore has only its newest
// snapshot until it hears from a leader, which may be less than it has shown before. Without a snapshot, it has the
// initial state, and the index is 0.
//
// To judge the age of the state, see Status. If LastIndex is above the index, the log has entries that the state lacks.
// LastContact is when the node last heard from a leader, voted or stepped down. To know when the state last changed,
// let apply store the time of each command; see Timed.
//
// Errors: ErrClosed, ErrRemoved, ErrStateDiffers, the ctx error.
func (r *Replicated[S, C, R]) ReadStale(ctx context.Context, read func(*S)) (index uint64, err error) {
	return r.inner.readStale(ctx, untyped(read))
}

// readStale implements ReadStale.
func (r *replicated) readStale(ctx context.Context, read func(state any)) (index uint64, err error) {
	if err := r.reporter.removalErr(); err != nil {
		return 0, err
	}
	if r.node.Gate.Ctx.Err() != nil {
		return 0, r.withStopReason(ctx, ErrClosed)
	}
	serving, cancel := endingWith(ctx, &r.serving)
	defer cancel()
	index, err = r.viewWithIndex(serving, "", read)
	return index, r.stopCause(ctx, serving, err)
}

// viewWithIndex calls read with the state between two log entries, and returns the external index of the earlier one.
//
// The machine's own lock would also admit a reader in the middle of an entry, where no index describes the state. So
// viewWithIndex holds the applier's lock until it has the machine's, and has noted the index.
func (r *replicated) viewWithIndex(ctx context.Context, route string, read func(state any)) (index uint64, err error) {
	if err := r.checkAnswers(ctx); err != nil {
		return 0, err
	}
	if err := r.applier.inUse.Acquire(ctx); err != nil {
		return 0, err
	}
	release := sync.OnceFunc(r.applier.inUse.Unlock)
	defer release()
	if r.applier.haltErr() != nil { // it may have halted in the middle of an entry
		return 0, r.withStopReason(ctx, ErrClosed)
	}
	err = r.machine.View(ctx, route, func(state any) {
		index = r.AppliedIndex()
		release()
		read(state)
	})
	return index, err
}

// Wait returns when the state on this node fulfills a condition. It first calls fulfilled when the state contains
// everything that was acknowledged before this node started, and every command that Do has completed on this node.
// It calls it again after changes, but less often the more callers wait; for many watchers, use Watch.
// The rules of Read apply to fulfilled too. After a restart, Wait needs a majority once; ReadStale never does.
//
// Errors: ErrClosed, ErrRemoved, ErrStateDiffers, the ctx error.
func (r *Replicated[S, C, R]) Wait(ctx context.Context, fulfilled func(*S) bool) error {
	return r.inner.wait(ctx, func(state any) bool { return fulfilled(state.(*S)) })
}

// wait implements Wait.
func (r *replicated) wait(ctx context.Context, fulfilled func(state any) bool) error {
	serving, cancel := endingWith(ctx, &r.answering)
	defer cancel()
	err := r.reporter.removalErr()
	if err == nil {
		err = r.observedIndex.wait(serving, 1, nil) // until initObservedIndex, or any other call, has heard from a leader
	}
	if err == nil {
		err = r.applier.applied.wait(serving, r.observedIndex.get(), nil)
	}
	for answered := false; err == nil && !answered; {
		if err = r.checkAnswers(serving); err == nil {
			err = r.machine.Wait(serving, func(state any) bool {
				answered = r.mayAnswer()
				return !answered || fulfilled(state)
			})
		}
	}
	return r.stopCause(ctx, serving, err)
}

// linearize is like Store.Linearize, but retries until there is a leader. It also gives up when the node closes or is removed.
func (r *replicated) linearize(ctx context.Context) error {
	serving, cancel := endingWith(ctx, &r.serving)
	defer cancel()
	err := Retry(serving, r.Store, func() error {
		index, err := r.reader.awaitCommitted(serving)
		if err == nil {
			r.observedIndex.raise(index)
		}
		return err
	})
	if err != nil && ctx.Err() == nil && serving.Err() != nil {
		err = context.Cause(serving)
	}
	if err != nil {
		return r.withStopReason(ctx, err)
	}
	return nil
}

// initObservedIndex runs at startup, until r.observedIndex is set. Only then does Wait know how much of the log it must
// see.
func (r *replicated) initObservedIndex() {
	for ctx := r.node.Gate.Ctx; r.observedIndex.get() == 0 && ctx.Err() == nil; {
		if r.linearize(ctx) != nil {
			retry.Sleep(ctx, r.cfg.Profile.Heartbeat)
		}
	}
}
