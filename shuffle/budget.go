package shuffle

import (
	"sync"
	"time"
)

// budget limits the memory that all connections together use for one purpose. Each connection draws on it through a
// memoryAccount. When the budget runs out, the connection that has gone longest without progress is closed, so that a
// client that sends half a request and stalls cannot lock the others out. A budget is safe for concurrent use.
type budget struct {
	limit int64 // in bytes

	mu       sync.Mutex                  // guards the fields below, and the mutable fields of every account
	used     int64                       // the sum of the accounts' bytes
	accounts map[*memoryAccount]struct{} // the accounts that currently have memory
}

// inUse returns the number of bytes that are currently acquired.
func (b *budget) inUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// stallTimeout is how long a connection must have held memory without progress before it may be evicted.
const stallTimeout = time.Second

// memoryAccount is one connection's share of a budget. It implements shufflewire.Budget.
type memoryAccount struct {
	budget    *budget
	closeConn func() // called on eviction, with budget.mu held, from another connection's goroutine

	// budget.mu guards the fields below.
	bytes        int64     // acquired and not yet released
	lastProgress time.Time // when bytes last rose from zero, or recordProgress was last called
	evicted      bool      // the budget has taken the memory back; Acquire fails from now on
}

// Acquire reserves n bytes, and reports whether it succeeded. If the budget is short, it first evicts stalled
// connections. It never waits for memory.
func (a *memoryAccount) Acquire(n int64) bool {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.used+n > b.limit && b.evictSlowest(a) {
		// Keep evicting until n bytes fit, or no stalled connection is left.
	}
	if a.evicted || b.used+n > b.limit {
		return false
	}
	if a.bytes == 0 {
		if b.accounts == nil {
			b.accounts = make(map[*memoryAccount]struct{})
		}
		b.accounts[a] = struct{}{}
		a.lastProgress = time.Now()
	}
	a.bytes += n
	b.used += n
	return true
}

// Release returns n bytes to the budget.
func (a *memoryAccount) Release(n int64) {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.releaseLocked(min(n, a.bytes)) // an evicted account has already released everything
}

// releaseLocked is Release for a caller that holds budget.mu. n must not exceed a.bytes.
func (a *memoryAccount) releaseLocked(n int64) {
	a.bytes -= n
	a.budget.used -= n
	if a.bytes == 0 {
		delete(a.budget.accounts, a)
	}
}

// recordProgress records that the client has made progress, which protects it from eviction for stallTimeout.
func (a *memoryAccount) recordProgress(now time.Time) {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.lastProgress = now
}

// evictSlowest finds the account, other than requester, that has gone longest without progress. If that is at least
// stallTimeout, it takes the account's memory back, closes its connection, and returns true. The caller must hold b.mu.
func (b *budget) evictSlowest(requester *memoryAccount) bool {
	var slowest *memoryAccount
	for other := range b.accounts {
		if other != requester && (slowest == nil || other.lastProgress.Before(slowest.lastProgress)) {
			slowest = other
		}
	}
	if slowest == nil || time.Since(slowest.lastProgress) < stallTimeout {
		return false
	}
	slowest.evicted = true
	slowest.releaseLocked(slowest.bytes)
	slowest.closeConn()
	return true
}
