package outbox

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/inside"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file makes one attempt to deliver a message, and keeps count of the attempts. A message's very first attempt is not
// recorded beforehand, so that a sound message costs only its receipt. If that attempt ends the process, the next leader inherits the
// message, and records its own attempt. After a second crash, the suspects run alone, so further crashes count only for the culprit.

const (
	// maxCrashes is how many recorded attempts in a row may end in a crash before the message is held.
	maxCrashes = 5
	// stuckAfter is how long a delivery may go on after its context has ended, before it counts as stuck.
	stuckAfter = 5 * time.Second
)

// errWaits means that no attempt was made.
var errWaits = errors.New("the message has to wait")

// send delivers a message, and commits its receipt. Only then may the next message of its key follow. Otherwise, a new
// leader could repeat this message after the next one, and so break their order. tried means that there may have been earlier attempts.
// send calls onSuccess once the receiver has succeeded.
func (s *scheduler) send(ctx context.Context, d delivery, tried bool, onSuccess func()) (attempt int, err error) {
	if _, busy := s.busyKeys.LoadOrStore(d.key, true); busy { // with a stuck delivery of an earlier epoch
		return 0, errWaits
	}
	defer s.busyKeys.Delete(d.key)
	var a typed.Attempts
	if tried {
		if a, err = s.node.AttemptsAt(ctx, d.id); err != nil || a.Held != "" {
			return 0, errWaits
		}
	}
	a.Outbox, a.Number = s.kind.Name, d.number
	a.ID, attempt = d.id, a.Ended+len(a.Open)+1
	if len(a.Open) >= maxCrashes {
		return 0, s.hold(ctx, d, a, fmt.Sprintf("%d processes in a row have ended during its delivery", len(a.Open)))
	}
	leave, err := s.begin(ctx, d, a, tried)
	if err != nil {
		return 0, errWaits
	}
	defer leave() // only once the end is committed, so that the crash of the next suspect does not count for this message
	endCall, err := s.slots.awaitCall(ctx, tried)
	if err == nil && !s.isDue(ctx, d) {
		endCall()
		err = errWaits
	}
	if err != nil {
		if tried { // so that the attempt that has not begun is not taken for a crash
			_ = s.record(ctx, a, false)
		}
		return 0, err
	}
	receipt, err := s.deliver(ctx, d, attempt, leave)
	endCall()
	a.Ended, a.Open = attempt, nil
	if err != nil {
		return attempt, errors.Join(err, s.record(ctx, a, false))
	}
	onSuccess()
	if err = s.commit(ctx, receipt); errors.Is(err, raftstore.ErrDataLoss) || errors.Is(err, raftstore.ErrTooLarge) {
		return attempt, s.hold(ctx, d, a, fmt.Sprintf("it was delivered, but its result cannot be committed: %.300s", err))
	}
	return attempt, err
}

// begin waits until an attempt may run beside the other deliveries of this node, and records it if the message was tried before.
// leave makes room for the others again, and may be called twice.
func (w *worker) begin(ctx context.Context, d delivery, a typed.Attempts, tried bool) (leave func(), err error) {
	weight := int64(1)
	// If no attempt has ended, an earlier crash may have gone unrecorded.
	if alone := len(a.Open) > min(a.Ended, 1); alone {
		weight = inside.AllDeliveries
	}
	if err := w.node.Deliveries.Acquire(ctx, weight); err != nil {
		return nil, err
	}
	leave = sync.OnceFunc(func() { w.node.Deliveries.Release(weight) })
	if tried && w.record(ctx, a, true) != nil {
		leave()
		return nil, errWaits
	}
	if len(a.Open) > 0 {
		w.log(d).Warn("outbox: a leader's process has ended while it delivered this message; trying it again",
			"crashes", len(a.Open), "alone", weight > 1)
	}
	return leave, nil
}

// isDue reports whether a message is still to be delivered. While it has waited, it may have been dropped, or the cluster paused.
func (w *worker) isDue(ctx context.Context, d delivery) (due bool) {
	_ = w.readStale(ctx, func(v view) { due = v.firstID(d.key) == d.id && w.node.Machine.PauseID() == "" })
	return due
}

// hold stops the attempts at a message until an operator resumes, and returns errWaits.
func (w *worker) hold(ctx context.Context, d delivery, a typed.Attempts, why string) error {
	w.log(d).Error("outbox: a message is held, and so are the later ones of its key", "why", why)
	a.Held = why
	return errors.Join(errWaits, w.record(ctx, a, false))
}

// record commits a, and retries until ctx ends. begins means that another attempt begins.
func (w *worker) record(ctx context.Context, a typed.Attempts, begins bool) error {
	for ctx.Err() == nil && w.node.RecordAttempts(ctx, a, begins) != nil {
		retry.Sleep(ctx, 100*time.Millisecond)
	}
	return ctx.Err()
}

// deliver calls the program's function with the timeout, and returns the command that records the delivery. It turns a
// panic into an error. If the function gets stuck, deliver reports that, and calls onStuck.
func (w *worker) deliver(ctx context.Context, d delivery, attempt int, onStuck func()) (receipt raftstore.Command, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, w.Timeout)
	defer cancel()
	returned := make(chan struct{})
	defer close(returned)
	defer context.AfterFunc(ctx, func() { w.watchOverdue(d, returned, onStuck) })()
	return d.deliver(ctx, attempt)
}

// watchOverdue reports a delivery whose context has ended, from stuckAfter on until it has returned.
func (w *worker) watchOverdue(d delivery, returned <-chan struct{}, onStuck func()) {
	select {
	case <-returned:
		return
	case <-time.After(stuckAfter):
	}
	onStuck()
	w.log(d).Error("outbox: a delivery is stuck: it ignores the end of its context")
	w.node.Machine.Stuck.Store(d.id, w.kind.Name)
	w.metrics.stuck.Inc()
	<-returned
	w.metrics.stuck.Dec()
	w.node.Machine.Stuck.Delete(d.id)
}
