// Package proposal collects commands into batches. A log entry or a call to the leader costs far more than a command in
// it, so commands that arrive while others are in flight wait, and then travel together.
package proposal

import (
	"context"
	"slices"
	"sync"
)

// The limits of a batch. A single group may exceed them.
const (
	// MaxCommands is limited because a node applies an entry without a pause.
	MaxCommands = 2048
	MaxBytes    = 1 << 20
	// Overhead is the most that a command grows on its way into a log entry.
	Overhead = LengthSize + MaxStamp
	// MaxStamp is how many bytes a stamp may add. That of a Replicated needs more than a raftstore.Stamper is promised.
	MaxStamp = 96
)

// Prepare copies the commands of a batch, and returns the function that sends the copy. It runs while the queue is locked.
type Prepare func(commands [][]byte) Send

// Send sends a batch. It must call finish once, then or later, with an error or with a result for each command.
// ctx ends when all callers have left.
type Send func(ctx context.Context, finish func(results [][]byte, err error))

// Queue is safe for concurrent use. Its cost per command does not depend on how many are waiting.
type Queue struct {
	prepare     Prepare
	maxInFlight int

	mu       sync.Mutex
	waiting  []*batch // oldest first
	inFlight int
	sending  bool // a goroutine is calling a Send, and will then look for the next batch
	lastSize int  // how many commands the latest batch had
}

// NewQueue returns a queue that sends at most maxInFlight batches at a time, and one more if that is full.
func NewQueue(maxInFlight int, prepare Prepare) *Queue {
	return &Queue{prepare: prepare, maxInFlight: maxInFlight}
}

// Separate returns an empty queue that sends its batches in the same way.
func (q *Queue) Separate() *Queue { return NewQueue(q.maxInFlight, q.prepare) }

type batch struct {
	// These are guarded by Queue.mu.
	commands  [][]byte     // owned by the callers; nil once they have been copied
	withdrawn map[int]bool // by position in commands
	bytes     int
	callers   int
	cancel    context.CancelFunc // nil until the batch is sent

	done    chan struct{} // closed when results and err are set
	results [][]byte      // by position in commands
	err     error
}

// Ticket stands for a group of commands in a queue.
type Ticket struct {
	queue      *Queue
	batch      *batch
	start, end int
}

// Add queues a group of commands, which stay together and in order. The caller must not change them until Done is closed
// or Leave has returned.
func (q *Queue) Add(group [][]byte) Ticket {
	bytes := sizeOf(group)
	q.mu.Lock()
	b := q.batchWithRoom(len(group), bytes)
	t := Ticket{queue: q, batch: b, start: len(b.commands), end: len(b.commands) + len(group)}
	b.commands = append(b.commands, group...)
	b.bytes += bytes
	b.callers++
	q.unlockAndSend()
	return t
}

func sizeOf(group [][]byte) (bytes int) {
	for _, command := range group {
		bytes += len(command) + Overhead
	}
	return bytes
}

func (q *Queue) batchWithRoom(commands, bytes int) *batch {
	if n := len(q.waiting); n > 0 {
		last := q.waiting[n-1]
		if len(last.commands)+commands <= MaxCommands && last.bytes+bytes <= MaxBytes {
			return last
		}
	}
	b := &batch{commands: make([][]byte, 0, q.lastSize), done: make(chan struct{})}
	q.waiting = append(q.waiting, b)
	return b
}

// unlockAndSend sends the batches that are ready, in order, and unlocks the queue.
func (q *Queue) unlockAndSend() {
	for !q.sending && q.ready() {
		b := q.waiting[0]
		q.waiting = slices.Delete(q.waiting, 0, 1)
		q.inFlight++
		send := q.prepare(b.remaining())
		q.lastSize, b.commands = len(b.commands), nil
		ctx, cancel := context.WithCancel(context.Background())
		b.cancel, q.sending = cancel, true
		q.mu.Unlock()

		send(ctx, func(results [][]byte, err error) {
			cancel()
			b.finish(results, err)
			q.mu.Lock()
			q.inFlight--
			q.unlockAndSend()
		})

		q.mu.Lock()
		q.sending = false
	}
	q.mu.Unlock()
}

// ready reports whether the oldest batch should be sent. One that is full gains nothing by waiting, so it may exceed the
// limit. The disks and the network then work on it while the one before is applied.
func (q *Queue) ready() bool {
	full := len(q.waiting) > 1
	return len(q.waiting) > 0 && q.inFlight < q.maxInFlight || full && q.inFlight == q.maxInFlight
}

// remaining returns the commands that have not been withdrawn.
func (b *batch) remaining() [][]byte {
	if len(b.withdrawn) == 0 {
		return b.commands
	}
	var rest [][]byte
	for i, command := range b.commands {
		if !b.withdrawn[i] {
			rest = append(rest, command)
		}
	}
	return rest
}

func (b *batch) finish(results [][]byte, err error) {
	defer close(b.done)
	b.results, b.err = results, err
	if err != nil || len(b.withdrawn) == 0 {
		return
	}
	b.results = make([][]byte, len(results)+len(b.withdrawn))
	for i := range b.results {
		if !b.withdrawn[i] {
			b.results[i], results = results[0], results[1:]
		}
	}
}

// Done returns a channel that is closed when the commands have an outcome.
func (t Ticket) Done() <-chan struct{} { return t.batch.done }

// Outcome returns the results of the commands, or the error of their batch. Done must be closed.
func (t Ticket) Outcome() ([][]byte, error) {
	if t.batch.err != nil {
		return nil, t.batch.err
	}
	return t.batch.results[t.start:t.end:t.end], nil
}

// Leave is for a caller that stops waiting. It reports whether its commands have been sent. If not, they never will be.
func (t Ticket) Leave() (sent bool) {
	q, b := t.queue, t.batch
	q.mu.Lock()
	defer q.mu.Unlock()
	b.callers--
	sent = b.cancel != nil
	switch {
	case sent && b.callers == 0:
		b.cancel()
	case sent:
	case b.callers == 0:
		q.waiting = slices.DeleteFunc(q.waiting, func(other *batch) bool { return other == b })
	default:
		b.withdraw(t.start, t.end)
	}
	return sent
}

func (b *batch) withdraw(start, end int) {
	if b.withdrawn == nil {
		b.withdrawn = make(map[int]bool)
	}
	b.bytes -= sizeOf(b.commands[start:end])
	for i := start; i < end; i++ {
		b.commands[i], b.withdrawn[i] = nil, true
	}
}

// Load returns how many commands are waiting, and how many batches are in flight.
func (q *Queue) Load() (waiting, inFlight int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, b := range q.waiting {
		waiting += len(b.commands) - len(b.withdrawn)
	}
	return waiting, q.inFlight
}
