package workaround

import (
	"errors"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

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
