package sender

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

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

// split is for a batch that the leader does not accept as a whole. Each call gets its own attempts, and waits for no other.
func (b *batch) split(ctx context.Context) {
	var calls sync.WaitGroup
	b.calls = make(map[int]chan struct{})
	for next := 0; next < len(b.commands); { // the batch has stopped growing
		call, settled := span{start: next, count: 1}, make(chan struct{})
		for next++; next < len(b.commands) && b.commands[next].continues; next++ {
			call.count++
		}
		b.calls[call.start] = settled
		calls.Go(func() {
			defer close(settled)
			_ = b.sendPart(ctx, call) // its commands have the error
		})
	}
	close(b.done)
	calls.Wait()
}

// sendPart settles commands of one call, in order. It halves them until a command that the leader objects to is alone, and gets
// its own error. Like flight.run, it returns an error if later commands must not be sent.
func (b *batch) sendPart(ctx context.Context, part span) error {
	f := flight{batch: b, part: part}
	if f.Size().Commands == 0 { // the caller has left
		return nil
	}
	err := f.run(ctx)
	if !errors.Is(err, errs.ErrCannotBatch) || part.count == 1 {
		return err
	}
	half := part.count / 2
	if err := b.sendPart(ctx, span{part.start, half}); err != nil {
		return f.giveUp(err, nil)
	}
	return b.sendPart(ctx, span{part.start + half, part.count - half})
}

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
