package workaround

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// This file has three workarounds for snapshots: the Transport retries a failed installation itself (see appends.go for the
// reason), pins keeps the log that the follower needs next, and Snapshot keeps a node's own snapshot from superseding a
// later one.

// A follower that cannot store a snapshot says so only after it has received all of it. So the pause before the next
// attempt grows with the snapshot's size: a second for each resendBytesPerSecond, up to maxResendDelay.
const (
	resendBytesPerSecond = 8 << 20
	maxResendDelay       = 10 * time.Second
)

// InstallSnapshot implements raft.Transport. It retries until the follower has this snapshot or a later one, or until this
// node no longer replicates to it.
func (t Transport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) (err error) {
	to := follower{id, target, req.Term}
	t.retrySend(to, func() bool {
		// Raft's reader can be used only once. Later attempts open the latest snapshot themselves.
		firstReader := data
		data = nil
		if file, ok := firstReader.(io.Closer); ok {
			defer file.Close() // raft would keep it open, and its space in use, until the follower is back
		}
		// Reading a snapshot is expensive, so first make sure that the follower is there, and still needs it.
		probe := raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term, PrevLogEntry: req.LastLogIndex, PrevLogTerm: req.LastLogTerm}
		var probeResp raft.AppendEntriesResponse
		if err = t.sendAppend(to, &probe, &probeResp); err != nil {
			return false
		}
		*resp = raft.InstallSnapshotResponse{RPCHeader: probeResp.RPCHeader, Term: probeResp.Term, Success: probeResp.Success}
		if resp.Success || resp.Term > req.Term {
			return true
		}
		if firstReader == nil {
			err = t.sendLatestSnapshot(to, *req, resp)
		} else if err = t.sendSnapshot(to, req, resp, firstReader); err != nil {
			t.node.Logger.Warn("raftstore: could not send a snapshot; trying again", "member", id, "error", err)
		}
		return err == nil && resp.Success
	})
	return err
}

// sendLatestSnapshot retries req with the latest snapshot, because the one that raft had chosen may have been deleted
// since.
func (t Transport) sendLatestSnapshot(to follower, req raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse) error {
	list, err := t.cfg.Snapshots.List()
	if len(list) == 0 || list[0].Index < req.LastLogIndex {
		return errors.Join(errors.New("raftstore: the latest snapshot cannot be read"), err)
	}
	meta, data, err := t.cfg.Snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer data.Close()
	req.LastLogIndex, req.LastLogTerm = meta.Index, meta.Term
	req.Configuration, req.ConfigurationIndex = raft.EncodeConfiguration(meta.Configuration), meta.ConfigurationIndex
	req.Size = meta.Size
	if !t.isLeaderInTerm(req.Term) { // the snapshot may be a later leader's
		return errNotLeading
	}
	return t.sendSnapshot(to, &req, resp, data)
}

// sendSnapshot makes one attempt to install a snapshot, and pins the entries that follow it. If the follower rejects the
// snapshot, it pauses before it returns.
func (t Transport) sendSnapshot(to follower, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	*resp = raft.InstallSnapshotResponse{}
	release := t.pins.pin(req.LastLogIndex)
	err := t.NetworkTransport.InstallSnapshot(to.id, to.addr, req, resp, data)
	release(resp.Success)
	if refused := !resp.Success && resp.Term == req.Term; refused {
		t.pause(to, min(time.Duration(req.Size/resendBytesPerSecond)*time.Second, maxResendDelay))
	}
	return err
}

// pins keeps the entries that follow a snapshot while a follower installs it. Raft would compact them away, so a follower
// whose installation outlasts the leader's next snapshot would need one snapshot after another.
type pins struct {
	indexes sync.Map // a set of *uint64, each a snapshot's last index; pointers keep equal indexes apart
}

// pinTimeout is how long an installation may keep its pin, so that a follower that hangs cannot fill the leader's disk. Raft
// would wait for hours if the snapshot is large.
const pinTimeout = 5 * time.Minute

// pin protects the entries from index on until release is called. After a successful installation, they stay for as long
// again as it took, so that the follower can fetch them.
func (p *pins) pin(index uint64) (release func(installed bool)) {
	began := time.Now()
	p.indexes.Store(&index, nil)
	unpin := time.AfterFunc(pinTimeout, func() { p.indexes.Delete(&index) })
	return func(installed bool) {
		if installed {
			unpin.Reset(time.Since(began))
		} else {
			unpin.Reset(0)
		}
	}
}

// limit returns the last index that a compaction may delete, if it is meant to reach last.
func (p *pins) limit(last uint64) uint64 {
	for index := range p.indexes.Range {
		last = min(last, *index.(*uint64)-1)
	}
	return last
}

// Snapshot wraps a snapshot of this node's own state, which raft may still be writing when a later one arrives from the
// leader; see AbortOrWait.
type Snapshot struct {
	inner    raft.FSMSnapshot
	finished atomic.Bool   // set by Persist or AbortOrWait, whichever comes first
	released chan struct{} // closed when raft is done with the snapshot
}

// NewSnapshot wraps a snapshot before raft gets it.
func NewSnapshot(inner raft.FSMSnapshot) *Snapshot {
	return &Snapshot{inner: inner, released: make(chan struct{})}
}

// Persist writes the snapshot. It fails if AbortOrWait is called before it has finished.
func (s *Snapshot) Persist(sink raft.SnapshotSink) error {
	err := s.inner.Persist(sink)
	if !s.finished.CompareAndSwap(false, true) && err == nil {
		err = errSuperseded
	}
	return err
}

// Release frees the state, and lets a waiting AbortOrWait return.
func (s *Snapshot) Release() {
	s.inner.Release()
	s.inner = nil // the caller still references s, which would keep the state in memory
	close(s.released)
}

// errSuperseded fails a Persist that AbortOrWait has aborted.
var errSuperseded = errors.New("raftstore: another state was restored in the meantime")

// AbortOrWait must be called when the state machine restores another snapshot. It makes an unfinished Persist fail and
// returns true, or waits until raft has recorded a finished one and returns false.
//
// Once raft has persisted a snapshot, it treats it as the latest, even if it has just restored a newer one
// (https://github.com/hashicorp/raft/issues/248). As the leader, it would then look for log entries that are gone, and
// resend the same snapshot endlessly.
func (s *Snapshot) AbortOrWait() (aborted bool) {
	if s.finished.CompareAndSwap(false, true) {
		return true
	}
	<-s.released
	return false
}
