package outbox

import (
	"cmp"

	"github.com/tidwall/btree"
)

// retryQueue has the retries that are due. By arrival alone, one slip would put a key behind all that keep failing.
// By promise alone, a key that has failed often could wait for ever. So the two orders take turns.
type retryQueue struct {
	next, other *btree.BTreeG[*lane]
	arrivals    int
}

func newRetryQueue() *retryQueue {
	byPromise := func(a, b *lane) bool {
		return cmp.Or(cmp.Compare(a.suspicion, b.suspicion), cmp.Compare(b.serial, a.serial)) < 0
	}
	byArrival := func(a, b *lane) bool { return a.arrival < b.arrival }
	return &retryQueue{next: btree.NewBTreeG(byPromise), other: btree.NewBTreeG(byArrival)}
}

func (q *retryQueue) len() int { return q.next.Len() }

func (q *retryQueue) push(l *lane) {
	q.arrivals++
	l.arrival = q.arrivals
	q.next.Set(l)
	q.other.Set(l)
}

func (q *retryQueue) pop() *lane {
	l, _ := q.next.PopMin()
	q.other.Delete(l)
	q.next, q.other = q.other, q.next
	return l
}
