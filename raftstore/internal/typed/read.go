package typed

import (
	"cmp"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/semaphore"

	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/fingerprint"
)

// This file gives other goroutines access to the state. Readers share Machine.mu with the apply goroutine, so a
// function that looks at the state holds up commands for as long as it runs.

const (
	// Any change may fulfill any condition, so every change makes all callers of Wait check theirs. To keep many
	// waiters from slowing commands down, two wake-ups are at least wakeDelayPerWaiter apart for each waiter beyond the
	// first undelayedWaiters.
	wakeDelayPerWaiter = 25 * time.Microsecond
	undelayedWaiters   = 8
	// firstCheckTimeout is how long a Wait whose context has already ended still tries to check its condition once.
	firstCheckTimeout = 100 * time.Millisecond
)

// readers tracks the program's functions that look at the state, and wakes those that wait for a change.
type readers struct {
	running atomic.Int32 // functions that have the state at the moment
	waiters atomic.Int32 // calls of Wait in progress
	// checkSlot lets one condition at a time queue for the state, so that a command never queues behind all of them.
	checkSlot *semaphore.Weighted

	// mu protects the fields below. It may be acquired while Machine.mu is held.
	mu       sync.Mutex
	changed  chan struct{} // closed after the next change; nil if nobody waits
	lastWake time.Time     // when waiters were last woken
	delayed  bool          // a timer is about to call wakeLocked
}

// subscribe returns a channel that is closed after the next change of the state.
func (r *readers) subscribe() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return r.changed
}

// wake tells the waiters that the state has changed, after a delay if there are many of them.
func (r *readers) wake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.changed == nil || r.delayed {
		return
	}
	delay := time.Duration(max(0, r.waiters.Load()-undelayedWaiters))*wakeDelayPerWaiter - time.Since(r.lastWake)
	r.delayed = delay > 0
	if !r.delayed {
		r.wakeLocked()
		return
	}
	time.AfterFunc(delay, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.wakeLocked()
	})
}

// wakeLocked wakes the waiters at once. The caller holds r.mu, and r.changed is not nil.
func (r *readers) wakeLocked() {
	close(r.changed)
	r.changed, r.delayed = nil, false
	r.lastWake = time.Now()
}

// HasReaders reports whether one of the program's functions is looking at the state, which holds up commands.
func (m *Machine) HasReaders() bool { return m.readers.running.Load() > 0 }

// View calls read with a pointer to the state, under a shared lock. It returns an error if ctx ends before it gets the
// lock, or if Outcomes has found a difference. route is for the warning about a slow read, and may be empty.
func (m *Machine) View(ctx context.Context, route string, read func(state any)) error {
	differs := errs.ErrLogicChanged
	err := m.withState(ctx, route, shared, func(state any) {
		if !m.Outcomes.Differs() {
			differs = nil
			read(state)
		}
	})
	return cmp.Or(err, differs)
}

// Wait returns nil once fulfilled returns true for the state, or ctx.Err() if ctx ends first. It may skip intermediate
// states.
func (m *Machine) Wait(ctx context.Context, fulfilled func(state any) bool) error {
	m.readers.waiters.Add(1)
	defer m.readers.waiters.Add(-1)
	changed, err := m.checkCondition(ctx, fulfilled)
	if err != nil {
		graceCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), firstCheckTimeout)
		defer cancel()
		changed, err = m.checkCondition(graceCtx, fulfilled)
	}
	for err == nil {
		if changed == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
		changed, err = m.checkCondition(ctx, fulfilled)
	}
	return ctx.Err()
}

// checkCondition returns a nil channel if the state fulfills the condition, or else a channel that is closed after the
// next change. It subscribes while it still holds the state's lock, so no change is missed. Conditions never run
// concurrently.
func (m *Machine) checkCondition(ctx context.Context, fulfilled func(state any) bool) (changed <-chan struct{}, err error) {
	r := &m.readers
	if err := r.checkSlot.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer r.checkSlot.Release(1)
	err = m.withState(ctx, "", exclusive, func(state any) {
		defer syncutil.Busy(ctx, "a function that was passed to Wait")() // a leader's work may depend on it
		if m.Outcomes.Differs() || !fulfilled(state) {
			changed = r.subscribe()
		}
	})
	return changed, err
}

// withState calls use while it holds mu with the given weight, which is shared or exclusive.
func (m *Machine) withState(ctx context.Context, route string, weight int64, use func(state any)) error {
	if err := m.mu.Acquire(ctx, weight); err != nil {
		return err
	}
	defer m.mu.Release(weight)
	m.readers.running.Add(1)
	defer m.readers.running.Add(-1)
	if m.Usage != nil {
		defer func(began time.Time) { m.Usage.observeRead(route, time.Since(began)) }(time.Now())
	}
	use(m.value)
	return nil
}

// Checksum returns a checksum of the program's state and that of the embedded machine. ok is false if the program's
// state consists of more than limit values.
func (m *Machine) Checksum(scope fingerprint.Scope, limit int) (sum uint64, ok bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	sum, ok = scope.SumUpTo(m.value, limit)
	if ok && m.InUse(featureEmbedded) {
		sum = fingerprint.Combine(sum, xxhash.Sum64(m.embeddedSnapshot()))
	}
	return sum, ok
}

// Hold waits until it may read the state, or ctx ends. Commands then wait until the caller calls release.
func (m *Machine) Hold(ctx context.Context) (release func(), err error) {
	return m.mu.RUnlock, m.mu.Acquire(ctx, shared)
}

// State returns a pointer to the program's state without locking it. The caller must Hold it, or be the machine's only user.
func (m *Machine) State() any { return m.value }

// stateLock is like a sync.RWMutex, but callers of Acquire can give up when their context ends.
type stateLock struct{ *semaphore.Weighted }

// The weights for stateLock.Acquire. exclusive is the whole capacity of the semaphore.
const (
	shared    = 1
	exclusive = math.MaxInt32
)

func newStateLock() stateLock { return stateLock{semaphore.NewWeighted(exclusive)} }

// These methods ignore the error of Acquire, which cannot fail with a context that never ends.

func (l stateLock) Lock()    { _ = l.Acquire(context.Background(), exclusive) }
func (l stateLock) Unlock()  { l.Release(exclusive) }
func (l stateLock) RLock()   { _ = l.Acquire(context.Background(), shared) }
func (l stateLock) RUnlock() { l.Release(shared) }
