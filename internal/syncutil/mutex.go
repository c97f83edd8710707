package syncutil

import (
	"context"
	"sync"
)

// This file has a mutex that may be held while waiting for a disk, the network or a timer.
//
// A sync.Mutex is unsuitable for that, because its waiters cannot be cancelled. They also don't count as durably blocked
// in testing/synctest, so they keep a test's virtual time from advancing. Waiting for a channel has neither problem.

// Mutex is a mutual exclusion lock whose waiters can be cancelled. The zero value is unlocked. A Mutex must not be
// copied after its first use.
type Mutex struct {
	init sync.Once
	held chan struct{} // holds one value while the mutex is locked
}

// semaphore returns m.held, which it creates on first use so that the zero Mutex works.
func (m *Mutex) semaphore() chan struct{} {
	m.init.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock locks the mutex, and blocks until it is available.
func (m *Mutex) Lock() { m.semaphore() <- struct{}{} }

// Acquire is like Lock, but returns ctx.Err() without the lock if ctx is done first.
func (m *Mutex) Acquire(ctx context.Context) error {
	select {
	case m.semaphore() <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TryLock locks the mutex if it is free, and reports whether it has succeeded.
func (m *Mutex) TryLock() bool {
	select {
	case m.semaphore() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock releases the mutex, which must be locked.
func (m *Mutex) Unlock() { <-m.semaphore() }
