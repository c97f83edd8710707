// Package proposal collects commands into batches. A log entry or a call to the leader costs far more than a command in
// it, so commands that arrive while others are in flight wait, and then travel together.
package proposal

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// The limits of a batch. A single group may exceed them.
const (
	// MaxCommands is limited because a node applies an entry without a pause.
	MaxCommands = 2048
	MaxBytes    = 1 << 20
	// MaxCommandOverhead is the most that a command grows on its way into a log entry.
	MaxCommandOverhead = LengthSize + MaxStampBytes
	// MaxStampBytes is how many bytes a stamp may add. That of a Replicated needs more than a raftstore.Stamper is promised.
	MaxStampBytes = 96
)

// Group has commands that stay together and in order.
type Group interface {
	// Size returns what the group holds now.
	Size() Size
	// Take returns the commands for the machine when they are about to be sent. There may be none left.
	// It runs while the queue is locked, and again if the group is sent again.
	Take() [][]byte
}

// MultiCallerGroup is a Group with many callers. They are likely to send more commands as soon as they have their results.
type MultiCallerGroup interface {
	Group
	// AwaitCallers is called when the group has its results. It returns once all callers are running again.
	AwaitCallers()
}

// Commands is a Group that is already encoded.
type Commands [][]byte

// Size implements Group.
func (c Commands) Size() Size {
	size := Size{Commands: len(c)}
	for _, command := range c {
		size.Bytes += len(command) + MaxCommandOverhead
	}
	return size
}

// Take implements Group.
func (c Commands) Take() [][]byte { return c }

// Size measures a group or a batch.
type Size struct {
	Commands int
	Bytes    int  // with the Overhead of each command
	Growing  bool // commands may be added until it is taken
}

// Plus returns the size of both.
func (s Size) Plus(other Size) Size {
	return Size{Commands: s.Commands + other.Commands, Bytes: s.Bytes + other.Bytes, Growing: s.Growing || other.Growing}
}

// FitsWith reports whether both fit in one batch. That may hold one growing group, and so reach twice the limits.
func (s Size) FitsWith(other Size) bool {
	return s.Commands+other.Commands <= MaxCommands && s.Bytes+other.Bytes <= MaxBytes && (!s.Growing || !other.Growing)
}

// PrepareFunc copies the commands of a batch, and returns the function that sends the copy. It runs while the queue is locked.
type PrepareFunc func(commands [][]byte) SendFunc

// SendFunc sends a batch. It must call finish once, then or later, with an error or with a result for each command.
// ctx ends when all callers have left.
type SendFunc func(ctx context.Context, finish func(results [][]byte, err error))

// Queue is safe for concurrent use. Its cost per command does not depend on how many are waiting.
type Queue struct {
	prepare     PrepareFunc
	maxInFlight int
	nextFollows atomic.Bool
	mu          sync.Mutex
	waiting     []*batch // oldest first
	inFlight    int
	sending     bool // a goroutine is calling a Send, and will then look for the next batch
	crowded     bool // the latest batch has a crowd
	lastSize    int  // how many groups the latest batch had
}

type batch struct {
	// These are guarded by Queue.mu.
	members []member
	size    Size
	callers int
	crowd   MultiCallerGroup   // the last one with several commands, if any
	cancel  context.CancelFunc // nil until the batch is sent

	done    chan struct{} // closed when results and err are set
	results [][]byte
	err     error
}

// member is a group in a batch.
type member struct {
	group      Group // nil once it is taken or withdrawn
	size       Size
	start, end int // of its results
}

// NewQueue returns a queue that sends at most maxInFlight batches at a time, and one more if that is full.
func NewQueue(maxInFlight int, prepare PrepareFunc) *Queue {
	return &Queue{prepare: prepare, maxInFlight: maxInFlight}
}

// CloneEmpty returns an empty queue that sends its batches in the same way.
func (q *Queue) CloneEmpty() *Queue { return NewQueue(q.maxInFlight, q.prepare) }

// Add queues a group. The caller must not change its bytes until Done is closed or Leave has returned.
func (q *Queue) Add(group Group) Ticket {
	size := group.Size()
	q.mu.Lock()
	b := q.batchWithRoom(size)
	t := Ticket{queue: q, batch: b, position: len(b.members)}
	b.members = append(b.members, member{group: group, size: size})
	b.size = b.size.Plus(size)
	b.callers++
	q.unlockAndSend()
	return t
}

func (q *Queue) batchWithRoom(size Size) *batch {
	if n := len(q.waiting); n > 0 && q.waiting[n-1].size.FitsWith(size) {
		return q.waiting[n-1]
	}
	b := &batch{members: make([]member, 0, q.lastSize), done: make(chan struct{})}
	q.waiting = append(q.waiting, b)
	return b
}

// unlockAndSend sends the batches that are ready, in order, and unlocks the queue.
func (q *Queue) unlockAndSend() {
	for !q.sending && q.ready() {
		b := q.waiting[0]
		q.waiting = slices.Delete(q.waiting, 0, 1)
		q.inFlight++
		q.lastSize = len(b.members)
		send := sendNothing
		if commands := b.take(); len(commands) > 0 {
			send = q.prepare(commands)
		}
		q.crowded = b.crowd != nil
		ctx, cancel := context.WithCancel(context.Background())
		b.cancel, q.sending = cancel, true
		q.unlock()

		send(ctx, func(results [][]byte, err error) {
			cancel()
			b.results, b.err = results, err
			close(b.done)
			q.sendAfter(b)
		})

		q.mu.Lock()
		q.sending = false
	}
	q.unlock()
}

// ready reports whether the oldest batch should be sent. One that is full gains nothing by waiting, so it may exceed the
// limit. The disks and the network then work on it while the one before is applied.
func (q *Queue) ready() bool {
	full := len(q.waiting) > 1
	return len(q.waiting) > 0 && q.inFlight < q.maxInFlight || full && q.inFlight == q.maxInFlight
}

// take returns the commands that have not been withdrawn.
func (b *batch) take() [][]byte {
	commands := make([][]byte, 0, len(b.members))
	for i := range b.members {
		if m := &b.members[i]; m.group != nil {
			if crowd, ok := m.group.(MultiCallerGroup); ok && crowd.Size().Commands > 1 {
				b.crowd = crowd
			}
			m.start = len(commands)
			commands = append(commands, m.group.Take()...)
			m.end, m.group = len(commands), nil
		}
	}
	return commands
}

func sendNothing(_ context.Context, finish func([][]byte, error)) { finish(nil, nil) }

// sendAfter makes room for another batch when one has ended. If the next is not full, it first lets a crowd come back to join that.
// Callers in a loop would otherwise stay in two groups, each of which waits for the other's entry.
func (q *Queue) sendAfter(ended *batch) {
	q.mu.Lock()
	if ended.crowd == nil || ended.err != nil || len(q.waiting) > 1 {
		q.inFlight--
		q.unlockAndSend()
		return
	}
	q.unlock()
	go func() {
		ended.crowd.AwaitCallers()
		q.mu.Lock()
		q.inFlight--
		q.unlockAndSend()
	}()
}

// HasNextBatch reports whether a batch will be sent as soon as the one in flight has ended. It never waits for a Prepare.
func (q *Queue) HasNextBatch() bool { return q.nextFollows.Load() }

func (q *Queue) unlock() {
	q.nextFollows.Store(len(q.waiting) > 0 && q.inFlight == 1 && !q.crowded)
	q.mu.Unlock()
}

// Load returns how many commands are waiting, and how many batches are in flight.
func (q *Queue) Load() (waiting, inFlight int) {
	q.mu.Lock()
	defer q.unlock()
	for _, b := range q.waiting {
		for _, m := range b.members {
			if m.group != nil {
				waiting += m.group.Size().Commands
			}
		}
	}
	return waiting, q.inFlight
}

// Ticket stands for a group of commands in a queue.
type Ticket struct {
	queue    *Queue
	batch    *batch
	position int
}

// Done returns a channel that is closed when the commands have an outcome.
func (t Ticket) Done() <-chan struct{} { return t.batch.done }

// Outcome returns the results of the commands, or the error of their batch. Done must be closed.
func (t Ticket) Outcome() ([][]byte, error) {
	if t.batch.err != nil {
		return nil, t.batch.err
	}
	m := &t.batch.members[t.position]
	return t.batch.results[m.start:m.end:m.end], nil
}

// Withdraw is for a caller that stops waiting. It reports whether its commands have been sent. If not, they never will be.
func (t Ticket) Withdraw() (sent bool) {
	q, b := t.queue, t.batch
	q.mu.Lock()
	defer q.unlock()
	b.callers--
	sent = b.cancel != nil
	switch {
	case sent && b.callers == 0:
		b.cancel()
	case sent:
	case b.callers == 0:
		q.waiting = slices.DeleteFunc(q.waiting, func(other *batch) bool { return other == b })
	default:
		b.withdraw(&b.members[t.position])
	}
	return sent
}

// withdraw frees the room of a group, except in the count, which also bounds the list of members.
func (b *batch) withdraw(m *member) {
	b.size.Bytes -= m.size.Bytes
	b.size.Growing = b.size.Growing && !m.size.Growing
	m.group = nil
}
