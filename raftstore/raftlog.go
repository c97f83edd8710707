package raftstore

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// raftLog is the log as raft sees it. When a snapshot is installed, it drops the entries that the snapshot
// replaces, and only those.
type raftLog struct {
	raft.LogStore
	snapshots raft.SnapshotStore
	applied   func() uint64 // raft's AppliedIndex
	unclean   atomic.Bool   // replaced entries may be left
}

var _ raft.MonotonicLogStore = (*raftLog)(nil)

// IsMonotonic tells raft to empty the log when it installs a snapshot. raft-wal refuses gaps. In bolt, an entry
// could remain that the other nodes have replaced (https://github.com/hashicorp/raft/issues/697).
func (l *raftLog) IsMonotonic() bool { return true }

// DeleteRange keeps the entries after a snapshot that was just installed, because raft v1.7.3 still counts on them.
// It would refuse their replacements, or panic. The next append truncates them like any conflicting entries.
func (l *raftLog) DeleteRange(first, last uint64) error {
	applied := l.applied()
	if first > applied {
		return l.LogStore.DeleteRange(first, last)
	}
	err := l.LogStore.DeleteRange(first, min(last, applied))
	if err != nil { // raft only logs it
		l.unclean.Store(true)
	}
	return err
}

func (l *raftLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l *raftLog) StoreLogs(entries []*raft.Log) error {
	if l.unclean.Swap(false) {
		if err := l.dropReplaced(l.applied()); err != nil {
			l.unclean.Store(true)
			return err
		}
	}
	return l.LogStore.StoreLogs(entries)
}

// dropReplaced deletes the entries up to the latest snapshot at or before index, if the log ends before that
// snapshot or disagrees with it. They are left if the node dies or its disk fails right after installing it.
func (l *raftLog) dropReplaced(index uint64) error {
	list, listErr := l.snapshots.List()
	first, firstErr := l.FirstIndex()
	last, lastErr := l.LastIndex()
	i := slices.IndexFunc(list, func(m *raft.SnapshotMeta) bool { return m.Index <= index })
	if err := errors.Join(listErr, firstErr, lastErr); err != nil || i < 0 || last == 0 || first > list[i].Index {
		return err
	}
	if last >= list[i].Index {
		var entry raft.Log
		if err := l.GetLog(list[i].Index, &entry); err != nil || entry.Term == list[i].Term {
			return err
		}
	}
	return l.LogStore.DeleteRange(first, min(last, list[i].Index))
}
