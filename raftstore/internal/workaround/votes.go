package workaround

import (
	"runtime"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// retryingVotes keeps raft from panicking when its term or vote can't be saved. A
// node that can't save them must not answer, so it retries until the disk works
// or the store is closed. In the latter case, the calling goroutine ends, because
// there is no error that raft could handle.
type retryingVotes struct {
	raft.StableStore
	disk *storage.Storage
}

// NewVotes returns raft's store for a node's term and vote.
func NewVotes(disk *storage.Storage) raft.StableStore { return &retryingVotes{disk.Files.Votes, disk} }

func (s *retryingVotes) Set(key, val []byte) error {
	return s.persist(func() error { return s.StableStore.Set(key, val) })
}

func (s *retryingVotes) SetUint64(key []byte, val uint64) error {
	return s.persist(func() error { return s.StableStore.SetUint64(key, val) })
}

func (s *retryingVotes) persist(write func() error) error {
	err := s.disk.Dir.Retrier.Do("save term or vote", func() error { return s.disk.Hook.Run(storage.WriteOp{Kind: "stable"}, write) })
	if err != nil {
		runtime.Goexit()
	}
	return nil
}
