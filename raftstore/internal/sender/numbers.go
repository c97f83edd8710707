package sender

import "slices"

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
