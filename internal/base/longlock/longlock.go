// Package longlock provides a mutex that may be held while waiting for a disk, the network or a timer. A sync.Mutex
// must not be: its waiters cannot give up, and they stop the clock of a test in virtual time.
package longlock

import (
	"context"
	"sync"
)

// Mutex is unlocked in its zero value.
type Mutex struct {
	init sync.Once
	held chan struct{}
}

func (m *Mutex) slot() chan struct{} {
	m.init.Do(func() { m.held = make(chan struct{}, 1) })
	return m.held
}

// Lock waits for the mutex.
func (m *Mutex) Lock() { m.slot() <- struct{}{} }

// Acquire is like Lock, but gives up when ctx ends.
func (m *Mutex) Acquire(ctx context.Context) error {
	select {
	case m.slot() <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TryLock locks the mutex if it is free, and reports whether it was.
func (m *Mutex) TryLock() bool {
	select {
	case m.slot() <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock releases the mutex, which must be locked.
func (m *Mutex) Unlock() { <-m.slot() }
