package sender

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// A delivery retries a batch until it is settled, and each of its tries is an attempt. An attempt is the proposal.Group
// that Config.Propose puts into a queue. It is encoded only when the queue takes it, so callers can join and leave the
// batch while the attempt waits there.

// schemaRetryDelay is the pause before an attempt that was asked to include the schema.
const schemaRetryDelay = 5 * time.Millisecond

// errNeedsSchema ends an attempt that was not executed because the log lacks the schema of its commands. An earlier attempt
// may have been executed, so the retry keeps the sequence numbers.
var errNeedsSchema = errors.New("the log lacks the description of the commands")

// delivery sends a whole batch, or a part of one that was split, until those commands are settled.
type delivery struct {
	*batch
	part span // zero for the whole batch
}

// span is a range of consecutive positions in batch.commands.
type span struct{ start, count int }

// run makes attempts until the commands are settled. It returns an error if later commands of the same call must not be
// sent. The exception is errs.ErrCannotBatch, with which it has settled nothing, and the caller must send smaller parts.
func (d *delivery) run(ctx context.Context) error {
	s := d.sender
	for {
		var attemptErr error
		err := s.cfg.Retry(ctx, func() error {
			attemptErr = d.try(ctx)
			return attemptErr
		})
		switch {
		case attemptErr == nil:
			return nil
		case errors.Is(attemptErr, errNeedsSchema):
			s.schemaAnnounced.Store(false)
			retry.Sleep(ctx, schemaRetryDelay)
		case errors.Is(attemptErr, errs.ErrCannotBatch) && d.part.count != 1:
			return attemptErr
		default:
			return d.giveUp(err, attemptErr)
		}
	}
}

// try makes one attempt. If it returns nil, the delivery's commands are settled.
func (d *delivery) try(ctx context.Context) error {
	s := d.sender
	a := d.begin()
	isLeader := s.cfg.IsLeader()
	results, err := s.cfg.Propose(ctx, a, isLeader)
	// There are no results if all commands were withdrawn before Take.
	if err = cmp.Or(a.sizeErr, err); err == nil && len(results) > 0 {
		results, err = a.decodeResponses(results)
	}
	waits := a.end(results, err)
	if !needsReencoding(err) {
		s.cfg.ObserveAttempt(isLeader, err, waits...)
	}
	return err
}

// giveUp fails the unsettled commands with err, the error of Config.Retry. attemptErr is the error of the last attempt.
// giveUp returns nil if later commands of the same call may still be sent, because the leader has rejected just one command that
// no attempt can have executed.
func (d *delivery) giveUp(err, attemptErr error) (stopErr error) {
	rejected := isRejection(attemptErr) && d.Size().Commands == 1
	d.sender.mu.Lock()
	defer d.sender.mu.Unlock()
	for _, c := range d.pending {
		c.Rejected = rejected && !c.MaybeExecuted
		c.fail(err)
		if !c.Rejected {
			stopErr = c.Err
		}
	}
	return stopErr
}

// needsReencoding reports whether an attempt only has to be repeated in another form: in smaller parts, or with the schema.
// That does not count as a failure.
func needsReencoding(err error) bool {
	return errors.Is(err, errs.ErrCannotBatch) || errors.Is(err, errNeedsSchema)
}

// isRejection reports whether err is the leader's objection to a command itself, which no retry would change. The leader
// returns such an error only for a single command, and errs.ErrCannotBatch for several.
func isRejection(err error) bool {
	return errors.Is(err, errs.ErrDataLoss) || errors.Is(err, errs.ErrTooLarge) || errors.Is(err, errs.ErrTooOld)
}

// pending yields the delivery's unsettled commands, with their positions in the batch. The caller holds Sender.mu.
func (d *delivery) pending(yield func(int, *Command) bool) {
	end := len(d.commands)
	if d.part.count > 0 {
		end = d.part.start + d.part.count
	}
	for i := d.part.start; i < end; i++ {
		if !d.commands[i].settled && !yield(i, &d.commands[i]) {
			return
		}
	}
}

// Size returns the size of the unsettled commands. It implements proposal.Group for attempt.
func (d *delivery) Size() proposal.Size {
	d.sender.mu.Lock()
	defer d.sender.mu.Unlock()
	size := proposal.Size{Growing: d.sender.open == d.batch}
	for _, c := range d.pending {
		size = size.Plus(SizeOf(&c.draft))
	}
	return size
}

// attempt is one try of a delivery. It implements proposal.MultiCallerGroup.
type attempt struct {
	*delivery
	startedAt time.Duration // see Sender.now
	finished  chan struct{} // closed by end
	final     bool          // the attempt has settled the whole batch, whose callers are woken at once

	// The remaining fields are set by Take.
	spans      []span // the commands that were sent; each span is encoded in one envelope
	count      int    // number of commands in spans
	withSchema bool   // the first envelope includes the schema
	// sizeErr is set if an envelope exceeded the size limit. It does not go through the queue, which may have sent the other groups
	// of its batch, and so would report an unknown outcome although none of these commands was sent.
	sizeErr error
}

// begin starts an attempt.
func (d *delivery) begin() *attempt {
	s := d.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	d.lastAttemptAt = s.now()
	d.betweenAttempts = false
	return &attempt{delivery: d, startedAt: d.lastAttemptAt, finished: make(chan struct{})}
}

// Take implements proposal.Group. It seals the batch, and encodes the unsettled commands. From here on, they count as in
// flight: a caller that withdraws can no longer be told that its commands were not executed.
func (a *attempt) Take() (entries [][]byte) {
	s := a.sender
	s.mu.Lock()
	defer s.mu.Unlock()
	a.seal()
	a.withSchema = !s.schemaAnnounced.Load()
	a.spans, a.count = a.findSpans()
	for i, part := range a.spans {
		entry := a.encode(part, a.withSchema && i == 0)
		// Each command has passed the size check on its own, but the envelope adds to it.
		if a.sizeErr = s.cfg.CheckSize(entry); a.sizeErr != nil {
			if a.count > 1 {
				a.sizeErr = errs.ErrCannotBatch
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

// findSpans groups the unsettled commands into runs of consecutive positions. An envelope has only its first sequence
// number, so each gap that a withdrawn command has left begins a new span.
func (a *attempt) findSpans() (spans []span, count int) {
	end := -1 // the position that would continue the last span; none does at first
	for i := range a.pending {
		if i != end {
			spans = append(spans, span{start: i})
		}
		spans[len(spans)-1].count++
		count++
		end = i + 1
	}
	return spans, count
}

// encode returns the envelope for a span. A command's sequence number is that of the batch plus its position.
func (a *attempt) encode(part span, withSchema bool) []byte {
	cfg, commands := &a.sender.cfg, a.commands[part.start:]
	head := a.head
	head.Sequence += uint64(part.start)
	return cfg.Machine.EncodeBatch(head, cfg.KeyLimits, withSchema, part.count, func(i int) *typed.Draft { return &commands[i].draft })
}

// decodeResponses turns the results of Config.Propose, one for each span, into one response for each command. It also
// reports their log index to Config.OnResponse.
func (a *attempt) decodeResponses(results [][]byte) (responses [][]byte, err error) {
	s := a.sender
	var index uint64
	responses = make([][]byte, 0, a.count)
	for i, part := range a.spans {
		if responses, index, err = s.cfg.Machine.AppendResponses(responses, results[i], part.count); err != nil {
			return nil, errs.OutcomeUnknown(err)
		}
	}
	// All responses are from the same log entry, so the first one speaks for the others. If it cannot be decoded, the
	// caller of that command finds out and reports it.
	first, _ := typed.DecodeResponse(responses[0])
	if first.NeedsSchema {
		return nil, errNeedsSchema
	}
	s.cfg.OnResponse(index)
	if a.withSchema {
		s.schemaAnnounced.Store(true)
	}
	return responses, nil
}

// end records the outcome of the attempt, and settles its commands if err is nil. It returns how long each command has
// waited for this attempt. After an unknown outcome, the commands that were in flight stay marked as MaybeExecuted,
// whatever happens to later attempts.
func (a *attempt) end(responses [][]byte, err error) (waits []time.Duration) {
	s := a.sender
	now, unknown := s.now(), errors.Is(err, errs.ErrOutcomeUnknown)
	s.mu.Lock()
	defer s.mu.Unlock()
	a.final = err == nil && a.part.count == 0
	close(a.finished)
	a.betweenAttempts = true
	// If the attempt failed before Take, the batch is still open. A later caller must not inherit this attempt's error.
	a.stopGrowing()
	waits = make([]time.Duration, 0, a.count)
	for _, c := range a.pending {
		waits = append(waits, now-max(c.addedAt, a.startedAt))
		c.MaybeExecuted = c.MaybeExecuted || (c.inFlight && unknown)
		c.inFlight = false
	}
	if err == nil {
		a.settleCommands(responses)
	} else if !needsReencoding(err) && !isRejection(err) {
		a.lastErr = err
	}
	return waits
}

// settleCommands gives each command that was sent its response, unless its caller has withdrawn it since.
func (a *attempt) settleCommands(responses [][]byte) {
	for _, part := range a.spans {
		for i := range part.count {
			if c := &a.commands[part.start+i]; !c.settled {
				c.settle(responses[i], nil)
			}
		}
		responses = responses[part.count:]
	}
}

// AwaitCallers implements proposal.MultiCallerGroup. It waits for the callers only if this attempt wakes them. Otherwise,
// they may stay blocked until a later attempt, which needs the queue to go on.
func (a *attempt) AwaitCallers() {
	<-a.finished
	if a.final {
		a.waiters.Wait()
	}
}
