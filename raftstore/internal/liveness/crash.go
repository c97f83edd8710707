package liveness

import (
	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// This file is the part of the crash detector that acts on the death of a leader. When a process dies, its connections
// break, and its port refuses the next dial, or a new process responds there. Unlike silence, that is proof, so a
// follower that sees it happen to the leader need not wait for raft's timer. The worst that a false alarm can cause is
// an unnecessary election, because raft's voting rules still decide who wins. DESIGN.md defines what counts as proof,
// and recordDial in monitor.go collects it.

// termLedBy returns the current term if p is its leader, this node is a voter that follows p, and the crash detector is
// enabled. Otherwise, it returns 0.
func (m *Monitor) termLedBy(p raftnode.Peer) uint64 {
	term := m.node.Raft.CurrentTerm()
	if m.cfg.OnLeaderCrash == nil || m.node.ReportedLeader() != p || m.node.Raft.State() != raft.Follower || !m.node.IsVoter(m.node.ID) {
		return 0
	}
	return term
}

// handleLeaderCrash handles proof that p, which led in term, is dead. It calls Config.OnLeaderCrash in the background,
// and reports whether it has done so. It never blocks.
func (m *Monitor) handleLeaderCrash(p raftnode.Peer, term uint64) bool {
	// A later term may begin after this check, but election.Coordinator.CampaignAfterCrash then does nothing.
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
