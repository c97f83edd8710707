package liveness

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// The crash detector. When a process dies, its connections break, and its port
// refuses the next dial or a new process answers there. That is proof, not just
// silence, so a follower that sees it happen to the leader needn't wait for a
// timer. It sends itself raft's own TimeoutNow, the message with which a leader
// hands over. The worst it can cause is an unnecessary election: raft's voting
// rules still decide who wins, and with which log.
//
// DESIGN.md defines what counts as proof; Monitor.recordDial collects it.

const (
	// rankStep is how long each candidate waits for the one ahead of it.
	rankStep = 40 * time.Millisecond
	// positionTimeout is how long to wait for the other nodes' log positions.
	positionTimeout = 20 * time.Millisecond
)

type detector struct {
	monitor *Monitor
	// electionTerm is the term of the latest vote request received.
	electionTerm atomic.Uint64
}

// SawVoteRequest tells the crash detector that another node is a candidate.
func (m *Monitor) SawVoteRequest(term uint64) { m.detector.electionTerm.Store(term) }

// term returns the current term if this node is a voter that follows p and the detector is enabled, or else
// 0. Only the leader's death matters here.
func (d *detector) term(p raftnode.Peer) uint64 {
	m := d.monitor
	term := m.node.Raft.CurrentTerm()
	addr, id := m.node.Raft.LeaderWithID()
	if m.cfg.Campaign == nil || (raftnode.Peer{ID: string(id), Addr: string(addr)}) != p ||
		m.node.Raft.State() != raft.Follower || !m.node.IsVoter(m.node.ID) {
		return 0
	}
	return term
}

// died handles proof that p, the leader in the given term, is dead. It never blocks, and reports whether it
// started a takeover.
func (d *detector) died(p raftnode.Peer, term uint64) bool {
	m := d.monitor
	if term == 0 || d.term(p) != term || !m.node.Gate.Enter() {
		return false
	}
	m.node.Background.Go(func() {
		defer m.node.Gate.Leave()
		d.takeOver(p, term)
	})
	return true
}

// takeOver stands for election when it is this node's turn.
func (d *detector) takeOver(dead raftnode.Peer, term uint64) {
	m := d.monitor
	rank := d.rank(dead)
	m.node.Log.Warn("raftstore: the leader's process is dead", "leader", dead.ID, "term", term, "rank", rank)
	if rank > 0 && m.newLeaderWithin(time.Duration(rank)*rankStep, dead.ID) {
		return
	}
	// Another node is already a candidate, and only its disk is slow. A second candidate would split the
	// vote.
	if d.electionTerm.Load() > term && m.newLeaderWithin(m.cfg.Profile.Election, dead.ID) {
		return
	}
	if m.node.Raft.State() != raft.Follower {
		return
	}
	if _, id := m.node.Raft.LeaderWithID(); id != "" && string(id) != dead.ID {
		return
	}
	if err := m.cfg.Campaign(); err != nil {
		m.node.Log.Warn("raftstore: could not start an election; waiting for the timers instead", "error", err)
	}
}

// newLeaderWithin waits for a leader other than dead, and reports whether one was
// elected in time.
func (m *Monitor) newLeaderWithin(limit time.Duration, dead string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	for {
		_, _, changed := m.node.Leadership.Watch()
		if _, id := m.node.Raft.LeaderWithID(); id != "" && string(id) != dead {
			return true
		}
		if m.node.WaitChange(ctx, changed) != nil {
			return false
		}
	}
}

// rank returns the number of live voters ahead of this node: those with a longer
// log, which would refuse it their vote, and those with an equal log and a
// smaller id. Voters that don't answer don't count.
func (d *detector) rank(dead raftnode.Peer) int {
	m := d.monitor
	mine := m.node.Position()
	ahead := 0
	for id, pos := range m.Positions(dead.ID) {
		if mine.Before(pos) || mine == pos && id < m.node.ID {
			ahead++
		}
	}
	return ahead
}
