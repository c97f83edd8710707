package raftnode

import (
	"context"
	"sync"
)

// Leadership tracks who the leader is, and wakes all waiters at every change. Each time this node becomes the
// leader, a new epoch begins, even if it never observed losing leadership in between.
type Leadership struct {
	mu      sync.Mutex
	changed chan struct{}
	epoch   *Epoch // nil unless raft says that this node leads
	ended   bool
	tasks   int // leader tasks that are still running, also those of earlier epochs
}

// Epoch is one period of this node's leadership.
type Epoch struct {
	Ctx    context.Context // cancelled when this leadership ends
	cancel context.CancelFunc
	// term is set once an entry of this term is committed and applied here; 0 before.
	term uint64
}

func (l *Leadership) init() { l.changed = make(chan struct{}) }

// Watch returns the current confirmed epoch, if any, and a channel that is closed
// at the next change.
func (l *Leadership) Watch() (ep *Epoch, term uint64, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.epoch != nil && l.epoch.term != 0 {
		ep, term = l.epoch, l.epoch.term
	}
	return ep, term, l.changed
}

// Wake closes the channel that Watch returned. It also signals changes of the members or the metadata.
func (l *Leadership) Wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wakeLocked()
}

func (l *Leadership) wakeLocked() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// Begin ends the current epoch and starts a new one. After End, it returns nil.
func (l *Leadership) Begin() *Epoch {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopLocked()
	if l.ended {
		return nil
	}
	ep := &Epoch{}
	ep.Ctx, ep.cancel = context.WithCancel(context.Background())
	l.epoch = ep
	l.wakeLocked()
	return ep
}

// Confirm makes ep visible to Watch, once an entry of its term has been applied.
func (l *Leadership) Confirm(ep *Epoch, term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ep.term = term
	l.wakeLocked()
}

// Stop ends the current epoch, if any, without waiting for its tasks.
func (l *Leadership) Stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopLocked()
}

// Enter registers a leader task. It returns false if ep has ended.
func (l *Leadership) Enter(ep *Epoch) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.epoch != ep {
		return false
	}
	l.tasks++
	return true
}

// Leave must be called when a task has ended.
func (l *Leadership) Leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tasks--
	l.wakeLocked()
}

// Revoke ends the current epoch while this node remains raft's leader. It waits until no task runs, or until ctx ends.
func (l *Leadership) Revoke(ctx context.Context) {
	for ctx.Err() == nil {
		l.mu.Lock()
		if l.epoch != nil {
			l.stopLocked()
		}
		tasks, changed := l.tasks, l.changed
		l.mu.Unlock()
		if tasks == 0 {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// End ends the current epoch and prevents new ones.
func (l *Leadership) End() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	l.stopLocked()
}

func (l *Leadership) stopLocked() {
	if l.epoch != nil {
		l.epoch.cancel()
		l.epoch = nil
	}
	l.wakeLocked()
}
