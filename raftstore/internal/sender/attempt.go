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

// span has the positions of consecutive commands.
type span struct{ start, count int }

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

// isRoutine reports whether an attempt must only be repeated in another form.
func isRoutine(err error) bool {
	return errors.Is(err, errs.ErrCannotBatch) || errors.Is(err, errUndescribed)
}

// isRefusal reports whether the leader objects to a single command. For several, it returns errs.ErrCannotBatch.
func isRefusal(err error) bool {
	return errors.Is(err, errs.ErrDataLoss) || errors.Is(err, errs.ErrTooLarge) || errors.Is(err, errs.ErrTooOld)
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

// attempt is the proposal.Crowd of one attempt. It is encoded at the last moment, so callers can come and go while it waits.
type attempt struct {
	*flight
	began      time.Duration
	over       chan struct{} // closed when it has ended
	final      bool          // it has settled the whole batch, and wakes its callers at once
	lacksIndex bool          // see Config.OnResponseWithoutIndex
	// These are set by Take.
	spans     []span // each has one envelope
	count     int
	format1   bool
	describes bool
	tooLarge  error // nothing was sent then
}

func (f *flight) begin() *attempt {
	s := f.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	f.began, f.resting = s.now(), false
	return &attempt{flight: f, began: f.began, over: make(chan struct{})}
}

// Take implements proposal.Group.
func (a *attempt) Take() (entries [][]byte) {
	s := a.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	a.seal()
	a.format1 = s.usesFormat1()
	a.describes = !a.format1 && !s.announced.Load()
	a.findSpans()
	for i, span := range a.spans {
		entry := a.encode(span, a.describes && i == 0)
		if a.tooLarge = s.cfg.CheckSize(entry); a.tooLarge != nil { // because of its envelope
			if a.count > 1 {
				a.tooLarge = errs.ErrCannotBatch
			}
			return nil
		}
		entries = append(entries, entry)
	}
	for _, c := range a.pending {
		c.inFlight = true
	}
	return entries
}

// findSpans leaves out the commands that have been withdrawn. The others keep their numbers.
func (a *attempt) findSpans() {
	a.spans, a.count = nil, 0
	end := -1
	for i := range a.pending {
		if i != end || a.format1 {
			a.spans = append(a.spans, span{start: i})
		}
		a.spans[len(a.spans)-1].count++
		a.count++
		end = i + 1
	}
}

func (a *attempt) encode(span span, describe bool) []byte {
	cfg, commands := &a.sender.cfg, a.commands[span.start:]
	head := a.head
	head.Sequence += uint64(span.start)
	if a.format1 {
		return commands[0].draft.EncodeFormat1(head, cfg.KeyLimits)
	}
	return cfg.Machine.EncodeBatch(head, cfg.KeyLimits, describe, span.count, func(i int) *typed.Draft { return &commands[i].draft })
}

// answers takes the result for each span, and returns that for each command.
func (a *attempt) answers(results [][]byte) (answers [][]byte, err error) {
	s := a.sender
	var index uint64
	if answers = results; !a.format1 {
		answers = make([][]byte, 0, a.count)
		for i, span := range a.spans {
			if answers, index, err = s.cfg.Machine.AppendResponses(answers, results[i], span.count); err != nil {
				return nil, errs.OutcomeUnknown(err)
			}
		}
	}
	// All are from the same log entry, so the first speaks for the others. If it is unreadable, its caller says so.
	first, _ := typed.DecodeResponse(answers[0])
	if first.NeedsSchema {
		return nil, errUndescribed
	}
	index = max(index, first.Index)
	s.cfg.OnResponse(index)
	a.lacksIndex = index == 0
	if a.describes {
		s.announced.Store(true)
	}
	return answers, nil
}

// end records the outcome, and returns how long each command has waited for it.
func (a *attempt) end(answers [][]byte, err error) (waits []time.Duration) {
	s := a.sender
	now, unknown := s.now(), errors.Is(err, errs.ErrOutcomeUnknown)
	s.mu.Lock()
	defer s.mu.Unlock()
	a.final = err == nil && a.part.count == 0 && !a.lacksIndex
	close(a.over)
	a.resting = true
	a.stopGrowing() // a later caller may get another error
	waits = make([]time.Duration, 0, a.count)
	for _, c := range a.pending {
		waits = append(waits, now-max(c.added, a.began))
		c.MaybeExecuted = c.MaybeExecuted || (c.inFlight && unknown)
		c.inFlight = false
	}
	if err == nil {
		a.deliver(answers)
	} else if !isRoutine(err) && !isRefusal(err) {
		a.lastErr = err
	}
	return waits
}

func (a *attempt) deliver(answers [][]byte) {
	for _, span := range a.spans {
		for i := range span.count {
			if c := &a.commands[span.start+i]; !c.settled {
				c.settle(answers[i], nil)
			}
		}
		answers = answers[span.count:]
	}
}

// AwaitCallers implements proposal.Crowd.
func (a *attempt) AwaitCallers() {
	<-a.over
	if a.final {
		a.asleep.Wait()
	}
}
