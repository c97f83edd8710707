package raftstore

import (
	"context"
	"sync"
)

// leadership tracks who the leader is, and wakes all waiters at every change. Each time this node becomes the
// leader, a new epoch begins, even if it never observed losing leadership in between.
type leadership struct {
	mu      sync.Mutex
	changed chan struct{}
	epoch   *epoch // nil unless raft says that this node leads
	ended   bool
}

type epoch struct {
	ctx    context.Context // cancelled when this leadership ends
	cancel context.CancelFunc
	// term is set once an entry of this term is committed and applied here; 0 before.
	term uint64
	// tasks counts the leader tasks that are still running in this epoch.
	tasks sync.WaitGroup
}

func (l *leadership) init() { l.changed = make(chan struct{}) }

// watch returns the current confirmed epoch, if any, and a channel that is closed
// at the next change.
func (l *leadership) watch() (ep *epoch, term uint64, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.epoch != nil && l.epoch.term != 0 {
		ep, term = l.epoch, l.epoch.term
	}
	return ep, term, l.changed
}

func (l *leadership) wake() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wakeLocked()
}

func (l *leadership) wakeLocked() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// begin ends the current epoch and starts a new one. After end, it returns nil.
func (l *leadership) begin() *epoch {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopLocked()
	if l.ended {
		return nil
	}
	ep := &epoch{}
	ep.ctx, ep.cancel = context.WithCancel(context.Background())
	l.epoch = ep
	l.wakeLocked()
	return ep
}

func (l *leadership) confirm(ep *epoch, term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ep.term = term
	l.wakeLocked()
}

func (l *leadership) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopLocked()
}

// enter registers a leader task. It returns false if ep has ended.
func (l *leadership) enter(ep *epoch) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.epoch != ep {
		return false
	}
	ep.tasks.Add(1)
	return true
}

// revoke ends ep while this node remains raft's leader, and waits for its tasks to stop.
func (l *leadership) revoke(ep *epoch) {
	l.mu.Lock()
	if l.epoch == ep {
		l.stopLocked()
	}
	l.mu.Unlock()
	ep.tasks.Wait()
}

// end ends the current epoch and prevents new ones.
func (l *leadership) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	l.stopLocked()
}

func (l *leadership) stopLocked() {
	if l.epoch != nil {
		l.epoch.cancel()
		l.epoch = nil
	}
	l.wakeLocked()
}
