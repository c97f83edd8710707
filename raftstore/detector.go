package raftstore

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// The crash detector. When a process dies, its connections break, and its port
// refuses the next dial or a new process answers there. That is proof, not just
// silence, so a follower that sees it happen to the leader needn't wait for a
// timer. It sends itself raft's own TimeoutNow, the message with which a leader
// hands over. The worst it can cause is an unnecessary election: raft's voting
// rules still decide who wins, and with which log.
//
// DESIGN.md defines what counts as proof; mesh.judge collects it.

const (
	// rankStep is how long each candidate waits for the one ahead of it.
	rankStep = 40 * time.Millisecond
	// positionTimeout is how long to wait for the other nodes' log positions.
	positionTimeout = 20 * time.Millisecond
)

type detector struct {
	store *Store
	// electionTerm is the term of the latest vote request received.
	electionTerm atomic.Uint64
}

// term returns the current term if this node is a voter that follows p and the detector is enabled, or else
// 0. Only the leader's death matters here.
func (d *detector) term(p Peer) uint64 {
	s := d.store
	term := s.raft.CurrentTerm()
	addr, id := s.raft.LeaderWithID()
	if s.cfg.DisableCrashDetector || (Peer{string(id), string(addr)}) != p ||
		s.raft.State() != raft.Follower || !s.isVoter(s.cfg.NodeID) {
		return 0
	}
	return term
}

// died handles proof that p, the leader in the given term, is dead. It never blocks, and reports whether it
// started a takeover.
func (d *detector) died(p Peer, term uint64) bool {
	s := d.store
	if term == 0 || d.term(p) != term || !s.gate.enter() {
		return false
	}
	s.bg.Go(func() {
		defer s.gate.leave()
		d.takeOver(p, term)
	})
	return true
}

// takeOver stands for election when it is this node's turn.
func (d *detector) takeOver(dead Peer, term uint64) {
	s := d.store
	rank := d.rank(dead)
	s.log.Warn("raftstore: the leader's process is dead", "leader", dead.ID, "term", term, "rank", rank)
	if rank > 0 && s.newLeaderWithin(time.Duration(rank)*rankStep, dead.ID) {
		return
	}
	// Another node is already a candidate, and only its disk is slow. A second candidate would split the
	// vote.
	if d.electionTerm.Load() > term && s.newLeaderWithin(s.cfg.Profile.Election, dead.ID) {
		return
	}
	if s.raft.State() != raft.Follower {
		return
	}
	if _, id := s.raft.LeaderWithID(); id != "" && string(id) != dead.ID {
		return
	}
	s.metrics.takeovers.Inc()
	if err := s.stand(); err != nil {
		s.log.Warn("raftstore: could not start an election; waiting for the timers instead", "error", err)
	}
}

// stand makes this node stand for election now, as if its timer had fired, even
// if there is a leader.
func (s *Store) stand() error { return s.timeoutNow(Peer{s.cfg.NodeID, s.cfg.AdvertiseAddr}) }

func (s *Store) timeoutNow(p Peer) error {
	q := raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(s.cfg.NodeID),
		Addr:            []byte(s.cfg.AdvertiseAddr),
	}}
	return s.trans.TimeoutNow(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), &q, &raft.TimeoutNowResponse{})
}

// newLeaderWithin waits for a leader other than dead, and reports whether one was
// elected in time.
func (s *Store) newLeaderWithin(limit time.Duration, dead string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	for {
		_, _, changed := s.leadership.watch()
		if _, id := s.raft.LeaderWithID(); id != "" && string(id) != dead {
			return true
		}
		if s.waitChange(ctx, changed) != nil {
			return false
		}
	}
}

// rank returns the number of live voters ahead of this node: those with a longer
// log, which would refuse it their vote, and those with an equal log and a
// smaller id. Voters that don't answer don't count.
func (d *detector) rank(dead Peer) int {
	s := d.store
	mine := s.position()
	ahead := 0
	for id, pos := range s.positions(dead.ID) {
		if mine.before(pos) || mine == pos && id < s.cfg.NodeID {
			ahead++
		}
	}
	return ahead
}
