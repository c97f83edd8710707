package raftstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// request has the commands of one call of Do, DoWithKey or DoAll.
type request struct {
	count   int
	command func(i int) any // returns a pointer
	key     *typed.Key
	// deliver gets the answer or the error of each command, in order.
	deliver func(i int, answer typed.Answer, err error)
	// refusedKinds has the reasons why commands of these kinds cannot be sent.
	refusedKinds map[string]error
}

// chunk has consecutive commands of a request, which go into the same log entry if the leader allows that.
// A request has only one chunk in flight, so its commands keep their order when they are proposed again.
type chunk struct {
	entries [][]byte    // of the commands without an outcome
	numbers typed.Range // zero until it is filled
	bytes   int
	// rejected is why the command after the entries cannot be proposed, or nil.
	rejected error
	// uncertain is how many of the entries may be in the log from an earlier attempt.
	uncertain int
	oneByOne  bool
}

// do executes one command. It takes pointers to the command and to its result.
func (r *replicated) do(ctx context.Context, command, result any, key *typed.Key) (err error) {
	r.execute(ctx, &request{
		count: 1, key: key,
		command: func(int) any { return command },
		deliver: func(_ int, answer typed.Answer, failure error) {
			err = r.decodeResult(command, answer, failure, result)
		},
	})
	return err
}

// execute delivers an outcome for every command of a request.
func (r *replicated) execute(ctx context.Context, q *request) {
	if r.machine.program.Timers != nil {
		r.awaitFeature(ctx, typed.FeatureTimers)
	}
	if len(r.machine.program.Kinds) > 0 {
		r.checkKinds(ctx, q)
	}
	p := progress{request: q, renewed: -1, chunkSize: firstChunk}
	for p.next < q.count {
		err := r.executeChunk(ctx, &p)
		for err != nil && p.next < q.count {
			p.fail(err)
		}
	}
}

// progress is how far a request has got.
type progress struct {
	*request
	next      int // the first command without an outcome
	renewed   int // the latest command that was encoded for a second time; see errRenew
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
func (p *progress) resize(answers [][]byte) {
	bytes := 0
	for _, a := range answers {
		bytes += len(a)
	}
	fitting := chunkAnswerBytes / (bytes/len(answers) + 1)
	p.chunkSize = max(1, min(fitting, chunkGrowth*len(answers), proposal.MaxCommands))
}

// settle delivers the outcome of the next command.
func (p *progress) settle(a typed.Answer, err error) {
	p.deliver(p.next, a, err)
	p.next++
}

func (p *progress) fail(err error) { p.settle(typed.Answer{}, err) }

// errRenew means that this node was too far behind to prove that a command is new. Now it knows a later index.
var errRenew = errors.New("the command needs a new entry")

// executeChunk executes the next commands. An error is the outcome of all commands that have none yet.
func (r *replicated) executeChunk(ctx context.Context, p *progress) error {
	var c chunk
	defer func() {
		if c.numbers.First != 0 {
			r.numbers.End(c.numbers)
		}
	}()
	room, err := r.window.Enter(ctx, func() [][]byte {
		r.fill(&c, p)
		return c.entries
	})
	if err != nil {
		return r.explain(ctx, errNotAccepted)
	}
	defer r.leaveWindow(room)
	for len(c.entries) > 0 && err == nil {
		err = r.send(ctx, &c, p)
	}
	if errors.Is(err, errRenew) {
		return nil
	}
	if err == nil && c.rejected != nil {
		p.fail(c.rejected)
	}
	return err
}

// fill encodes commands until the chunk is full, or one of them is rejected.
func (r *replicated) fill(c *chunk, p *progress) {
	head := typed.EntryHead{Writer: r.writer, Since: max(r.applier.applied.get(), r.latest.get())}
	size := min(p.chunkSize, p.count-p.next)
	c.numbers, head.Answered = r.numbers.Reserve(size)
	c.entries = make([][]byte, 0, size)
	for i := range size {
		head.Number = c.numbers.First + uint64(i)
		entry, err := r.encode(head, p.command(p.next+i), p.request)
		if err != nil {
			c.rejected = err
			return
		}
		bytes := len(entry) + proposal.Overhead
		if c.bytes > 0 && c.bytes+bytes > proposal.MaxBytes {
			return
		}
		c.entries = append(c.entries, entry)
		c.bytes += bytes
		if c.bytes+bytes > proposal.MaxBytes { // a similar command would be encoded in vain
			return
		}
	}
}

func (r *replicated) encode(head typed.EntryHead, command any, q *request) (entry []byte, err error) {
	if c, ok := command.(*Command); ok && q.refusedKinds[c.Kind()] != nil {
		return nil, q.refusedKinds[c.Kind()]
	}
	data, err := r.machine.Commands.Encode(command)
	if err != nil {
		return nil, fmt.Errorf("%w: in the command, %w", ErrDataLoss, err)
	}
	if r.sendsBatches() {
		entry = r.machine.EncodeBatch(head, q.key, data)
	} else {
		entry = r.machine.EncodeFormat1(head, q.key, command, data)
	}
	// propose checks this too, but the whole chunk would then be sent one by one.
	if err := r.checkSize(entry); err != nil {
		return nil, err
	}
	if typed.IsTooDeep(data, q.key) {
		return nil, fmt.Errorf("%w: the command is nested too deeply to be read again", ErrDataLoss)
	}
	return entry, nil
}

// send settles at least the first entry of a chunk, unless it returns an error or has to describe its types first.
func (r *replicated) send(ctx context.Context, c *chunk, p *progress) error {
	var answers [][]byte
	var last error
	err := Retry(ctx, r.Store, func() error {
		answers, last = r.attempt(ctx, c)
		return last
	})
	if err != nil {
		return r.giveUp(ctx, c, p, err, last)
	}
	p.resize(answers)
	for _, data := range answers {
		a, err := r.decodeAnswer(ctx, data)
		if err != nil {
			p.fail(r.explain(ctx, err))
		} else if a.Undescribed { // so are the later ones, and an earlier attempt may still have been executed
			r.announcer.repeat(ctx)
			return nil
		} else if a.Forgotten && c.uncertain == 0 && p.renewed != p.next {
			p.renewed = p.next
			return errRenew // the later entries cannot prove it either, so none of them was executed
		} else {
			p.settle(a, errorOf(a))
		}
		c.dropFirst()
	}
	return nil
}

// attempt proposes the entries of a chunk, or only the first if they cannot travel together.
func (r *replicated) attempt(ctx context.Context, c *chunk) ([][]byte, error) {
	if !typed.IsBatch(c.entries[0]) && r.sendsBatches() {
		for i, entry := range c.entries {
			c.entries[i] = r.machine.AsBatch(entry)
		}
	}
	group := c.entries
	if c.oneByOne {
		group = group[:1]
	}
	answers, err := r.proposeDescribed(ctx, group)
	switch {
	case errors.Is(err, errs.ErrOneByOne):
		c.oneByOne = true
		return r.attempt(ctx, c)
	case errors.Is(err, ErrOutcomeUnknown):
		c.uncertain = max(c.uncertain, len(group))
	}
	return answers, err
}

// giveUp handles the error of Retry. last is that of the last attempt.
func (r *replicated) giveUp(ctx context.Context, c *chunk, p *progress, err, last error) error {
	refused := errors.Is(last, ErrDataLoss) || errors.Is(last, ErrTooLarge) || errors.Is(last, ErrTooOld)
	if c.uncertain == 0 && refused && (c.oneByOne || len(c.entries) == 1) { // the leader objects to this command alone
		p.fail(r.explain(ctx, err))
		c.dropFirst()
		return nil
	}
	if c.uncertain == 0 {
		return r.explain(ctx, err)
	}
	if !errors.Is(err, ErrOutcomeUnknown) {
		err = errs.Unknown(err)
	}
	err = r.explain(ctx, err)
	for range c.uncertain {
		p.fail(err)
	}
	return r.explain(ctx, errNotSent)
}

var errNotSent = errors.New("raftstore: not executed, because the outcome of an earlier command is unknown")

func (c *chunk) dropFirst() {
	c.entries = c.entries[1:]
	c.uncertain = max(0, c.uncertain-1)
}

func (r *replicated) decodeAnswer(ctx context.Context, data []byte) (typed.Answer, error) {
	a, err := typed.DecodeAnswer(data)
	if err != nil {
		return a, errs.Unknown(err)
	}
	if a.Index == 0 { // the leader's release doesn't report the index; the result is valid even if this fails
		_ = Retry(ctx, r.Store, func() error {
			at, err := r.reads.join(ctx, r.Store, false)
			a.Index = at.Index
			return err
		})
	}
	r.latest.raise(a.Index)
	return a, nil
}
