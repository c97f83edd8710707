package outbox

import (
	"cmp"

	"github.com/tidwall/btree"
)

// retryQueue holds the lanes whose retries are due. It alternates between two orders, because each has a flaw. In order
// of arrival, a key that has failed once waits behind all those that keep failing. In order of penalty, which favors
// the lowest and then the newest lane, a key that has failed often could wait forever.
type retryQueue struct {
	next, other *btree.BTreeG[*lane] // the same lanes in both orders; pop takes from next, and swaps the two
	arrivals    int                  // counts the calls of push
}

// newRetryQueue returns an empty queue, whose first pop takes the order of penalty.
func newRetryQueue() *retryQueue {
	byPenalty := func(a, b *lane) bool {
		return cmp.Or(cmp.Compare(a.penalty, b.penalty), cmp.Compare(b.serial, a.serial)) < 0
	}
	byArrival := func(a, b *lane) bool { return a.arrival < b.arrival }
	return &retryQueue{next: btree.NewBTreeG(byPenalty), other: btree.NewBTreeG(byArrival)}
}

func (q *retryQueue) len() int { return q.next.Len() }

// push adds a lane. Its penalty must not change while it is queued, because that is a key of the trees.
func (q *retryQueue) push(l *lane) {
	q.arrivals++
	l.arrival = q.arrivals
	q.restore(l)
}

// restore adds a lane that remove has taken out, at its place in the order of arrival.
func (q *retryQueue) restore(l *lane) {
	q.next.Set(l)
	q.other.Set(l)
}

// pop removes and returns the next lane. The queue must not be empty.
func (q *retryQueue) pop() *lane {
	l, _ := q.next.PopMin()
	q.other.Delete(l)
	q.next, q.other = q.other, q.next
	return l
}

// remove removes a lane, and reports whether it was queued.
func (q *retryQueue) remove(l *lane) bool {
	q.other.Delete(l)
	_, queued := q.next.Delete(l)
	return queued
}
