package workaround

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A follower that cannot store a snapshot says so only after it has received all of it. So large ones are repeated less often.
const (
	resendBytesPerSecond = 8 << 20
	maxResendPause       = 10 * time.Second
)

// InstallSnapshot sends snapshots until the follower has this one or a later one.
func (t Transport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader,
) (err error) {
	to := follower{id, target, q.Term}
	t.insist(to, func() bool {
		first := data
		data = nil
		if file, ok := first.(io.Closer); ok {
			defer file.Close() // raft would keep it open, and its space in use, until the follower is back
		}
		// Reading a snapshot is expensive, so first make sure that the follower is there, and still needs it.
		probe := raft.AppendEntriesRequest{RPCHeader: q.RPCHeader, Term: q.Term, PrevLogEntry: q.LastLogIndex, PrevLogTerm: q.LastLogTerm}
		var answer raft.AppendEntriesResponse
		if err = t.sendAppend(to, &probe, &answer); err != nil {
			return false
		}
		*r = raft.InstallSnapshotResponse{RPCHeader: answer.RPCHeader, Term: answer.Term, Success: answer.Success}
		if r.Success || r.Term > q.Term {
			return true
		}
		if first == nil {
			err = t.sendLatestSnapshot(to, *q, r)
		} else if err = t.sendSnapshot(to, q, r, first); err != nil {
			t.node.Logger.Warn("raftstore: could not send a snapshot; trying again", "member", id, "error", err)
		}
		return err == nil && r.Success
	})
	return err
}

// sendLatestSnapshot repeats a request whose own snapshot may have been deleted since.
func (t Transport) sendLatestSnapshot(to follower, q raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse) error {
	list, err := t.cfg.Snapshots.List()
	if len(list) == 0 || list[0].Index < q.LastLogIndex {
		return errors.Join(errors.New("raftstore: the latest snapshot cannot be read"), err)
	}
	meta, data, err := t.cfg.Snapshots.Open(list[0].ID)
	if err != nil {
		return err
	}
	defer data.Close()
	q.LastLogIndex, q.LastLogTerm = meta.Index, meta.Term
	q.Configuration, q.ConfigurationIndex = raft.EncodeConfiguration(meta.Configuration), meta.ConfigurationIndex
	q.Size = meta.Size
	if !t.leads(q.Term) { // the snapshot may be a later leader's
		return errNotLeading
	}
	return t.sendSnapshot(to, &q, r, data)
}

func (t Transport) sendSnapshot(to follower, q *raft.InstallSnapshotRequest, r *raft.InstallSnapshotResponse, data io.Reader) error {
	*r = raft.InstallSnapshotResponse{}
	release := t.pins.pin(q.LastLogIndex)
	err := t.NetworkTransport.InstallSnapshot(to.id, to.addr, q, r, data)
	release(r.Success)
	if refused := !r.Success && r.Term == q.Term; refused {
		t.pause(to, min(time.Duration(q.Size/resendBytesPerSecond)*time.Second, maxResendPause))
	}
	return err
}

// pins keeps the entries that follow a snapshot while a follower installs it. raft would compact them away, so a follower
// whose installation outlasts the leader's next snapshot would need one snapshot after another.
type pins struct {
	indexes sync.Map // its keys point to the last index of each such snapshot
}

// maxPinned keeps a follower that hangs from filling the leader's disk. raft would wait for hours if the snapshot is large.
const maxPinned = 5 * time.Minute

// pin keeps the entries from index on. After an installation, they stay for as long again, so that the follower can fetch them.
func (p *pins) pin(index uint64) (release func(installed bool)) {
	began := time.Now()
	p.indexes.Store(&index, nil)
	unpin := time.AfterFunc(maxPinned, func() { p.indexes.Delete(&index) })
	return func(installed bool) {
		if installed {
			unpin.Reset(time.Since(began))
		} else {
			unpin.Reset(0)
		}
	}
}

// limit returns how far a compaction that is meant to reach last may go.
func (p *pins) limit(last uint64) uint64 {
	for index := range p.indexes.Range {
		last = min(last, *index.(*uint64)-1)
	}
	return last
}

// Snapshot is a snapshot that raft is writing while a later one may arrive.
type Snapshot struct {
	inner    raft.FSMSnapshot
	finished atomic.Bool   // it was persisted or overtaken
	released chan struct{} // raft is done with it
}

// NewSnapshot wraps a snapshot before raft gets it.
func NewSnapshot(inner raft.FSMSnapshot) *Snapshot {
	return &Snapshot{inner: inner, released: make(chan struct{})}
}

// Persist writes the snapshot. It fails if Overtake is called before it has finished.
func (s *Snapshot) Persist(sink raft.SnapshotSink) error {
	err := s.inner.Persist(sink)
	if !s.finished.CompareAndSwap(false, true) && err == nil {
		err = errOvertaken
	}
	return err
}

// Release frees the state, and lets a waiting Overtake return.
func (s *Snapshot) Release() {
	s.inner.Release()
	s.inner = nil // the caller still references s, which would keep the state in memory
	close(s.released)
}

var errOvertaken = errors.New("raftstore: another state was restored in the meantime")

// AbortOrWait works around https://github.com/hashicorp/raft/issues/248: once raft has persisted a snapshot, it
// treats it as the latest, even if it has just restored a newer one. As the leader, it would then look for
// log entries that are gone, and resend the same snapshot endlessly. So Overtake makes an unfinished snapshot
// fail, or waits until raft has recorded a finished one. It returns the number of snapshots that fail, 0 or
// 1.
func (s *Snapshot) AbortOrWait() uint64 {
	if s.finished.CompareAndSwap(false, true) {
		return 1
	}
	<-s.released
	return 0
}
