package typed

import (
	"cmp"
	"slices"
	"sync"
)

// Numbers assigns ranges of numbers to a writer's commands, and tracks the lowest one that is still pending. A range
// ends as a whole, so an entry that arrives after its caller has given up is never executed in part.
type Numbers struct {
	mu     sync.Mutex
	last   uint64
	ranges []numberRange // from the lowest one that is pending
}

type numberRange struct {
	first   uint64
	pending bool
}

// Reserve returns the first of count new numbers, which must be passed to End, and the lowest number that is pending.
func (n *Numbers) Reserve(count int) (first, answered uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	first = n.last + 1
	n.last += uint64(count)
	n.ranges = append(n.ranges, numberRange{first: first, pending: true})
	return first, n.ranges[0].first
}

// End records that the commands of a range will not be proposed again.
func (n *Numbers) End(first uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	i, _ := slices.BinarySearchFunc(n.ranges, first, func(r numberRange, first uint64) int { return cmp.Compare(r.first, first) })
	n.ranges[i].pending = false
	for len(n.ranges) > 0 && !n.ranges[0].pending {
		n.ranges = n.ranges[1:]
	}
}
