package election

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

// StableStore is raft's store for its term and vote. It tells the coordinator about each new term, and saves a candidate's
// term and its vote for itself in one write.
//
// Raft panics if it cannot save either, and a node that has not saved them must not answer. So Votes retries until the disk works.
type StableStore struct {
	*storage.StableStore
	Disk        *storage.Storage
	Coordinator *Coordinator
	Stop        func(error) // is called if the node closes first, and must not return
}

// Set saves a vote, unless the candidate has saved it with its term.
func (v StableStore) Set(key, val []byte) error {
	if !v.HasVote(key, val) {
		v.persist(func() error { return v.StableStore.Set(key, val) })
	}
	return nil
}

// SetUint64 saves a term, or prepares to save a vote.
func (v StableStore) SetUint64(key []byte, value uint64) error {
	c, write := v.Coordinator, func() error { return v.StableStore.SetUint64(key, value) }
	if !storage.NeedsWrite(key) {
		return write()
	}
	if v.IsNewTerm(key, value) {
		defer c.termSaved()
		if c.advanceCandidate(saving) {
			defer c.advanceCandidate(canvassing)
			write = func() error { return v.SaveCampaign(value, []byte(c.node.Addr)) }
		}
	}
	v.persist(write)
	return nil
}

func (v StableStore) persist(write func() error) {
	if err := v.Disk.Dir.Retrier.Do("save term or vote", func() error { return v.Disk.RunStableWrite(write) }); err != nil {
		v.Stop(fmt.Errorf("raftstore: cannot save the term or the vote: %w", err))
	}
}

// advanceCandidate sets the stage, and returns false instead if the node is not a candidate. It needs no bid, because
// a leader that hands over makes its successor stand without one.
func (c *Coordinator) advanceCandidate(to stage) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.node.Raft.State() != raft.Candidate {
		return false
	}
	if c.stage < saving { // it stands out of turn, so a bid must not withdraw it
		c.endBid()
	}
	c.stage, c.denials = to, 0
	c.waitingSince = time.Time{}
	return true
}
