package typed

import "sync"

// Numbers assigns numbers to a writer's commands, and tracks the lowest one that is still pending.
type Numbers struct {
	mu      sync.Mutex
	last    uint64
	lowest  uint64 // lowest number in waiting
	waiting map[uint64]bool
}

func (n *Numbers) Next() (number, answered uint64) {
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

func (n *Numbers) End(number uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.waiting, number)
	for n.lowest < n.last && !n.waiting[n.lowest] {
		n.lowest++
	}
}
