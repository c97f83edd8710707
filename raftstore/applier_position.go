package raftstore

import (
	"context"
	"sync"
	"sync/atomic"
)

// position is an increasing number that callers can wait for.
type position struct {
	value   atomic.Uint64
	waiters atomic.Int32
	mu      sync.Mutex
	changed chan struct{} // closed and replaced when value changes and somebody is waiting
}

func (p *position) get() uint64 { return p.value.Load() }

func (p *position) set(v uint64) {
	p.value.Store(v)
	p.notify()
}

// raise is like set for concurrent callers, of whom the highest wins.
func (p *position) raise(v uint64) {
	for old := p.get(); old < v && !p.value.CompareAndSwap(old, v); {
		old = p.get()
	}
	p.notify()
}

func (p *position) notify() {
	if p.waiters.Load() == 0 {
		return
	}
	p.mu.Lock()
	close(p.changed)
	p.changed = make(chan struct{})
	p.mu.Unlock()
}

// wait returns once the position is at least v.
func (p *position) wait(ctx context.Context, v uint64, closed <-chan struct{}) error {
	if p.get() >= v {
		return nil
	}
	// Register before taking the channel, so that any later set sees this waiter.
	p.waiters.Add(1)
	defer p.waiters.Add(-1)
	for {
		p.mu.Lock()
		ch := p.changed
		p.mu.Unlock()
		if p.get() >= v {
			return nil
		}
		select {
		case <-ch:
		case <-ctx.Done():
			return ctx.Err()
		case <-closed:
			return ErrClosed
		}
	}
}
