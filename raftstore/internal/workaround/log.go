package workaround

import (
	"bytes"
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

var _ raft.MonotonicLogStore = (*Log)(nil)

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

// StoreLog is StoreLogs for one entry.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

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

// raft replicates entries only after StoreLogs has returned. So a leader returns at once, and writes its commands in the
// background. DESIGN.md explains why that is safe.

// mayDefer reports whether a leader may replicate entries before it has written them.
func (l *Log) mayDefer(entries []*raft.Log) bool {
	size := 0
	for _, e := range entries {
		if kind := format.EntryKind(e); e.Type != raft.LogCommand || (kind != format.EntryCommand && kind != format.EntryProposalBatch) {
			return false
		}
		size += len(e.Data)
	}
	// A log store may refuse a large entry for good. Without a cluster id, the entries cannot get their checksums in advance.
	return size <= appendBytes && l.dir.HasCluster() && l.isDispensable(entries[0].Term)
}

// isDispensable reports whether the other voters that have written in this term make a majority. If a pending write does not fit
// on the disk, its node stores nothing more, and that must not happen to one leader after another. Of two voters, the other will do.
func (l *Log) isDispensable(term uint64) bool {
	voters, writers := l.node.Voters(), 0
	for _, v := range voters {
		if id := string(v.ID); id != l.node.ID && l.logOf(id).Term == term {
			writers++
		}
	}
	return writers > len(voters)/2 || (len(voters) == 2 && writers == 1)
}

// storeLater begins a pending write. The previous one must be durable.
func (l *Log) storeLater(entries []*raft.Log) {
	for _, e := range entries {
		format.AddChecksum(e) // otherwise, the storage would add it while replication reads the entry
	}
	l.writes <- l.node.BeginWrite(entries)
}

// Run carries out the pending writes until the node stops.
func (l *Log) Run() {
	for {
		select {
		case w := <-l.writes:
			if l.dir.Retrier.Do("write entries that it has sent as the leader", func() error { return l.disk.StoreLogsBlocking(w.Entries, w.Fail) }) == nil {
				w.Finish()
			}
		case <-l.node.Stopped:
			return
		}
	}
}

// awaitDurable waits for the pending write, however often that fails. If the node stops first, it ends the calling goroutine.
func (l *Log) awaitDurable() {
	if !l.node.PendingWrite().AwaitDurable() {
		l.stop(errs.ErrClosed)
	}
}

// storeOwnChange writes a change of members on the leader. raft adopts the new members even if that write fails, and
// later takes them for committed. So it is repeated instead, which holds raft up. The failure has made the node step down,
// so the others elect a new leader meanwhile.
func (l *Log) storeOwnChange(entries []*raft.Log) {
	if l.node.PendingWrite().Await() == nil && l.LogStore.StoreLogs(entries) == nil {
		return
	}
	l.awaitDurable()
	l.mustStore("write a change of members", entries)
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

// noteChanges must be called before entries are appended. It reports whether one of them changes the members.
func (l *Log) noteChanges(entries []*raft.Log) (found bool) {
	latest := min(l.lastChange.Load(), entries[0].Index-1) // later entries have been deleted
	for _, e := range entries {
		if e.Type == raft.LogConfiguration {
			latest, found = e.Index, true
		}
	}
	l.lastChange.Store(latest)
	return found
}

// MembersCommitted reports whether raft's latest list of members is known to be committed, which raft does not tell.
func (l *Log) MembersCommitted() bool { return l.applied() >= l.lastChange.Load() }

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

// IsMonotonic tells raft to empty the log when it installs a snapshot. raft-wal refuses gaps. In bolt, an entry
// could remain that the other nodes have replaced (https://github.com/hashicorp/raft/issues/697).
func (l *Log) IsMonotonic() bool { return true }

// LastIndex includes the pending write.
func (l *Log) LastIndex() (uint64, error) {
	if w := l.node.PendingWrite(); w != nil {
		return w.LastIndex(), nil
	}
	return l.LogStore.LastIndex()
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

// raft reads committed entries as fast as it can, and queues about 8,000 of them for the state machine, whatever their
// size. Making it wait would hold up its main goroutine. So it queues stubs, and each entry is read again in its turn.

// maxQueuedData is the size up to which an entry is queued whole. It limits the data in raft's queue to about 8 MiB.
const maxQueuedData = 1 << 10

// stubMark is the extensions of a stub. No entry has this kind, so a stub is never taken for an empty command.
var stubMark = []byte{0xff}

// stub drops the data of a large command that raft may be reading for its queue: one that is committed, but not queued yet.
// A leader may read the same entry for a follower at that moment, so Transport.prepare undoes this.
func (l *Log) stub(entry *raft.Log) {
	if entry.Type != raft.LogCommand || len(entry.Data) <= maxQueuedData || l.node.Raft == nil {
		return
	}
	if entry.Index > l.applied() && entry.Index <= l.node.Raft.CommitIndex() {
		entry.Data, entry.Extensions = nil, stubMark
	}
}

// ResolveStub returns the entry that a stub stands for, and any other entry as it is.
func ResolveStub(log raft.LogStore, queued *raft.Log) (*raft.Log, error) {
	if !bytes.Equal(queued.Extensions, stubMark) {
		return queued, nil
	}
	entry := new(raft.Log) // raft keeps the stub until its whole batch is applied
	if err := log.GetLog(queued.Index, entry); err != nil {
		return nil, err
	}
	if entry.Term != queued.Term {
		return nil, fmt.Errorf("its term has changed from %d to %d", queued.Term, entry.Term)
	}
	return entry, nil
}
