// Package proposal collects commands into batches. A log entry or a call to the leader costs far more than a command in
// it, so commands that arrive while others are in flight wait, and then travel together.
//
// A node has two queues, one for the calls to the leader and one for its log; see raftstore/propose.go. They are the second and
// third stages of batching on the write path, after package sender. To this package, a command is any byte string for the state
// machine, and may be a whole batch of the sender.
package proposal

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// The limits of a batch. A single group may exceed them.
const (
	// MaxCommands bounds the number of commands, because a node applies an entry without a pause.
	MaxCommands = 2048
	// MaxBytes bounds Size.Bytes.
	MaxBytes = 1 << 20
	// MaxCommandOverhead is the most that a command grows on its way into a log entry.
	MaxCommandOverhead = LengthSize + MaxStampBytes
	// MaxStampBytes is how many bytes a stamp may add. The stamp of a Replicated needs more than the 64 that
	// raftstore.Stamper allows.
	MaxStampBytes = 96
)

// Group is a list of commands that stay together and in order. It is the unit that a Queue batches, withdraws and returns
// results for.
type Group interface {
	// Size returns the current size of the group.
	Size() Size
	// Take returns the encoded commands when they are about to be sent. There may be none left. It is called with the
	// queue's lock held, and once more each time that the group is added again.
	Take() [][]byte
}

// MultiCallerGroup is a Group that stands for many callers, such as an attempt of package sender. The group tracks those
// callers, and the queue does not. They are likely to send more commands as soon as they have their results; see
// Queue.finishBatch.
type MultiCallerGroup interface {
	Group
	// AwaitCallers is called when the group has its results. It returns once all of the group's callers are running again.
	AwaitCallers()
}

// Commands is a Group whose commands are already encoded.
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
	Bytes    int  // including MaxCommandOverhead for each command
	Growing  bool // a group may gain commands until it is taken
}

// Plus returns the combined size of s and other.
func (s Size) Plus(other Size) Size {
	return Size{Commands: s.Commands + other.Commands, Bytes: s.Bytes + other.Bytes, Growing: s.Growing || other.Growing}
}

// FitsWith reports whether s and other fit into one batch. A growing group may reach the limits on its own after it was
// added, so a batch holds at most one, and stays within twice the limits.
func (s Size) FitsWith(other Size) bool {
	return s.Commands+other.Commands <= MaxCommands && s.Bytes+other.Bytes <= MaxBytes && (!s.Growing || !other.Growing)
}

// PrepareFunc copies the commands of a batch, and returns the function that sends the copy. It is called with the queue's
// lock held, so no group can be withdrawn, and no bytes can be reused, until it returns.
type PrepareFunc func(commands [][]byte) SendFunc

// SendFunc sends a batch. It must call finish exactly once, before or after it returns, with an error or with a result for
// each command. It is called without the queue's lock. ctx ends when all groups of the batch have been withdrawn.
type SendFunc func(ctx context.Context, finish func(results [][]byte, err error))

// Queue joins groups into batches while earlier batches are in flight. It has no timer and no loop of its own: a batch is
// sent by whichever call makes it ready, which is Add or the finish function of an earlier batch.
//
// Batches are sent in the order in which they were opened, and the commands of a group are never split between batches. A
// Queue is safe for concurrent use, and its cost per command does not depend on how many are waiting.
type Queue struct {
	prepare     PrepareFunc
	maxInFlight int
	hasNext     atomic.Bool // the result of HasNextBatch; updated by unlock

	mu             sync.Mutex // guards the fields below, and the batches
	batches        []*batch   // not sent yet, oldest first; all but the last are full
	inFlight       int        // batches that were sent and have not finished
	sending        bool       // a goroutine is calling a SendFunc, and will then look for the next batch
	awaitsCallers  bool       // the batch that was sent last has a multiCaller
	lastGroupCount int        // number of groups in that batch; sizes the next one's slice
}

// batch is the groups that are sent together, in one log entry or one call to the leader.
type batch struct {
	// These are guarded by Queue.mu.
	groups []queuedGroup
	size   Size
	// waitingGroups counts the groups whose Ticket has not been withdrawn. A group counts once, however many callers it
	// stands for.
	waitingGroups int
	multiCaller   MultiCallerGroup   // the last one in groups that has several commands, if any; set by take
	cancel        context.CancelFunc // ends the context of the SendFunc; nil until the batch is sent

	done    chan struct{} // closed when results and err are set
	results [][]byte
	err     error
}

// queuedGroup is a group's place in a batch.
type queuedGroup struct {
	group      Group // nil once it is taken or withdrawn
	size       Size  // at the time of Add
	start, end int   // the group's range in batch.results; set by take
}

// NewQueue returns a queue that has at most maxInFlight batches in flight, or one more if that batch is full.
func NewQueue(maxInFlight int, prepare PrepareFunc) *Queue {
	return &Queue{prepare: prepare, maxInFlight: maxInFlight}
}

// CloneEmpty returns an empty queue that sends its batches in the same way.
func (q *Queue) CloneEmpty() *Queue { return NewQueue(q.maxInFlight, q.prepare) }

// Add queues a group, and may send its batch before it returns. The group's bytes must not change until the Ticket's Done
// is closed or its Withdraw has returned.
func (q *Queue) Add(group Group) Ticket {
	size := group.Size()
	q.mu.Lock()
	b := q.batchWithSpace(size)
	t := Ticket{queue: q, batch: b, position: len(b.groups)}
	b.groups = append(b.groups, queuedGroup{group: group, size: size})
	b.size = b.size.Plus(size)
	b.waitingGroups++
	q.unlockAndSend()
	return t
}

// batchWithSpace returns the newest batch if a group of this size fits into it, or else opens another. The caller holds
// q.mu.
func (q *Queue) batchWithSpace(size Size) *batch {
	if n := len(q.batches); n > 0 && q.batches[n-1].size.FitsWith(size) {
		return q.batches[n-1]
	}
	b := &batch{groups: make([]queuedGroup, 0, q.lastGroupCount), done: make(chan struct{})}
	q.batches = append(q.batches, b)
	return b
}

// unlockAndSend sends the batches that are ready, and releases q.mu, which the caller holds. The lock is not held during a
// SendFunc. q.sending then keeps other goroutines, and a finish function that is called at once, from sending the next
// batch out of turn.
func (q *Queue) unlockAndSend() {
	for !q.sending && q.ready() {
		b := q.batches[0]
		q.batches = slices.Delete(q.batches, 0, 1)
		q.inFlight++
		q.lastGroupCount = len(b.groups)
		send := sendNothing
		if commands := b.take(); len(commands) > 0 {
			send = q.prepare(commands)
		}
		q.awaitsCallers = b.multiCaller != nil
		ctx, cancel := context.WithCancel(context.Background())
		b.cancel = cancel
		q.sending = true
		q.unlock()

		send(ctx, func(results [][]byte, err error) {
			cancel()
			b.results, b.err = results, err
			close(b.done)
			q.finishBatch(b)
		})

		q.mu.Lock()
		q.sending = false
	}
	q.unlock()
}

// ready reports whether the oldest batch should be sent now. A full batch gains nothing by waiting, so one such batch may
// exceed maxInFlight. The disks and the network then work on it while the previous one is being applied. The caller holds
// q.mu.
func (q *Queue) ready() bool {
	return (len(q.batches) > 0 && q.inFlight < q.maxInFlight) || (q.oldestIsFull() && q.inFlight == q.maxInFlight)
}

// oldestIsFull reports whether the oldest batch is full, which is why a second one was opened. The caller holds q.mu.
func (q *Queue) oldestIsFull() bool { return len(q.batches) > 1 }

// take collects the commands of the groups that have not been withdrawn, and records where each group's results will be.
func (b *batch) take() [][]byte {
	commands := make([][]byte, 0, len(b.groups))
	for i := range b.groups {
		if g := &b.groups[i]; g.group != nil {
			if multi, ok := g.group.(MultiCallerGroup); ok && multi.Size().Commands > 1 {
				b.multiCaller = multi
			}
			g.start = len(commands)
			commands = append(commands, g.group.Take()...)
			g.end = len(commands)
			g.group = nil
		}
	}
	return commands
}

// sendNothing is the SendFunc of a batch whose groups had no commands left.
func sendNothing(_ context.Context, finish func([][]byte, error)) { finish(nil, nil) }

// finishBatch frees the slot of a batch that has its outcome, and sends the next.
//
// If the batch has woken the callers of a MultiCallerGroup, and the next batch is not full, finishBatch first lets those
// callers run, so that their next commands can join it. Callers in a loop would otherwise stay in two sets, each of which
// waits for the other's entry.
func (q *Queue) finishBatch(ended *batch) {
	q.mu.Lock()
	if ended.multiCaller == nil || ended.err != nil || q.oldestIsFull() {
		q.inFlight--
		q.unlockAndSend()
		return
	}
	q.unlock()
	go func() {
		ended.multiCaller.AwaitCallers()
		q.mu.Lock()
		q.inFlight--
		q.unlockAndSend()
	}()
}

// HasNextBatch reports whether a batch will be sent as soon as the one in flight has finished. It takes no lock, so it
// never waits for a PrepareFunc.
func (q *Queue) HasNextBatch() bool { return q.hasNext.Load() }

// unlock updates q.hasNext, and releases q.mu. Use it instead of q.mu.Unlock.
func (q *Queue) unlock() {
	q.hasNext.Store(len(q.batches) > 0 && q.inFlight == 1 && !q.awaitsCallers)
	q.mu.Unlock()
}

// Stats returns how many commands are waiting, and how many batches are in flight.
func (q *Queue) Stats() (waiting, inFlight int) {
	q.mu.Lock()
	defer q.unlock()
	for _, b := range q.batches {
		for _, g := range b.groups {
			if g.group != nil {
				waiting += g.group.Size().Commands
			}
		}
	}
	return waiting, q.inFlight
}

// Ticket is the handle on a group that was added to a queue.
type Ticket struct {
	queue    *Queue
	batch    *batch
	position int // in batch.groups
}

// Done returns a channel that is closed when the group's batch has an outcome.
func (t Ticket) Done() <-chan struct{} { return t.batch.done }

// Outcome returns the results of the group's commands, or the error of their batch. Done must be closed.
func (t Ticket) Outcome() ([][]byte, error) {
	if t.batch.err != nil {
		return nil, t.batch.err
	}
	g := &t.batch.groups[t.position]
	return t.batch.results[g.start:g.end:g.end], nil
}

// Withdraw tells the queue that nobody waits for the group any more. It reports whether the group has been sent. If not, it
// never will be. Withdrawing the last group of a batch drops the batch, or cancels its SendFunc. Call it at most once.
func (t Ticket) Withdraw() (sent bool) {
	q, b := t.queue, t.batch
	q.mu.Lock()
	defer q.unlock()
	b.waitingGroups--
	sent = b.cancel != nil
	switch {
	case sent && b.waitingGroups == 0:
		b.cancel()
	case sent:
	case b.waitingGroups == 0:
		q.batches = slices.DeleteFunc(q.batches, func(other *batch) bool { return other == b })
	default:
		b.withdraw(&b.groups[t.position])
	}
	return sent
}

// withdraw removes a group from a batch that has not been sent, and frees its bytes. Its commands still count, because that
// count also bounds the length of b.groups.
func (b *batch) withdraw(g *queuedGroup) {
	b.size.Bytes -= g.size.Bytes
	b.size.Growing = b.size.Growing && !g.size.Growing
	g.group = nil
}
