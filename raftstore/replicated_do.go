package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/sender"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// This file is the start of the write path of a Replicated. A command travels from Do to the disk as follows:
//
//  1. This file encodes it on the caller's goroutine, and waits for space in the proposal.Window, which bounds the node's
//     memory.
//  2. Package sender gives it a sequence number in this node's client session, and retries it until it has a response.
//  3. propose.go forwards it to the leader if necessary. The leader stamps it and puts it into a log entry.
//  4. raftnode.Node.Enqueue hands the entry to raft.
//  5. Raft calls workaround.Log.StoreLogs, which writes the entry. A leader whose followers keep up writes in the
//     background, so that replication begins at once. internal/storage/log_layers.go lists the layers from there
//     to the disk.
//
// Once the entry is committed, applier.go applies it on every node, and the leader's result returns the same way.
//
// Commands are batched in three stages, each of which shares a different cost:
//
//   - A batch of the sender joins the commands of this node's callers. They share one envelope, one goroutine that retries
//     them, and one record of cached responses in the state.
//   - On a follower, the queue proposer.toLeader joins what is waiting to be forwarded, so that it shares one call to the
//     leader.
//   - On the leader, the queue proposer.toLog joins the proposals of all nodes, so that they share one log entry, and thus
//     one sync and one round of replication.
//
// No stage uses a timer. A batch grows while it waits for those ahead of it, so a lone command is not delayed.

// Do executes a command exactly once and returns its result. It works on any node, and waits for a
// leader if there is none, or until ctx ends; then the error wraps ctx.Err().
//
// A *CommandError comes from your apply function. ErrOutcomeUnknown means that the command may have
// been executed, or still may be, even after later ones, for example because ctx ended or this node was closed;
// together with ErrResultLost, it was executed. With any other error, such as ErrDataLoss, it was not executed and
// never will be.
//
// Commands that are sent at the same time share log entries, so many callers reach a far higher rate than one. A node works
// on about 16,000 commands or 64 MiB at a time. Further callers wait for their turn, or until ctx ends.
func (r *Replicated[S, C, R]) Do(ctx context.Context, command C) (R, error) {
	c := &oneCommand[C, R]{command: command}
	r.inner.execute(ctx, c, 1, "")
	return c.Result, c.Err
}

// DoWithKey is like Do, but executes at most one command for each idempotency key, so that a client can repeat a
// request through any node. A repetition returns the first result or *CommandError. A key is 1 to 256 bytes of UTF-8.
// All callers share the keys, so prefix them with the user if they come from several.
//
// A different command with the same key returns ErrInvalidKey. To tell that after an upgrade has changed the command's type,
// the nodes keep the latest 32 MiB of commands with their keys. For an older one, the call then returns ErrOutcomeUnknown.
//
// A key is remembered for Config.KeyRetention. Only the latest Config.MaxKeys results are kept, up to 64 MiB, and a repetition
// of an older command returns ErrResultLost.
//
// Errors: ErrInvalidKey, ErrTooManyKeys, and those of Do.
func (r *Replicated[S, C, R]) DoWithKey(ctx context.Context, key string, command C) (result R, err error) {
	if err := checkKey(key); err != nil {
		return result, err
	}
	c := &oneCommand[C, R]{command: command}
	r.inner.execute(ctx, c, 1, key)
	return c.Result, c.Err
}

// Outcome is what Do would have returned for a command of DoAll.
type Outcome[R any] struct {
	Result R     // valid only if Err is nil
	Err    error // see Do for what it says about the command
}

// DoAll executes many commands, much faster than a loop over Do. They are executed in the given order, each exactly
// once, even if the leader changes. It returns an Outcome for each command. Its error is the first one that
// doesn't come from apply, or else the first that does. So if it wraps a *CommandError, all commands were executed.
//
// The commands are not atomic. Those of other callers may be executed between them, and readers may see the state in
// between. A command that fails, because apply returns an error or because it cannot be stored, doesn't stop the others.
//
// If DoAll has to stop, for example because ctx ends, up to 2,048 commands may have ErrOutcomeUnknown, and the rest get an
// error without it. Earlier commands stay executed. So judge each outcome on its own, as you would an error of Do, to
// decide what to send again.
func (r *Replicated[S, C, R]) DoAll(ctx context.Context, commands []C) ([]Outcome[R], error) {
	outcomes := make([]Outcome[R], len(commands))
	r.inner.execute(ctx, &manyCommands[C, R]{commands, outcomes}, len(commands), "")
	var failures firstErrors
	for i := range outcomes {
		failures.record(i, outcomes[i].Err)
	}
	return outcomes, cmp.Or(failures.other, failures.ofApply)
}

// execute runs the count commands of one call in order, and stores an outcome for each in c. key is the idempotency key, or
// empty. Only one chunk is outstanding at a time, so a retry can never overtake a later command of the same call.
//
// Thousands of callers may be blocked here, and the garbage collector scans the stack of each. That is why execute calls
// Ticket.Wait itself, after sendChunk has returned, and keeps the stack shallow.
func (r *replicated) execute(ctx context.Context, c commands, count int, key string) {
	req := request{commands: c, count: count, key: key, resent: noneResent, chunkSize: firstChunkSize}
	if r.machine.program.Timers != nil {
		r.awaitTimers(ctx)
	}
	if len(r.machine.program.Kinds) > 0 {
		r.checkKinds(ctx, &req)
	}
	for req.next < req.count {
		if ticket, sent := r.sendChunk(ctx, &req); sent {
			r.receiveChunk(ctx, &req, ticket.Wait(ctx))
		}
	}
}

// sendChunk encodes the next chunk of req, waits for space in the window, and passes the chunk to the sender, the next
// stage of the write path. If sent is false, at least one command has been given an error instead, so execute always makes
// progress.
func (r *replicated) sendChunk(ctx context.Context, req *request) (ticket sender.Ticket, sent bool) {
	drafts := make([]typed.Draft, 1)
	var size proposal.Size
	space, err := r.window.Acquire(ctx, func() proposal.Size {
		if count := min(req.chunkSize, req.count-req.next); count > 1 {
			drafts = make([]typed.Draft, count)
		}
		size = r.fill(drafts, req)
		return size
	})
	switch {
	case err != nil:
		err = errs.ErrNotAccepted
		space = 0 // a failed Acquire has taken none
	case size.Commands == 0: // fill has rejected the first command
		return ticket, false
	case r.node.Gate.Ctx.Err() != nil:
		err = ErrClosed
	case ctx.Err() != nil:
		err = ctx.Err()
	default:
		return r.sender.Add(drafts[:size.Commands], size, space), true
	}
	r.window.Release(space)
	req.failRemaining(r.withStopReason(ctx, err))
	return ticket, false
}

// fill encodes the next commands of req into drafts until the chunk is full or a command is rejected, and returns the size
// of the chunk. Commands are settled in order, so a rejected command gets its error only once it is the first of a chunk.
func (r *replicated) fill(drafts []typed.Draft, req *request) (size proposal.Size) {
	for i := range drafts {
		err := r.encode(&drafts[i], req, req.next+i)
		if err != nil && i == 0 {
			req.settle(err)
		}
		added := sender.SizeOf(&drafts[i])
		if err != nil || (i > 0 && !size.FitsWith(added)) {
			break
		}
		size = size.Plus(added)
		if !size.FitsWith(added) { // if the next command is as large, encoding it would be in vain
			break
		}
	}
	return size
}

// encode fills draft with command i of req. An error means that the command can never be sent.
func (r *replicated) encode(draft *typed.Draft, req *request, i int) error {
	command, _, _ := req.at(i)
	if c, ok := command.(*Command); ok && req.rejectedKinds[c.Kind()] != nil {
		return req.rejectedKinds[c.Kind()]
	}
	if err := r.machine.Encode(draft, command, req.key); err != nil {
		return fmt.Errorf("%w: %w", ErrDataLoss, err)
	}
	return r.proposer.checkLength(draft.Size())
}

// newSender creates this node's client session, and connects it to the next stage of the write path, proposer.proposeGroup.
func (r *replicated) newSender() *sender.Sender {
	return sender.New(sender.Config{
		Machine:        r.machine.Machine,
		KeyLimits:      typed.KeyLimits{RetentionMs: r.cfg.KeyRetention.Milliseconds(), MaxKeys: r.cfg.MaxKeys},
		CommittedIndex: func() uint64 { return max(r.applier.applied.get(), r.observedIndex.get()) },
		CheckSize:      r.proposer.checkSize,
		IsLeader:       r.IsLeader,
		Propose:        r.proposer.proposeGroup,
		Retry:          func(ctx context.Context, try func() error) error { return Retry(ctx, r.Store, try) },
		OnResponse:     r.observedIndex.raise,
		ObserveAttempt: r.proposer.countProposals,
		ReleaseWindow:  r.releaseWindow,
	})
}

// receiveChunk settles the commands of a chunk with the sender's outcomes, and decides whether req continues. It stops
// after a failure that concerns more than one command. In particular, nothing is sent after a command with an unknown
// outcome, which might yet be executed and would then be out of order.
func (r *replicated) receiveChunk(ctx context.Context, req *request, chunk []sender.Command) {
	for i := range chunk {
		if c := &chunk[i]; c.Err != nil {
			req.settle(r.withStopReason(ctx, c.Err))
		} else if !r.receive(ctx, req, chunk[i:]) {
			return
		}
	}
	switch last := &chunk[len(chunk)-1]; {
	case req.next == req.count:
	case last.Err == nil || last.Rejected:
		req.resize(chunk)
	case errors.Is(last.Err, ErrOutcomeUnknown):
		req.failRemaining(r.withStopReason(ctx, sender.ErrNotSent))
	default:
		req.failRemaining(r.withStopReason(ctx, last.Err))
	}
}

// receive decodes the response to rest[0], where rest is the unsettled end of a chunk, and settles that command.
//
// It returns false instead if all of rest must be sent again under new sequence numbers. That is the case if the state
// machine reported them as expired, although no attempt can have executed them: this node was only too far behind to prove
// that they are new. The response has told it a later index, so each command gets one more try.
func (r *replicated) receive(ctx context.Context, req *request, rest []sender.Command) bool {
	var resp typed.Response
	err := resp.Decode(rest[0].Response)
	switch {
	case err != nil:
		req.settle(r.withStopReason(ctx, errs.OutcomeUnknown(err)))
	case resp.Expired && req.resent != req.next && !slices.ContainsFunc(rest, mayHaveRun):
		req.resent = req.next
		return false
	default:
		command, result, _ := req.at(req.next)
		req.settle(r.decodeResult(command, &resp, errorOf(&resp), result))
	}
	return true
}

// mayHaveRun reports whether any attempt may have executed c. If so, sending it under a new sequence number could execute
// it twice.
func mayHaveRun(c sender.Command) bool {
	if c.Err != nil {
		return errors.Is(c.Err, ErrOutcomeUnknown)
	}
	resp, err := typed.DecodeResponse(c.Response)
	return c.MaybeExecuted || err != nil || !resp.Expired
}

// commands holds the commands of one call of Do, DoWithKey or DoAll, and their outcomes. It hides their types, so that the
// write path needs no type parameters.
type commands interface {
	// at returns pointers to a command, to its result and to its error.
	at(i int) (command, result any, err *error)
}

// oneCommand implements commands for Do and DoWithKey.
type oneCommand[C, R any] struct {
	command C
	Outcome[R]
}

func (c *oneCommand[C, R]) at(int) (command, result any, err *error) {
	return &c.command, &c.Result, &c.Err
}

// manyCommands implements commands for DoAll.
type manyCommands[C, R any] struct {
	commands []C
	outcomes []Outcome[R]
}

func (c *manyCommands[C, R]) at(i int) (command, result any, err *error) {
	return &c.commands[i], &c.outcomes[i].Result, &c.outcomes[i].Err
}

// request is the progress of one call of Do, DoWithKey or DoAll. Only the caller's goroutine uses it.
type request struct {
	commands
	count int
	key   string // the idempotency key, or ""
	// rejectedKinds has, by name, the kinds that cannot be sent because a member does not know them; see checkKinds.
	rejectedKinds map[string]error

	next      int // position of the first command without an outcome
	resent    int // position of the latest command that was resent under a new sequence number, or noneResent
	chunkSize int // maximum number of commands in the next chunk
}

// noneResent is request.resent until a command has been resent.
const noneResent = -1

// Every node caches the responses to a chunk until the next chunk arrives, and their size is not known in advance. So the
// first chunk has only firstChunkSize commands. Each later one has at most chunkGrowth times as many as the last, and is sized
// to return at most chunkResponseBytes.
const (
	firstChunkSize     = 128
	chunkGrowth        = 4
	chunkResponseBytes = 4 << 20
)

// resize chooses the size of the next chunk from the average size of the responses to the latest one.
func (req *request) resize(chunk []sender.Command) {
	responseBytes := 0
	for i := range chunk {
		responseBytes += len(chunk[i].Response)
	}
	fitting := chunkResponseBytes / (responseBytes/len(chunk) + 1)
	req.chunkSize = max(1, min(fitting, chunkGrowth*len(chunk), proposal.MaxCommands))
}

// settle records err, which may be nil, as the outcome of the next command, and moves past that command.
func (req *request) settle(err error) {
	_, _, errSlot := req.at(req.next)
	*errSlot = err
	req.next++
}

// failRemaining settles all remaining commands with err.
func (req *request) failRemaining(err error) {
	for req.next < req.count {
		req.settle(err)
	}
}

// maxKeyBytes is the maximum length of an idempotency key.
const maxKeyBytes = 256

// checkKey returns an error if key is malformed.
func checkKey(key string) error {
	if key == "" || len(key) > maxKeyBytes || !utf8.ValidString(key) {
		return fmt.Errorf("%w: it must be 1 to %d bytes of UTF-8", ErrInvalidKey, maxKeyBytes)
	}
	return nil
}

// backlogTimeout is how long the backlog holds on to its space while this node applies nothing. A node that has stopped
// applying must still be able to forward commands.
const backlogTimeout = 500 * time.Millisecond

// backlog holds the window space of commands that have their responses, but that this node has yet to apply.
//
// A follower gets responses from the leader before it has applied the commands itself. If their space were freed at once,
// thousands of callers would take the processor from the one goroutine that applies the log, and the node would fall ever
// further behind. Holding the space back slows the callers down to the speed of that goroutine.
type backlog struct {
	mu       sync.Mutex
	space    int64 // in the units of proposal.Window
	draining bool  // drainBacklog is running
}

// take empties the backlog and returns its space. If that is 0, the caller must stop draining.
func (b *backlog) take() (space int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	space, b.space = b.space, 0
	b.draining = space > 0
	return space
}

// releaseWindow frees the window space of settled commands: at once if this node has applied them, or else through the
// backlog. It does not block, because the sender may call it with its lock held.
func (r *replicated) releaseWindow(space int64) {
	if r.applier.applied.get() >= r.observedIndex.get() {
		r.window.Release(space)
		return
	}
	b := &r.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	b.space += space
	if !b.draining {
		b.draining = true
		go r.drainBacklog() // not in the node's Background, because callers may still arrive after Close
	}
}

// drainBacklog frees the backlog's space as this node catches up, and returns when none is left.
func (r *replicated) drainBacklog() {
	for space := r.backlog.take(); space > 0; space = r.backlog.take() {
		r.awaitApplied(r.observedIndex.get())
		r.window.Release(space)
	}
}

// awaitApplied returns when this node has reached a log index, has stopped making progress, or is closing.
func (r *replicated) awaitApplied(index uint64) {
	for {
		before := r.applier.progress()
		ctx, cancel := context.WithTimeout(context.Background(), backlogTimeout)
		err := r.applier.applied.wait(ctx, index, r.node.Closing)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || r.applier.progress() == before {
			return
		}
	}
}

// decodeResult returns failure if that is not nil. Otherwise, it decodes the command's result into the zero value that
// dst points to. The command has been executed by then, so a decoding error is an ErrResultLost.
func (r *replicated) decodeResult(command any, resp *typed.Response, failure error, dst any) error {
	if failure != nil {
		return failure
	}
	if err := r.machine.DecodeResult(command, resp, dst); err != nil {
		return lostResult(err.Error())
	}
	return nil
}

// firstErrors has the first error from the apply function, and the first other error, among the commands of a DoAll.
type firstErrors struct{ ofApply, other error }

// record keeps err, the outcome of command i, if it is the first of its class.
func (f *firstErrors) record(i int, err error) {
	if err == nil {
		return
	}
	first := &f.other
	if _, ok := errors.AsType[*CommandError](err); ok {
		first = &f.ofApply
	}
	if *first == nil {
		*first = fmt.Errorf("commands[%d]: %w", i, err)
	}
}

// withStopReason adds to err why the call stopped retrying: the node has failed or is closing, or ctx has ended. The result
// matches ErrOutcomeUnknown whenever err does.
func (r *replicated) withStopReason(ctx context.Context, err error) error {
	if failure := r.Err(); failure != nil {
		if failure = fmt.Errorf("%w: %w", ErrClosed, failure); errors.Is(err, ErrOutcomeUnknown) {
			return errs.OutcomeUnknown(failure)
		}
		return failure
	}
	causes := []error{ctx.Err()}
	select {
	case <-r.node.Closing:
		causes = append(causes, ErrClosed)
	default:
	}
	for _, cause := range causes {
		if cause != nil && !errors.Is(err, cause) {
			err = fmt.Errorf("%w: %w", err, cause)
		}
	}
	return err
}
