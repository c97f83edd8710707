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
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/sender"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Thousands of callers wait in this file, and the collector scans the stack of each. So the way from Do to Ticket.Wait is short.

// Do executes a command exactly once and returns its result. It works on any node, and waits for a
// leader if there is none, or until ctx ends; then the error wraps ctx.Err().
//
// A *CommandError comes from your apply function. ErrOutcomeUnknown means that the command may have
// been executed, or still may be, even after later ones, because ctx ended or this node was closed; together with
// ErrResultLost, it was executed. With any other error, such as ErrDataLoss, it was not executed and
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
// Release 0.5.0 of this package kept none, so for its keys, a command of another type counts as a repetition.
//
// A key is forgotten after Config.KeyRetention. If there are more than Config.MaxKeys, the oldest is dropped earlier,
// and the node logs a warning. If the keys' results exceed 64 MiB, a repetition of the oldest ones returns ErrResultLost.
//
// The release that starts to use keys must raise Config.Version, to at least 2.
//
// Errors: ErrInvalidKey; ErrTooOld until all members support keys; and those of Do.
func (r *Replicated[S, C, R]) DoWithKey(ctx context.Context, key string, command C) (result R, err error) {
	if err := r.inner.checkKey(ctx, key); err != nil {
		return result, err
	}
	c := &oneCommand[C, R]{command: command}
	r.inner.execute(ctx, c, 1, key)
	return c.Result, c.Err
}

// Outcome is what Do would have returned for a command of DoAll.
type Outcome[R any] struct {
	Result R
	Err    error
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
//
// While the leader runs release 0.5.0 or earlier of this package, a follower sends the commands one at a time.
func (r *Replicated[S, C, R]) DoAll(ctx context.Context, commands []C) ([]Outcome[R], error) {
	outcomes := make([]Outcome[R], len(commands))
	r.inner.execute(ctx, &manyCommands[C, R]{commands, outcomes}, len(commands), "")
	var failures firstErrors
	for i := range outcomes {
		failures.note(i, outcomes[i].Err)
	}
	return outcomes, cmp.Or(failures.other, failures.ofApply)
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

// maxKeyBytes is the maximum length of an idempotency key.
const maxKeyBytes = 256

func (r *replicated) checkKey(ctx context.Context, key string) error {
	if key == "" || len(key) > maxKeyBytes || !utf8.ValidString(key) {
		return fmt.Errorf("%w: it must be 1 to %d bytes of UTF-8", ErrInvalidKey, maxKeyBytes)
	}
	return r.awaitKeys(ctx)
}

// awaitKeys returns an error unless all members support keys.
func (r *replicated) awaitKeys(ctx context.Context) error {
	if !r.machine.InUse(typed.FeatureKeys) {
		if err := r.linearize(ctx); err != nil { // this node may lag
			return err
		}
		r.awaitFeature(ctx, typed.FeatureKeys)
		if err := r.versions.checkFeature(typed.FeatureKeys); err != nil {
			return err
		}
	}
	return nil
}

// A follower gets the results of its commands before it has applied them. Thousands of callers would then take the
// processor from the one goroutine that applies the log, and the node would fall ever further behind. So commands keep
// their room in the window until this node has applied them.

// backlogPatience ends the wait for a node that applies nothing for this long. It must still be able to forward commands.
const backlogPatience = 500 * time.Millisecond

// backlog has the room of the commands that have ended, but that this node has yet to apply.
type backlog struct {
	mu       sync.Mutex
	room     int64
	draining bool // drainBacklog is running
}

// take returns all room. If there is none, the caller must stop draining.
func (b *backlog) take() (room int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	room, b.room = b.room, 0
	b.draining = room > 0
	return room
}

// leaveWindow frees the room of commands that have ended, now or when this node has applied them.
func (r *replicated) leaveWindow(room int64) {
	if r.applier.applied.get() >= r.latest.get() {
		r.window.Release(room)
		return
	}
	b := &r.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	b.room += room
	if !b.draining {
		b.draining = true
		go r.drainBacklog() // not in the node's Background, because callers may still arrive after Close
	}
}

func (r *replicated) drainBacklog() {
	for room := r.backlog.take(); room > 0; room = r.backlog.take() {
		r.awaitApplied(r.latest.get())
		r.window.Release(room)
	}
}

// awaitApplied returns when this node has reached a log index, has stopped making progress, or is closing.
func (r *replicated) awaitApplied(index uint64) {
	for {
		before := r.applier.progress()
		ctx, cancel := context.WithTimeout(context.Background(), backlogPatience)
		err := r.applier.applied.wait(ctx, index, r.node.Closing)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || r.applier.progress() == before {
			return
		}
	}
}

// CommandError is returned by Do if the apply function returned an error. errors.Is matches that
// error, and those that it wraps, by their texts. errors.As can't match them, and the command's result
// is the zero value. If callers need details, return them as a result, without an error.
type CommandError struct {
	Text   string
	causes *[]string // a pointer, so that the struct is comparable
}

func (e *CommandError) Error() string { return e.Text }

// Is reports whether target has the text of the error, or of one that it wrapped. The command may
// have run on another node, which has only sent the texts.
func (e *CommandError) Is(target error) bool {
	text := typed.ToValidUTF8(target.Error())
	return text == e.Text || e.causes != nil && slices.Contains(*e.causes, text)
}

// lostResult is ErrResultLost with the reason.
type lostResult string

var _ interface{ Unwrap() []error } = lostResult("")

func (e lostResult) Error() string { return ErrResultLost.Error() + ": " + string(e) }
func (lostResult) Unwrap() []error { return []error{ErrResultLost, ErrOutcomeUnknown} }

func errorOf(a *typed.Response) error {
	switch {
	case a.Expired:
		return errs.OutcomeUnknown(errors.New("the cluster has forgotten this node's latest commands"))
	case a.KeyForgotten:
		return errs.ErrKeyForgotten
	case a.KeyReused && a.LostReason != "":
		return fmt.Errorf("%w: it was used for a different command %s; if this is the same request, it was executed then, "+
			"so don't send it with a new key", ErrInvalidKey, a.LostReason)
	case a.KeyReused:
		return fmt.Errorf("%w: it was used for a different command; repeat that command exactly, or use a new key", ErrInvalidKey)
	case a.KeyUnverified:
		return errs.OutcomeUnknown(errors.New(a.LostReason + "; nothing was executed now, so read the state to find out what the first command was"))
	case a.LostReason != "":
		return lostResult(a.LostReason)
	case a.Error != nil && a.Causes != nil:
		return &CommandError{*a.Error, new(a.Causes)}
	case a.Error != nil:
		return &CommandError{Text: *a.Error}
	}
	return nil
}

// decodeResult decodes the result of a command into a zero value, unless the command has failed.
func (r *replicated) decodeResult(command any, a *typed.Response, failure error, into any) error {
	if failure != nil {
		return failure
	}
	if err := r.machine.DecodeResult(command, a, into); err != nil {
		return lostResult(err.Error())
	}
	return nil
}

// firstErrors has the first error of each kind among the commands of a DoAll.
type firstErrors struct{ ofApply, other error }

func (f *firstErrors) note(i int, err error) {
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

// explain adds the reason why retrying stopped to err.
func (r *replicated) explain(ctx context.Context, err error) error {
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
