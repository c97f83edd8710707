package workaround

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Log is the log as raft sees it. When raft v1.7.3 deletes the end of its log, it still believes in the old end
// until its next append succeeds. Meanwhile it may refuse every entry, acknowledge entries after a gap, or panic.
// So neither that deletion nor that append may fail.
type Log struct {
	raft.LogStore
	retrier *storage.Retrier
	applied func() uint64 // raft's AppliedIndex
	stop    func(error)   // stops the node and doesn't return
	idle    *idleness

	truncated atomic.Bool // raft has deleted conflicting entries and is about to append
	// marker is an entry that seems to conflict with the log, and that is not stored; see Inbox.rewind.
	marker atomic.Pointer[raft.Log]
}

// NewLog wraps a node's log. stop stops the node and doesn't return.
func NewLog(t Transport, disk *storage.Storage, stop func(error)) *Log {
	return &Log{LogStore: disk.Log, retrier: &disk.Dir.Retrier, stop: stop, idle: t.idle, applied: func() uint64 { return t.node.Raft.AppliedIndex() }}
}

var _ raft.MonotonicLogStore = (*Log)(nil)

// IsMonotonic tells raft to empty the log when it installs a snapshot. raft-wal refuses gaps. In bolt, an entry
// could remain that the other nodes have replaced (https://github.com/hashicorp/raft/issues/697).
func (l *Log) IsMonotonic() bool { return true }

// GetLog reads an entry. At the marker's index, it returns one that conflicts with the marker.
func (l *Log) GetLog(index uint64, entry *raft.Log) error {
	if m := l.marker.Load(); m != nil && index == m.Index {
		*entry = raft.Log{Index: index} // no entry has term 0
		return nil
	}
	return l.LogStore.GetLog(index, entry)
}

// DeleteRange deletes entries. Except for a compaction, it retries until the disk works or the node stops.
func (l *Log) DeleteRange(first, last uint64) error {
	write := func() error { return l.LogStore.DeleteRange(first, last) }
	if end, err := l.LastIndex(); err == nil && last < end && last <= l.applied() {
		return write() // a compaction, which the next one can make up for
	}
	err := l.retrier.Do("delete the end of the log", write)
	switch applied := l.applied(); {
	case last <= applied: // a caller may be waiting for a snapshot, so this goroutine must go on
	case err != nil:
		runtime.Goexit()
	case first > applied:
		l.truncated.Store(true)
	}
	return err
}

// StoreLog is StoreLogs for one entry.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries. After a truncation, it retries until the disk works or the node stops.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if entries[0] == l.marker.Load() {
		return nil
	}
	if end, err := l.LastIndex(); err == nil && entries[0].Index > max(end, l.applied())+1 {
		l.stop(fmt.Errorf("raftstore: entry %d would leave a gap in the log; restart the node", entries[0].Index))
	}
	l.idle.appended(entries[len(entries)-1].Index) // first, so that a held append is out of the way once the disk is done
	if !l.truncated.Swap(false) {
		return l.LogStore.StoreLogs(entries)
	}
	err := l.retrier.Do("replace the end of the log", func() error {
		err := l.LogStore.StoreLogs(entries)
		if errors.Is(err, errs.ErrChecksum) { // it would never succeed
			l.stop(err)
		}
		return err
	})
	if err != nil {
		runtime.Goexit()
	}
	return nil
}
