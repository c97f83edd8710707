package raftstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/sender"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Thousands of callers wait in this file, and the collector scans the stack of each. So the way from Do to Ticket.Wait is short.

func (r *replicated) newSender() *sender.Sender {
	return sender.New(sender.Config{
		Machine:                r.machine.Machine,
		KeyLimits:              typed.KeyLimits{RetentionMs: r.cfg.KeyRetention.Milliseconds(), MaxKeys: r.cfg.MaxKeys},
		HasFormat2:             func() bool { return r.versions.dataFormat() >= format.DataFormat2 },
		CommittedIndex:         func() uint64 { return max(r.applier.applied.get(), r.latest.get()) },
		CheckSize:              r.proposer.checkSize,
		IsLeader:               r.IsLeader,
		Propose:                r.proposer.proposeGroup,
		Retry:                  func(ctx context.Context, try func() error) error { return Retry(ctx, r.Store, try) },
		OnResponse:             r.latest.raise,
		OnResponseWithoutIndex: r.askForIndex,
		ObserveAttempt:         r.proposer.countProposals,
		ReleaseWindow:          r.leaveWindow,
	})
}

// askForIndex brings r.latest up to date. The results of commands are valid even if that fails.
func (r *replicated) askForIndex(ctx context.Context) {
	_ = Retry(ctx, r.Store, func() error {
		at, err := r.reads.join(ctx, r.Store, false)
		r.latest.raise(at.Index)
		return err
	})
}

// commands has the commands of one call of Do, DoWithKey or DoAll, and their outcomes.
type commands interface {
	// at returns pointers to a command, to its result and to its error.
	at(i int) (command, result any, err *error)
}

type oneCommand[C, R any] struct {
	command C
	Outcome[R]
}

func (c *oneCommand[C, R]) at(int) (command, result any, err *error) {
	return &c.command, &c.Result, &c.Err
}

type manyCommands[C, R any] struct {
	commands []C
	outcomes []Outcome[R]
}

func (c *manyCommands[C, R]) at(i int) (command, result any, err *error) {
	return &c.commands[i], &c.outcomes[i].Result, &c.outcomes[i].Err
}

// request is such a call. It sends its commands in chunks, one at a time, so that they keep their order when they are repeated.
type request struct {
	commands
	count int
	key   string
	// refusedKinds has the reasons why commands of these kinds cannot be sent.
	refusedKinds map[string]error

	next      int // the first command without an outcome
	renewed   int // the latest command that was sent again under a new number
	chunkSize int // the most commands in the next chunk
}

// Every node keeps the answers to a chunk until the next one arrives. So the first chunk is small, and each later one is
// at most chunkGrowth times as large as the last, and expected to return at most chunkAnswerBytes.
const (
	firstChunk       = 128
	chunkGrowth      = 4
	chunkAnswerBytes = 4 << 20
)

// resize chooses the size of the next chunk from the latest answers.
func (q *request) resize(chunk []sender.Command) {
	bytes := 0
	for i := range chunk {
		bytes += len(chunk[i].Response)
	}
	fitting := chunkAnswerBytes / (bytes/len(chunk) + 1)
	q.chunkSize = max(1, min(fitting, chunkGrowth*len(chunk), proposal.MaxCommands))
}

// settle sets the error of the next command.
func (q *request) settle(err error) {
	_, _, into := q.at(q.next)
	*into = err
	q.next++
}

// stop sets the error of all remaining commands.
func (q *request) stop(err error) {
	for q.next < q.count {
		q.settle(err)
	}
}

// execute gives each command an outcome. The key may be empty.
func (r *replicated) execute(ctx context.Context, c commands, count int, key string) {
	q := request{commands: c, count: count, key: key, renewed: -1, chunkSize: firstChunk}
	if r.machine.program.Timers != nil {
		r.awaitFeature(ctx, typed.FeatureTimers)
	}
	if len(r.machine.program.Kinds) > 0 {
		r.checkKinds(ctx, &q)
	}
	for q.next < q.count {
		if ticket, sent := r.sendChunk(ctx, &q); sent {
			r.receiveChunk(ctx, &q, ticket.Wait(ctx))
		}
	}
}

// sendChunk sends the next commands, or else gives at least one of them an error.
func (r *replicated) sendChunk(ctx context.Context, q *request) (ticket sender.Ticket, sent bool) {
	drafts := make([]typed.Draft, 1)
	var size proposal.Size
	room, err := r.window.Acquire(ctx, func() proposal.Size {
		if count := min(q.chunkSize, q.count-q.next); count > 1 {
			drafts = make([]typed.Draft, count)
		}
		size = r.fill(drafts, q)
		return size
	})
	switch {
	case err != nil:
		err, room = errs.ErrNotAccepted, 0
	case size.Commands == 0:
		return ticket, false
	case r.node.Gate.Ctx.Err() != nil:
		err = ErrClosed
	case ctx.Err() != nil:
		err = ctx.Err()
	default:
		return r.sender.Add(drafts[:size.Commands], size, room), true
	}
	r.window.Release(room)
	q.stop(r.explain(ctx, err))
	return ticket, false
}

// fill encodes commands until the chunk is full, or one of them is rejected. That one gets its error when it is the first.
func (r *replicated) fill(drafts []typed.Draft, q *request) (size proposal.Size) {
	for i := range drafts {
		err := r.encode(&drafts[i], q, q.next+i)
		if err != nil && i == 0 {
			q.settle(err)
		}
		added := sender.SizeOf(&drafts[i])
		if err != nil || (i > 0 && !size.FitsWith(added)) {
			break
		}
		size = size.Plus(added)
		if !size.FitsWith(added) { // a similar command would be encoded in vain
			break
		}
	}
	return size
}

func (r *replicated) encode(draft *typed.Draft, q *request, i int) error {
	command, _, _ := q.at(i)
	if c, ok := command.(*Command); ok && q.refusedKinds[c.Kind()] != nil {
		return q.refusedKinds[c.Kind()]
	}
	if err := r.machine.Encode(draft, command, q.key); err != nil {
		return fmt.Errorf("%w: %w", ErrDataLoss, err)
	}
	r.sender.PrepareDraft(draft, command)
	return r.proposer.checkLength(draft.Size())
}

// receiveChunk passes the outcomes of a chunk on.
func (r *replicated) receiveChunk(ctx context.Context, q *request, chunk []sender.Command) {
	for i := range chunk {
		if c := &chunk[i]; c.Err != nil {
			q.settle(r.explain(ctx, c.Err))
		} else if !r.receive(ctx, q, chunk[i:]) {
			return
		}
	}
	switch last := &chunk[len(chunk)-1]; {
	case q.next == q.count:
	case last.Err == nil || last.Refused:
		q.resize(chunk)
	case errors.Is(last.Err, ErrOutcomeUnknown):
		q.stop(r.explain(ctx, sender.ErrNotSent))
	default:
		q.stop(r.explain(ctx, last.Err))
	}
}

// receive settles the first of the remaining commands of a chunk. It returns false if they must be sent again, because this node was
// too far behind to prove that they are new. Now it knows a later index.
func (r *replicated) receive(ctx context.Context, q *request, rest []sender.Command) bool {
	var a typed.Response
	err := a.Decode(rest[0].Response)
	switch {
	case err != nil:
		q.settle(r.explain(ctx, errs.OutcomeUnknown(err)))
	case a.Expired && q.renewed != q.next && !slices.ContainsFunc(rest, mayHaveRun):
		q.renewed = q.next
		return false
	default:
		command, result, _ := q.at(q.next)
		q.settle(r.decodeResult(command, &a, errorOf(&a), result))
	}
	return true
}

func mayHaveRun(c sender.Command) bool {
	if c.Err != nil {
		return errors.Is(c.Err, ErrOutcomeUnknown)
	}
	a, err := typed.DecodeResponse(c.Response)
	return c.MaybeExecuted || err != nil || !a.Expired
}
