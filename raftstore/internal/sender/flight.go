package sender

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// describePause precedes an attempt for which the log has asked for a description. The leader may have yet to switch.
const describePause = 5 * time.Millisecond

// errUndescribed ends an attempt that has executed nothing. An earlier one may have, so the numbers stay.
var errUndescribed = errors.New("the log lacks the description of the commands")

// flight sends a whole batch, or a part of it, until that is settled.
type flight struct {
	*batch
	part span // zero for the whole batch
}

// pending yields the flight's commands that are not settled, with their positions in the batch. The sender must be locked.
func (f *flight) pending(yield func(int, *Command) bool) {
	end := len(f.commands)
	if f.part.count > 0 {
		end = f.part.start + f.part.count
	}
	for i := f.part.start; i < end; i++ {
		if !f.commands[i].settled && !yield(i, &f.commands[i]) {
			return
		}
	}
}

// run returns an error if the later commands of the same call must not be sent. With errs.ErrCannotBatch, it has settled nothing.
func (f *flight) run(ctx context.Context) error {
	s := f.sender
	for {
		var last error
		err := s.cfg.Retry(ctx, func() error {
			last = f.try(ctx)
			return last
		})
		switch {
		case last == nil:
			return nil
		case errors.Is(last, errUndescribed):
			s.switched.Store(true)
			s.announced.Store(false)
			retry.Sleep(ctx, describePause)
		case errors.Is(last, errs.ErrCannotBatch) && f.part.count != 1:
			return last
		default:
			return f.giveUp(err, last)
		}
	}
}

// try makes one attempt. Unless that fails, the flight's commands are settled.
func (f *flight) try(ctx context.Context) error {
	s := f.sender
	a := f.begin()
	leads := s.cfg.IsLeader()
	results, err := s.cfg.Propose(ctx, a, leads)
	if err = cmp.Or(a.tooLarge, err); err == nil && len(results) > 0 {
		results, err = a.answers(results)
	}
	waits := a.end(results, err)
	if !isRoutine(err) {
		s.cfg.ObserveAttempt(leads, err, waits...)
	}
	if a.lacksIndex {
		s.cfg.OnResponseWithoutIndex(ctx)
	}
	return err
}

// isRoutine reports whether an attempt must only be repeated in another form.
func isRoutine(err error) bool {
	return errors.Is(err, errs.ErrCannotBatch) || errors.Is(err, errUndescribed)
}

// isRefusal reports whether the leader objects to a single command. For several, it returns errs.ErrCannotBatch.
func isRefusal(err error) bool {
	return errors.Is(err, errs.ErrDataLoss) || errors.Is(err, errs.ErrTooLarge) || errors.Is(err, errs.ErrTooOld)
}

// giveUp handles the error of Retry. last is that of the last attempt.
func (f *flight) giveUp(err, last error) (stop error) {
	refused := isRefusal(last) && f.Size().Commands == 1
	f.sender.mu.Lock()
	defer f.sender.mu.Unlock()
	for _, c := range f.pending {
		c.Refused = refused && !c.MaybeExecuted
		c.fail(err)
		if !c.Refused {
			stop = c.Err
		}
	}
	return stop
}

// Size implements proposal.Group.
func (f *flight) Size() proposal.Size {
	f.sender.mu.Lock()
	defer f.sender.mu.Unlock()
	size := proposal.Size{Growing: f.sender.open == f.batch}
	for _, c := range f.pending {
		size = size.Plus(SizeOf(&c.draft))
	}
	return size
}

// SizeOf returns what a command counts towards the limits of a batch.
func SizeOf(d *typed.Draft) proposal.Size {
	return proposal.Size{Commands: 1, Bytes: d.Size() + proposal.MaxCommandOverhead}
}
