package raftstore

import (
	"runtime"

	"github.com/hashicorp/raft"
)

// patientStable keeps raft from panicking when its term or vote can't be saved. A
// node that can't save them must not answer, so it retries until the disk works
// or the store is closed. In the latter case, the calling goroutine ends, because
// there is no error that raft could handle.
type patientStable struct {
	raft.StableStore
	disk *nodeDisk
}

// newStable returns raft's store for a node's term and vote.
func newStable(disk *nodeDisk) raft.StableStore { return &patientStable{disk.files.votes, disk} }

func (s *patientStable) Set(key, val []byte) error {
	return s.persist(func() error { return s.StableStore.Set(key, val) })
}

func (s *patientStable) SetUint64(key []byte, val uint64) error {
	return s.persist(func() error { return s.StableStore.SetUint64(key, val) })
}

func (s *patientStable) persist(write func() error) error {
	err := s.disk.dir.patience.insist("save term or vote", func() error { return s.disk.hooks.disk(writeOp{Kind: "stable"}, write) })
	if err != nil {
		runtime.Goexit()
	}
	return nil
}
