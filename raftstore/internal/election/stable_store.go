package election

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// StableStore is the raft.StableStore that raft uses. It wraps the store on disk in order to tell the Coordinator about
// each new term, and to save a candidate's term and its vote for itself in one write.
//
// A node must not respond to a request before the term and the vote that the response implies are durable, and raft
// panics if it cannot save them. So a failed write is never reported to raft. It is retried until the disk works, or
// the node stops.
type StableStore struct {
	*storage.StableStore
	Disk        *storage.Storage
	Coordinator *Coordinator
	// Stop is called if the node closes before a write has succeeded. It must not return, or raft would take the write
	// for durable.
	Stop func(error)
}

// Set saves the candidate of a vote. It skips the write if SetUint64 has already saved this node's vote for itself.
func (s StableStore) Set(key, val []byte) error {
	if !s.HasVote(key, val) {
		s.persist(func() error { return s.StableStore.Set(key, val) })
	}
	return nil
}

// SetUint64 saves the current term, or prepares to save a vote. If a candidate starts a new term, its vote for itself
// is saved too, and the others see it in stageSaving for the duration of the write.
func (s StableStore) SetUint64(key []byte, value uint64) error {
	c, write := s.Coordinator, func() error { return s.StableStore.SetUint64(key, value) }
	if !storage.IsDurableKey(key) {
		return write()
	}
	if s.IsNewTerm(key, value) {
		defer c.recordNewTerm()
		if c.advanceCandidate(stageSaving) {
			defer c.advanceCandidate(stageRequestingVotes)
			write = func() error { return s.SaveCampaign(value, []byte(c.node.Addr)) }
		}
	}
	s.persist(write)
	return nil
}

// persist retries write until it succeeds, and returns only then.
func (s StableStore) persist(write func() error) {
	if err := s.Disk.Dir.Retrier.Do("save term or vote", func() error { return s.Disk.RunStableWrite(write) }); err != nil {
		s.Stop(fmt.Errorf("raftstore: cannot save the term or the vote: %w", err))
	}
}

// advanceCandidate sets the stage, and reports true, if raft is a candidate. Unlike advance, it needs no attempt,
// because a leader that hands over makes its successor campaign without one.
func (c *Coordinator) advanceCandidate(to stage) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.node.Raft.State() != raft.Candidate {
		return false
	}
	if c.stage < stageSaving { // the node campaigns out of turn, so a waiting attempt must not reset the stage
		c.endAttempt()
	}
	c.stage, c.denials = to, 0
	c.waitingSince = time.Time{}
	return true
}
