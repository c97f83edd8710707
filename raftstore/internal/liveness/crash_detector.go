package liveness

import (
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// The crash detector. When a process dies, its connections break, and its port
// refuses the next dial or a new process answers there. That is proof, not just
// silence, so a follower that sees it happen to the leader needn't wait for a
// timer. The worst it can cause is an unnecessary election: raft's voting
// rules still decide who wins, and with which log.
//
// DESIGN.md defines what counts as proof; Monitor.recordDial collects it.

// termLedBy returns the current term if this node is a voter that follows p and the detector is enabled, or else
// 0. Only the leader's death matters here.
func (m *Monitor) termLedBy(p raftnode.Peer) uint64 {
	term := m.node.Raft.CurrentTerm()
	if m.cfg.OnLeaderCrash == nil || m.node.ReportedLeader() != p || m.node.Raft.State() != raft.Follower || !m.node.IsVoter(m.node.ID) {
		return 0
	}
	return term
}

// died handles proof that p, the leader in the given term, is dead. It never blocks, and reports whether it
// started a takeover.
func (m *Monitor) died(p raftnode.Peer, term uint64) bool {
	// If a later term has begun, election.Coordinator.OnLeaderCrash does nothing either.
	if term == 0 || m.termLedBy(p) != term || !m.node.Gate.Enter() {
		return false
	}
	m.node.Background.Go(func() {
		defer m.node.Gate.Leave()
		m.node.Logger.Warn("raftstore: the leader's process is dead", "leader", p.ID, "term", term)
		m.cfg.OnLeaderCrash(term)
	})
	return true
}
