package typed

import "sync"

// Numbers assigns ranges of numbers to a writer's commands, and tracks the lowest one that is still pending. A range
// ends as a whole, so an entry that arrives after its caller has given up is never executed in part.
type Numbers struct {
	mu      sync.Mutex
	last    uint64
	ranges  []numberRange // from the lowest one that is pending
	dropped uint64        // how many ranges there were before these
}

type numberRange struct {
	first   uint64
	pending bool
}

// Range stands for the numbers of one call of Reserve.
type Range struct {
	First    uint64 // never 0
	position uint64
}

// Reserve returns count new numbers, which must be passed to End, and the lowest number that is pending.
func (n *Numbers) Reserve(count int) (r Range, answered uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	r = Range{First: n.last + 1, position: n.dropped + uint64(len(n.ranges))}
	n.last += uint64(count)
	n.ranges = append(n.ranges, numberRange{first: r.First, pending: true})
	return r, n.ranges[0].first
}

// End records that the commands of a range will not be proposed again.
func (n *Numbers) End(r Range) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ranges[r.position-n.dropped].pending = false
	for len(n.ranges) > 0 && !n.ranges[0].pending {
		n.ranges = n.ranges[1:]
		n.dropped++
	}
}
