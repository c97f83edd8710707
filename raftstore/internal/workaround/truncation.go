package workaround

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Log is the log as raft sees it. When raft v1.7.3 deletes the end of its log, it still believes in the old end
// until its next append succeeds. Meanwhile it may refuse every entry, acknowledge entries after a gap, or panic.
// So neither that deletion nor that append may fail.
type Log struct {
	raft.LogStore
	node *raftnode.Node
	dir  *storage.Dir
	stop func(error) // stops the node, unless it is stopping already, and ends the calling goroutine
	news *news
	pins *pins

	disk   *storage.DeadlineLog        // the same as LogStore
	writes chan *raftnode.PendingWrite // to Run
	logOf  func(id string) format.Position

	lastChange atomic.Uint64 // no entry after this index changes the members
	truncated  atomic.Bool   // raft has deleted conflicting entries and is about to append
	// marker is an entry that seems to conflict with the log, and that is not stored; see Inbox.rewind.
	marker atomic.Pointer[raft.Log]
}

// NewLog wraps a node's log. stop is for the errors that raft could not handle, and must not return.
func NewLog(t Transport, disk *storage.Storage, stop func(error)) *Log {
	l := &Log{
		LogStore: disk.Log, node: t.node, dir: disk.Dir, stop: stop, news: t.news, pins: t.pins,
		disk: disk.Log, writes: make(chan *raftnode.PendingWrite, 1), logOf: t.cfg.PositionOf,
	}
	last, _ := l.LastIndex() // raft reports the error
	l.lastChange.Store(last)
	return l
}

// LastPosition reads the position of the last entry. It is zero if the log is empty.
func (l *Log) LastPosition() (format.Position, error) {
	var entry raft.Log
	last, err := l.LastIndex()
	if err == nil && last > 0 {
		err = l.GetLog(last, &entry)
	}
	return format.Position{Term: entry.Term, Index: entry.Index}, err
}

func (l *Log) applied() uint64 { return l.node.Raft.AppliedIndex() }

var _ raft.MonotonicLogStore = (*Log)(nil)

// IsMonotonic tells raft to empty the log when it installs a snapshot. raft-wal refuses gaps. In bolt, an entry
// could remain that the other nodes have replaced (https://github.com/hashicorp/raft/issues/697).
func (l *Log) IsMonotonic() bool { return true }

// GetLog reads an entry, or its stub. At the marker's index, it returns one that conflicts with the marker.
func (l *Log) GetLog(index uint64, entry *raft.Log) error {
	if m := l.marker.Load(); m != nil && index == m.Index {
		*entry = raft.Log{Index: index} // no entry has term 0
		return nil
	}
	if w := l.node.PendingWrite(); w != nil && index >= w.FirstIndex() && index <= w.LastIndex() {
		*entry = *w.Entries[index-w.FirstIndex()]
		return nil
	}
	err := l.LogStore.GetLog(index, entry)
	if err == nil {
		l.stub(entry)
	}
	return err
}

// DeleteRange deletes entries. Except for a compaction, it retries until the disk works or the node stops.
func (l *Log) DeleteRange(first, last uint64) error {
	write := func() error { return l.LogStore.DeleteRange(first, last) }
	if end, err := l.LastIndex(); err == nil && last < end && last <= l.applied() {
		if last = l.pins.limit(last); last < first {
			return nil
		}
		return write() // a compaction, which the next one can make up for
	}
	if last > l.applied() {
		l.awaitDurable()
	}
	err := l.dir.Retrier.Do("delete the end of the log", func() error {
		if err := l.recordEnd(); err != nil {
			return err
		}
		return write()
	})
	switch applied := l.applied(); {
	case last <= applied: // a caller may be waiting for a snapshot, so this goroutine must go on
	case err != nil:
		l.stop(err)
	case first > applied:
		l.truncated.Store(true)
	}
	return err
}

// recordEnd saves how far the log has got, so that a shorter one is not mistaken for lost data after a crash.
func (l *Log) recordEnd() error {
	end := l.node.Position()
	return l.dir.Update(func(info *storage.NodeInfo) { info.MaxTruncated = info.MaxTruncated.Max(end) })
}

// StoreLog is StoreLogs for one entry.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries. After a truncation, it retries until the disk works or the node stops.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	last := entries[len(entries)-1]
	end := format.Position{Term: last.Term, Index: last.Index}
	if last == l.marker.Load() {
		l.node.SetPosition(end)
		return nil
	}
	if first := entries[0].Index; first > l.applied()+1 {
		if end, err := l.LastIndex(); err == nil && first > end+1 {
			l.stop(fmt.Errorf("raftstore: entry %d would leave a gap in the log; restart the node", first))
		}
	}
	if err := l.store(entries); err != nil {
		return err
	}
	if l.node.PendingWrite() == nil { // otherwise, the end of that write moves the position
		l.node.SetPosition(end)
	}
	l.news.appended(end.Index)
	return nil
}

// store picks the way to write entries.
func (l *Log) store(entries []*raft.Log) error {
	changesMembers := l.noteChanges(entries)
	own := l.node.Raft.State() == raft.Leader // raft has made these entries, even if the node has stepped down
	switch {
	case l.truncated.Swap(false):
		l.mustStore("replace the end of the log", entries)
		return nil
	case changesMembers && own:
		l.storeOwnChange(entries)
		return nil
	}
	if err := l.node.PendingWrite().Await(); err != nil {
		return err
	}
	if view := l.node.Leadership.View(); view.State == raftnode.SteppingDown {
		return view.Cause // which makes raft step down
	}
	if own && l.mayDefer(entries) {
		l.storeLater(entries)
		return nil
	}
	return l.LogStore.StoreLogs(entries)
}

// mustStore repeats an append until it succeeds. If the node stops first, it ends the calling goroutine.
func (l *Log) mustStore(what string, entries []*raft.Log) {
	err := l.dir.Retrier.Do(what, func() error {
		err := l.LogStore.StoreLogs(entries)
		if errors.Is(err, errs.ErrChecksum) { // it would never succeed
			l.stop(err)
		}
		return err
	})
	if err != nil {
		l.stop(err)
	}
}
