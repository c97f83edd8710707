package raftstore

import "sync"

// numbers numbers the commands of a writer, and knows up to which one all have been answered.
type numbers struct {
	mu      sync.Mutex
	last    uint64
	lowest  uint64 // of those that are waiting for an answer
	waiting map[uint64]bool
}

func (n *numbers) next() (number, answered uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waiting == nil {
		n.waiting = make(map[uint64]bool)
	}
	if len(n.waiting) == 0 {
		n.lowest = n.last + 1
	}
	n.last++
	n.waiting[n.last] = true
	return n.last, n.lowest
}

func (n *numbers) end(number uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.waiting, number)
	for n.lowest < n.last && !n.waiting[n.lowest] {
		n.lowest++
	}
}
