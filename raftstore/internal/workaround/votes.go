package workaround

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// Votes keeps raft from panicking when its term or vote can't be saved. A
// node that can't save them must not answer, so it retries until the disk works
// or the store is closed. In the latter case, the calling goroutine ends, because
// there is no error that raft could handle.
type Votes struct {
	*storage.Votes
	disk   *storage.Storage
	giveUp func(error)
}

var _ raft.StableStore = (*Votes)(nil)

// NewVotes returns raft's store for a node's term and vote. giveUp must not return.
func NewVotes(disk *storage.Storage, giveUp func(error)) *Votes {
	return &Votes{disk.Files.Votes, disk, giveUp}
}

// Set saves a vote, unless Stand has done so.
func (s *Votes) Set(key, val []byte) error {
	if s.HasVote(key, val) {
		return nil
	}
	return s.persist(func() error { return s.Votes.Set(key, val) })
}

// SetUint64 saves the current term, or notes the term of the vote that follows.
func (s *Votes) SetUint64(key []byte, val uint64) error {
	if !storage.NeedsWrite(key) {
		return s.Votes.SetUint64(key, val)
	}
	return s.persist(func() error { return s.Votes.SetUint64(key, val) })
}

// Stand saves a new term together with the node's vote for itself.
func (s *Votes) Stand(term uint64, self []byte) error {
	return s.persist(func() error { return s.Votes.Stand(term, self) })
}

func (s *Votes) persist(write func() error) error {
	err := s.disk.Dir.Retrier.Do("save term or vote", func() error { return s.disk.SaveVote(write) })
	if err != nil {
		s.giveUp(fmt.Errorf("raftstore: cannot save the term or the vote: %w", err))
	}
	return nil
}
