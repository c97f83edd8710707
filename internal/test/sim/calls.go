package sim

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// ErrDown is the error of a call to a host whose node is not running.
var ErrDown = errors.New("the node is down")

// Call makes a call to a host's node. It checks that the call ends with its context, and that its error is about that node.
func (w *World) Call(h *Host, what string, limit time.Duration, call func(context.Context, *Process) error) error {
	p := h.Process()
	if p == nil {
		return ErrDown
	}
	intact := h.Intact()
	ctx, cancel := w.WithTimeout(limit)
	defer cancel()
	overdue := time.AfterFunc(limit+time.Millisecond, func() {
		if !p.dead.Load() {
			w.Failf("%s on %s has outlasted its context of %v", what, h, limit)
		}
	})
	err := call(ctx, p)
	overdue.Stop()
	switch {
	case p.Stopping():
	case errors.Is(err, raftstore.ErrClosed),
		errors.Is(err, raftstore.ErrRemoved) && !h.Leaving(),
		errors.Is(err, raftstore.ErrNotAdmitted) && intact:
		w.Failf("%s on %s returned an error that is not true of that node: %v", what, h, err)
	}
	return err
}

// OperatorCall is Call for an operator's action, which appears in the trace.
func (w *World) OperatorCall(h *Host, what string, limit time.Duration, call func(context.Context, *Process) error) error {
	err := w.Call(h, what, limit, call)
	w.Logf("%s on %s: %v", what, h, cmp.Or[any](err, "done"))
	return err
}
