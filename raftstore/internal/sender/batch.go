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

// batch holds the commands of callers that arrived at about the same time. It accepts more until it is full, or until its
// first attempt leaves the proposal.Queue or fails.
//
// Exactly-once execution relies on two invariants. A command keeps its position in the batch, and so its sequence number,
// across all attempts, splits and withdrawals. And the batch's range of numbers stays pending in the sequencer for as long
// as a caller waits for one of its commands, so the state machine keeps the cached responses that a retry needs.
type batch struct {
	sender  *Sender
	cancel  context.CancelFunc    // ends the context of run; called when all callers have withdrawn
	done    chan struct{}         // closed when all commands are settled, or when the batch is split
	calls   map[int]chan struct{} // after a split: for each call, by its first position, a channel that is closed when it is settled
	waiters sync.WaitGroup        // the callers whose Ticket.Wait has not returned

	// The remaining fields are guarded by Sender.mu.
	commands        []Command
	size            proposal.Size
	space           int64         // in the window; what Config.ReleaseWindow has yet to get
	callers         int           // calls of Sender.Add that have not been withdrawn
	lastAttemptAt   time.Duration // when the latest attempt began; see Sender.now
	betweenAttempts bool          // the latest attempt has ended, and was counted in the metrics
	lastErr         error         // why the latest failed attempt failed; see reasonFor
	ended           bool          // run has settled all commands

	// head has the session and the first sequence number. It is zero until seal, and then the same for all attempts.
	head typed.EntryHead
}

// run is the batch's goroutine. It settles all commands, as a whole if the leader accepts that, and then frees the batch's
// sequence numbers and its space in the window. ctx ends when no caller is left.
func (b *batch) run(ctx context.Context) {
	defer b.cancel()
	whole := delivery{batch: b}
	if errors.Is(whole.run(ctx), errs.ErrCannotBatch) { // any other error is already stored in the commands
		b.split(ctx)
	} else {
		defer close(b.done) // wake the callers last, once the sequence numbers and the space are free
	}
	s := b.sender
	s.mu.Lock()
	s.sequences.end(b.head.Sequence)
	b.ended = true
	s.mu.Unlock()
	s.cfg.ReleaseWindow(b.space)
}

// stopGrowing makes later callers start another batch. The caller holds Sender.mu.
func (b *batch) stopGrowing() {
	if s := b.sender; s.open == b {
		s.open, s.lastSize = nil, len(b.commands)
	}
}

// seal stops the batch from growing and assigns its sequence numbers, unless an earlier attempt has done so. The caller
// holds Sender.mu.
func (b *batch) seal() {
	if s := b.sender; b.head.Sequence == 0 {
		b.stopGrowing()
		b.head.Sequence, b.head.AckedBelow = s.sequences.reserve(len(b.commands))
		b.head.SessionID, b.head.SinceIndex = s.sessionID, s.cfg.CommittedIndex()
	}
}

// split settles a batch that cannot be sent as a whole, for example because the leader rejects one of its commands. Each
// call of Sender.Add gets its own goroutine and its own attempts, so that no caller waits for another. split returns when
// all are settled.
func (b *batch) split(ctx context.Context) {
	var calls sync.WaitGroup
	b.calls = make(map[int]chan struct{})
	for next := 0; next < len(b.commands); { // the batch has stopped growing, so its length needs no lock
		call, settled := span{start: next, count: 1}, make(chan struct{})
		for next++; next < len(b.commands) && b.commands[next].sameCall; next++ {
			call.count++
		}
		b.calls[call.start] = settled
		calls.Go(func() {
			defer close(settled)
			_ = b.sendPart(ctx, call) // its commands have the error
		})
	}
	// This publishes b.calls to the waiting callers.
	close(b.done)
	calls.Wait()
}

// sendPart settles consecutive commands of one call, in order. If the leader rejects them as a whole, it sends each half in
// turn, until the offending command is alone and gets its own error. Like delivery.run, it returns an error if the later
// commands of the call must not be sent.
func (b *batch) sendPart(ctx context.Context, part span) error {
	d := delivery{batch: b, part: part}
	if d.Size().Commands == 0 { // the caller has withdrawn
		return nil
	}
	err := d.run(ctx)
	if !errors.Is(err, errs.ErrCannotBatch) || part.count == 1 {
		return err
	}
	half := part.count / 2
	if err := b.sendPart(ctx, span{part.start, half}); err != nil {
		return d.giveUp(err, nil) // fails the second half
	}
	return b.sendPart(ctx, span{part.start + half, part.count - half})
}

// ErrNotSent is the error of a command that was held back because an earlier command of the same call has an unknown
// outcome.
var ErrNotSent = errors.New("raftstore: not executed, because the outcome of an earlier command is unknown")

// Command is one command in a batch. It is settled once it has a Response or an Err, and never changes after that, so its
// caller can then read it without a lock.
type Command struct {
	draft   typed.Draft   // cleared when the command is settled
	addedAt time.Duration // see Sender.now

	// Response is the state machine's encoded typed.Response, unless Err is set.
	Response []byte
	Err      error
	// Rejected means that the leader has rejected just this command, so the caller may go on with later ones.
	Rejected bool
	// MaybeExecuted means that the command was in an attempt whose outcome is unknown.
	MaybeExecuted bool

	sameCall bool // the previous command in the batch is from the same call of Sender.Add
	inFlight bool // it is in an attempt that has left the queue, and has no outcome yet
	settled  bool
}

// settle gives the command its final outcome. The caller holds Sender.mu.
func (c *Command) settle(response []byte, err error) {
	c.Response, c.Err = response, err
	c.draft, c.settled = typed.Draft{}, true
}

// fail settles the command with err. It adjusts err to wrap errs.ErrOutcomeUnknown if and only if this command may have
// been executed, because err may describe an attempt that had other commands. The caller holds Sender.mu.
func (c *Command) fail(err error) {
	switch mayHaveRun, unknown := c.MaybeExecuted || c.inFlight, errors.Is(err, errs.ErrOutcomeUnknown); {
	case mayHaveRun && !unknown:
		err = errs.OutcomeUnknown(err)
	case unknown && !mayHaveRun:
		err = ErrNotSent
	}
	c.settle(nil, err)
}
