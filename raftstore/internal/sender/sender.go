// Package sender executes the commands of a Replicated exactly once. Callers only add their commands to the open batch, and wait.
// One goroutine for each batch numbers it, proposes it, and repeats it if necessary. See typed/DESIGN.md.
package sender

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// Config connects a Sender with its node. Only the functions with a context may block: the others can run while the Sender is locked.
type Config struct {
	Machine   *typed.Machine
	KeyLimits typed.KeyLimits
	// HasFormat2 reports whether this node knows that the cluster has data format 2.
	HasFormat2 func() bool
	// CommittedIndex returns a log index that is committed.
	CommittedIndex func() uint64
	// CheckSize returns an error for an entry or a batch that the leader would refuse.
	CheckSize func(data []byte) error
	// IsLeader reports whether this node is the leader. Otherwise, commands are forwarded.
	IsLeader func() bool
	// Propose makes one attempt, and Retry is raftstore.Retry.
	Propose func(ctx context.Context, group proposal.Group, leads bool) (results [][]byte, err error)
	Retry   func(ctx context.Context, try func() error) error
	// OnResponse gets the log index of answers before any caller does.
	OnResponse func(index uint64)
	// OnResponseWithoutIndex follows if the leader's release doesn't report it. Callers whose context ends don't wait for it.
	OnResponseWithoutIndex func(ctx context.Context)
	// ObserveAttempt gets the outcome of an attempt, and how long each command has waited for it.
	ObserveAttempt func(leads bool, err error, waits ...time.Duration)
	// ReleaseWindow gets the room of commands that have ended.
	ReleaseWindow func(room int64)
}

// Sender is one writer. It is safe for concurrent use.
type Sender struct {
	cfg       Config
	writer    string // identifies it in the log
	started   time.Time
	work      chan func() // see Work
	switched  atomic.Bool // to data format 2
	announced atomic.Bool // the log is believed to have the description of the types

	mu       sync.Mutex // also guards all batches
	open     *batch     // nil unless one accepts more commands
	lastSize int        // how many commands the latest batch had
	numbers  numbers
}

// New returns a new writer.
func New(cfg Config) *Sender {
	return &Sender{cfg: cfg, writer: rand.Text(), started: time.Now(), work: make(chan func())}
}

// PrepareDraft adds what the cluster's data format needs to the draft of a command. Call it before Add.
func (s *Sender) PrepareDraft(draft *typed.Draft, command any) {
	if s.usesFormat1() {
		s.cfg.Machine.PrepareFormat1(draft, command, s.writer, s.cfg.KeyLimits)
	}
}

// SizeOf returns what a command counts towards the limits of a batch.
func SizeOf(d *typed.Draft) proposal.Size {
	return proposal.Size{Commands: 1, Bytes: d.Size() + proposal.MaxCommandOverhead}
}

// Add sends commands, which are executed in order. size is theirs, and room is passed to Config.Release in the end.
// The caller must call Wait.
func (s *Sender) Add(drafts []typed.Draft, size proposal.Size, room int64) Ticket {
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil || !s.open.size.FitsWith(size) {
		s.openBatch(len(drafts))
	}
	b := s.open
	t := Ticket{batch: b, start: len(b.commands), end: len(b.commands) + len(drafts), room: room}
	for i := range drafts {
		b.commands = append(b.commands, Command{draft: drafts[i], added: now, continues: i > 0})
	}
	b.size = b.size.Plus(size)
	b.room += room
	b.callers++
	b.asleep.Add(1)
	return t
}

func (s *Sender) openBatch(commands int) {
	if s.open != nil {
		s.open.stopGrowing()
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.open = &batch{sender: s, commands: make([]Command, 0, max(commands, s.lastSize)), cancel: cancel, done: make(chan struct{})}
	b := s.open
	run := func() { b.run(ctx) }
	select {
	case s.work <- run:
	default:
		go run()
	}
}

// Run sends batches until done is closed. Those that find it busy get a goroutine of their own, which first has to grow its stack.
func (s *Sender) Run(done <-chan struct{}) {
	for {
		select {
		case run := <-s.work:
			run()
		case <-done:
			return
		}
	}
}

// usesFormat1 reports whether commands may still be sent in data format 1. Once it is false, it stays so.
func (s *Sender) usesFormat1() bool {
	if !s.switched.Load() && s.cfg.HasFormat2() {
		s.switched.Store(true)
	}
	return !s.switched.Load()
}

func (s *Sender) now() time.Duration { return time.Since(s.started) }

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

// numbers assigns ranges of numbers to a writer's batches, and tracks the lowest one that is still pending. A range
// ends as a whole, so an entry that arrives after its callers have given up is never executed in part.
type numbers struct {
	last    uint64
	pending []uint64 // the first number of each range, in order
}

// reserve returns the first of count new numbers, which must be passed to end, and the lowest number that is pending.
func (n *numbers) reserve(count int) (first, lowest uint64) {
	first = n.last + 1
	n.last += uint64(count)
	n.pending = append(n.pending, first)
	return first, n.pending[0]
}

// end records that the commands of a range will not be proposed again.
func (n *numbers) end(first uint64) {
	if i, found := slices.BinarySearch(n.pending, first); found {
		n.pending = slices.Delete(n.pending, i, i+1)
	}
}
