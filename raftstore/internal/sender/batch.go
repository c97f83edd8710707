package sender

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// ErrNotSent is for the commands that follow one with an unknown outcome.
var ErrNotSent = errors.New("raftstore: not executed, because the outcome of an earlier command is unknown")

// Command is a command in a batch. Once it is settled, it never changes.
type Command struct {
	draft typed.Draft
	added time.Duration // see Sender.now

	// Response is for typed.DecodeResponse, unless there is an Err.
	Response []byte
	Err      error
	// Refused means that Err concerns only this command, so the caller may send more.
	Refused bool
	// MaybeExecuted means that an attempt with an unknown outcome had this command.
	MaybeExecuted bool

	continues bool // the one before it is from the same call
	inFlight  bool // it is in an attempt that can no longer be withdrawn
	settled   bool
}

func (c *Command) settle(answer []byte, err error) {
	c.Response, c.Err = answer, err
	c.draft, c.settled = typed.Draft{}, true
}

// fail settles a command with an error that says whether it may have been executed.
func (c *Command) fail(err error) {
	switch mayRun, unknown := c.MaybeExecuted || c.inFlight, errors.Is(err, errs.ErrOutcomeUnknown); {
	case mayRun && !unknown:
		err = errs.OutcomeUnknown(err)
	case unknown && !mayRun:
		err = ErrNotSent
	}
	c.settle(nil, err)
}

// batch has the commands of callers that arrived at about the same time. It accepts more until its first attempt is sent or fails.
type batch struct {
	sender *Sender
	cancel context.CancelFunc    // called when all callers have left
	done   chan struct{}         // closed when all commands are settled, or when the batch is split
	calls  map[int]chan struct{} // after a split, by the position of each call; closed when that is settled
	asleep sync.WaitGroup        // the callers whose Wait has not returned

	commands []Command
	size     proposal.Size
	room     int64
	callers  int
	began    time.Duration // when the latest attempt did
	resting  bool          // that attempt has ended
	lastErr  error         // of the latest attempt
	ended    bool

	// head is set when the first attempt is sent, and is the same for all later ones.
	head typed.EntryHead
}

// stopGrowing makes later commands start another batch.
func (b *batch) stopGrowing() {
	if s := b.sender; s.open == b {
		s.open, s.lastSize = nil, len(b.commands)
	}
}

// seal closes the batch and numbers its commands, unless it has done so before.
func (b *batch) seal() {
	if s := b.sender; b.head.Sequence == 0 {
		b.stopGrowing()
		b.head.Sequence, b.head.AckedBelow = s.numbers.reserve(len(b.commands))
		b.head.SessionID, b.head.SinceIndex = s.writer, s.cfg.CommittedIndex()
	}
}

func (b *batch) run(ctx context.Context) {
	defer b.cancel()
	whole := flight{batch: b}
	if errors.Is(whole.run(ctx), errs.ErrCannotBatch) { // the commands have any other error
		b.split(ctx)
	} else {
		defer close(b.done)
	}
	s := b.sender
	s.mu.Lock()
	s.numbers.end(b.head.Sequence)
	b.ended = true
	s.mu.Unlock()
	s.cfg.ReleaseWindow(b.room)
}

// Ticket stands for the commands of one call of Add.
type Ticket struct {
	batch      *batch
	start, end int
	room       int64
}

// Wait returns the commands when they are settled. If ctx ends first, it withdraws those that are not.
func (t Ticket) Wait(ctx context.Context) []Command {
	defer t.batch.asleep.Done()
	if await(ctx, t.batch.done) {
		if t.batch.calls == nil {
			return t.batch.commands[t.start:t.end]
		}
		await(ctx, t.batch.calls[t.start])
	}
	return t.leave(ctx.Err())
}

// await returns false if ctx ends first.
func await(ctx context.Context, done <-chan struct{}) bool {
	if ctx.Done() == nil { // after a select, all callers of a batch would contend for the channel's lock
		<-done
		return true
	}
	select {
	case <-done:
		return true
	case <-ctx.Done():
		return false
	}
}

func (t Ticket) leave(why error) []Command {
	b, s := t.batch, t.batch.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	own := b.commands[t.start:t.end]
	if b.ended {
		return own
	}
	for i := range own {
		c := &own[i]
		if c.settled {
			continue
		}
		c.fail(b.reasonFor(c, why))
		if !b.resting {
			s.cfg.ObserveAttempt(s.cfg.IsLeader(), c.Err, s.now()-max(c.added, b.began))
		}
	}
	b.room -= t.room
	s.cfg.ReleaseWindow(t.room)
	b.callers--
	if b.callers == 0 {
		b.stopGrowing()
		s.numbers.end(b.head.Sequence) // now, so that a lone caller's next command is not followed by this one
		b.cancel()
	}
	return own
}

// reasonFor returns what has kept a command from its answer, for a caller whose context has ended.
func (b *batch) reasonFor(c *Command, ctxErr error) error {
	switch {
	case c.inFlight:
		return ctxErr
	case c.MaybeExecuted:
		return cmp.Or(b.lastErr, ctxErr)
	case errors.Is(b.lastErr, errs.ErrOutcomeUnknown): // that of another command
		return errs.ErrNotAccepted
	}
	return cmp.Or(b.lastErr, errs.ErrNotAccepted)
}
