package workaround

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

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

// LastIndex includes the pending write.
func (l *Log) LastIndex() (uint64, error) {
	if w := l.node.PendingWrite(); w != nil {
		return w.LastIndex(), nil
	}
	return l.LogStore.LastIndex()
}

// awaitOwnCopy holds back a follower's acknowledgement until this node has the entry on disk too. After an error, raft
// must not see the acknowledgement.
func (t Transport) awaitOwnCopy(index uint64) error {
	if w := t.node.PendingWrite(); w != nil && index >= w.FirstIndex() && w.Await() != nil {
		return errNotLeading
	}
	return nil
}

// admits waits for the pending write. If that has failed, it refuses appends, snapshots and TimeoutNow in raft's place, and returns false.
func (in *Inbox) admits(rpc raft.RPC) bool {
	if in.trans.node.PendingWrite().Await() == nil {
		return true
	}
	switch q := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		// raft must still learn who leads, so that the node can forward its requests.
		in.await(in.pass, &raft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term}, nil)
	case *raft.InstallSnapshotRequest, *raft.TimeoutNowRequest:
	default:
		return true
	}
	rpc.Respond(nil, errUnwritten)
	return false
}

var errUnwritten = errors.New("this node has yet to write entries that it has sent as the leader; check its disk")
