package raftstore

import (
	"context"
	"sync"
	"sync/atomic"
)

// stampFence keeps a command that was stamped before a restore from being appended after it. Its log time may be far
// ahead of the archive's.
type stampFence struct {
	appending sync.RWMutex
	closed    atomic.Int32 // how many restores keep it closed
	changes   atomic.Uint64
}

// close returns once no command with an earlier stamp can be appended any more.
func (f *stampFence) close() {
	f.appending.Lock()
	defer f.appending.Unlock()
	f.closed.Add(1)
}

func (f *stampFence) open() {
	f.changes.Add(1)
	f.closed.Add(-1)
}

func (f *stampFence) isClosed() bool { return f.closed.Load() > 0 }

// ticket must be called before a command is stamped.
func (f *stampFence) ticket() uint64 { return f.changes.Load() }

// pass calls add and returns true, unless the fence has been closed since the ticket was taken.
func (f *stampFence) pass(ticket uint64, add func()) bool {
	f.appending.RLock()
	defer f.appending.RUnlock()
	if f.isClosed() || ticket != f.changes.Load() {
		return false
	}
	add()
	return true
}

// fenceUntilNextEpoch is for a restore whose entry may still be applied. That has happened by the next epoch.
func (rs *restorer) fenceUntilNextEpoch() {
	rs.node.Leadership.RenewEpoch() // an epoch may have begun before the entry
	rs.leader.stamps.close()
	rs.node.Background.Go(func() {
		defer rs.leader.stamps.open()
		_, _, _ = rs.node.WaitConfirmed(context.Background()) // after an error, this node appends nothing more in this term
	})
}
