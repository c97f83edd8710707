package election

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// Votes is raft's store for its term and vote. It tells the coordinator about each new term, and saves a candidate's
// term and its vote for itself in one write.
type Votes struct {
	*workaround.Votes
	Coordinator *Coordinator
}

// SetUint64 saves a term, or prepares to save a vote.
func (v Votes) SetUint64(key []byte, value uint64) error {
	if !v.IsNewTerm(key, value) {
		return v.Votes.SetUint64(key, value)
	}
	c := v.Coordinator
	if !c.advanceCandidate(saving) {
		defer c.termSaved()
		return v.Votes.SetUint64(key, value)
	}
	err := v.Stand(value, []byte(c.node.Addr))
	c.advanceCandidate(canvassing)
	c.termSaved()
	return err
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

// RequestVote asks for a vote. Once a candidate cannot win any more, the others stop waiting for it. A request that fails is
// repeated at the pace of the profile, because the voter may return long before the election timeout is over.
func (t Transport) RequestVote(
	id raft.ServerID, target raft.ServerAddress, q *raft.RequestVoteRequest, r *raft.RequestVoteResponse,
) error {
	c, ask := t.Coordinator, func() error { return t.Transport.RequestVote(id, target, q, r) }
	err := workaround.PastDeadConnections(ask)
	if err != nil || !r.Granted {
		c.voteDenied(q.Term)
	}
	for err != nil && retry.Sleep(c.node.Gate.Open, c.cfg.Election) && c.node.Raft.State() == raft.Candidate && !c.IsOver(q.Term) {
		err = ask()
	}
	return err
}

func (c *Coordinator) voteDenied(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stage != canvassing || term != c.node.Raft.CurrentTerm() {
		return
	}
	c.denials++
	if len(c.node.Voters())-c.denials < c.node.Quorum() {
		c.stage = waiting
	}
}
