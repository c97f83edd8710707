package shuffle

import (
	"sync"
	"time"
)

// budget limits the total memory of all connections. When it runs out, the connection that has gone longest
// without progress is closed: a client that sends half a request and stalls must not lock the others out.
type budget struct {
	limit int64

	mu    sync.Mutex
	used  int64
	holds map[*hold]struct{} // the holds that currently have memory
}

func (b *budget) inUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// stallTimeout is how long a connection may hold memory without progress before it can be closed.
const stallTimeout = time.Second

// hold is one connection's share of a budget; see wire.Budget.
type hold struct {
	budget *budget
	close  func()
	// The budget's lock guards the fields below.
	bytes  int64
	since  time.Time // time of the last progress
	closed bool
}

func (h *hold) Acquire(n int64) bool {
	b := h.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.used+n > b.limit && b.closeSlowest(h) {
	}
	if h.closed || b.used+n > b.limit {
		return false
	}
	if h.bytes == 0 {
		if b.holds == nil {
			b.holds = make(map[*hold]struct{})
		}
		b.holds[h] = struct{}{}
		h.since = time.Now()
	}
	h.bytes += n
	b.used += n
	return true
}

func (h *hold) Release(n int64) {
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	h.release(min(n, h.bytes)) // a closed hold has already released everything
}

func (h *hold) release(n int64) {
	h.bytes -= n
	h.budget.used -= n
	if h.bytes == 0 {
		delete(h.budget.holds, h)
	}
}

// progress records that the client is making progress.
func (h *hold) progress(now time.Time) {
	h.budget.mu.Lock()
	defer h.budget.mu.Unlock()
	h.since = now
}

// closeSlowest closes the slowest connection other than h's, if it has been stalled for long enough.
func (b *budget) closeSlowest(h *hold) bool {
	var slowest *hold
	for o := range b.holds {
		if o != h && (slowest == nil || o.since.Before(slowest.since)) {
			slowest = o
		}
	}
	if slowest == nil || time.Since(slowest.since) < stallTimeout {
		return false
	}
	slowest.closed = true
	slowest.release(slowest.bytes)
	slowest.close()
	return true
}
