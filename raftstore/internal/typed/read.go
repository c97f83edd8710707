package typed

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/semaphore"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
)

const (
	// Every change may fulfill any condition. So that many waiters don't slow commands down, they are woken at most
	// once per restPerWaiter times their number, unless there are no more than fewWaiters.
	restPerWaiter = 25 * time.Microsecond
	fewWaiters    = 8
	// firstCheckGrace is how long a Wait whose context has ended still tries to check its condition once.
	firstCheckGrace = 100 * time.Millisecond
)

// readers tracks the program's functions that look at the state.
type readers struct {
	running atomic.Int32
	waiters atomic.Int32 // calls of Wait
	// turn lets one condition at a time queue for the state, so that a command never queues behind all of them.
	turn *semaphore.Weighted

	mu      sync.Mutex
	changed chan struct{} // closed after the next change; nil if nobody waits
	woken   time.Time     // when waiters were last woken
	delayed bool          // a timer will call wake
}

func (r *readers) subscribe() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return r.changed
}

// wake tells the waiters of a change.
func (r *readers) wake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.changed == nil || r.delayed {
		return
	}
	rest := time.Duration(max(0, r.waiters.Load()-fewWaiters))*restPerWaiter - time.Since(r.woken)
	if r.delayed = rest > 0; !r.delayed {
		r.wakeNow()
		return
	}
	time.AfterFunc(rest, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.wakeNow()
	})
}

func (r *readers) wakeNow() {
	close(r.changed)
	r.changed, r.woken, r.delayed = nil, time.Now(), false
}

// HasReaders reports whether one of the program's functions is looking at the state, which holds up commands.
func (m *Machine) HasReaders() bool { return m.readers.running.Load() > 0 }

// View calls read with the state, unless ctx ends first.
func (m *Machine) View(ctx context.Context, read func(state any)) error {
	return m.lend(ctx, shared, read)
}

// Wait returns when the state fulfills a condition, or ctx ends.
func (m *Machine) Wait(ctx context.Context, fulfilled func(state any) bool) error {
	m.readers.waiters.Add(1)
	defer m.readers.waiters.Add(-1)
	changed, err := m.check(ctx, fulfilled)
	if err != nil {
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), firstCheckGrace)
		defer cancel()
		changed, err = m.check(grace, fulfilled)
	}
	for err == nil {
		if changed == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		changed, err = m.check(ctx, fulfilled)
	}
	return ctx.Err()
}

// check returns nil if the state fulfills a condition, or else a channel that is closed after the next change.
// Conditions never run concurrently.
func (m *Machine) check(ctx context.Context, fulfilled func(state any) bool) (changed <-chan struct{}, err error) {
	r := &m.readers
	if err := r.turn.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer r.turn.Release(1)
	err = m.lend(ctx, exclusive, func(state any) {
		if !fulfilled(state) {
			changed = r.subscribe()
		}
	})
	return changed, err
}

func (m *Machine) lend(ctx context.Context, weight int64, use func(state any)) error {
	if err := m.mu.Acquire(ctx, weight); err != nil {
		return err
	}
	defer m.mu.Release(weight)
	m.readers.running.Add(1)
	defer m.readers.running.Add(-1)
	use(m.value)
	return nil
}

// Checksum returns a checksum of the program's state, unless that consists of more than limit values.
func (m *Machine) Checksum(scope fingerprint.Scope, limit int) (sum uint64, ok bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	sum, ok = scope.SumUpTo(m.value, limit)
	if ok && m.InUse(featureEmbedded) {
		sum = fingerprint.Combine(sum, xxhash.Sum64(m.embeddedSnapshot()))
	}
	return sum, ok
}

// Sample returns a function that compares another machine's State with about limit values of this one's.
func (m *Machine) Sample(limit int) (agrees func(state any) bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return fingerprint.Sample(m.value, limit)
}

// State returns a pointer to the program's state. The caller must be the machine's only user.
func (m *Machine) State() any { return m.value }

// stateLock is like a sync.RWMutex, but callers of Acquire can give up.
type stateLock struct{ *semaphore.Weighted }

// The weights for Acquire.
const (
	shared    = 1
	exclusive = math.MaxInt32
)

func newStateLock() stateLock { return stateLock{semaphore.NewWeighted(exclusive)} }

// Acquire cannot fail with a context that never ends.

func (l stateLock) Lock()    { _ = l.Acquire(context.Background(), exclusive) }
func (l stateLock) Unlock()  { l.Release(exclusive) }
func (l stateLock) RLock()   { _ = l.Acquire(context.Background(), shared) }
func (l stateLock) RUnlock() { l.Release(shared) }
