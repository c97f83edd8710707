package sender

import (
	"slices"
)

// sequencer assigns a range of sequence numbers to each batch of a client session, and tracks the lowest number that may
// still be retried. The state machine drops the cached responses below that number, and no longer executes such commands. A
// range ends as a whole, so an entry that arrives after its callers have given up is never executed in part.
type sequencer struct {
	last    uint64   // the highest number assigned so far; the first is 1
	pending []uint64 // the first number of each range that has not ended, in ascending order
}

// reserve assigns count new numbers. It returns the first of them, which must later be passed to end, and the lowest number
// of all pending ranges.
func (n *sequencer) reserve(count int) (first, lowest uint64) {
	first = n.last + 1
	n.last += uint64(count)
	n.pending = append(n.pending, first)
	return first, n.pending[0]
}

// end records that the range that begins at first will not be proposed again. It ignores a range that is not pending.
func (n *sequencer) end(first uint64) {
	if i, found := slices.BinarySearch(n.pending, first); found {
		n.pending = slices.Delete(n.pending, i, i+1)
	}
}
