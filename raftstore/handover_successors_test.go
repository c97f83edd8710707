package raftstore

import (
	"testing"
	"time"
)

func TestALeaderWhoseEntriesReachOnlyANonVoterStepsDown(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("Join", g.Join(g.ctx(), g.addStandIn("n4").Peer, false), nil)
		term := g.node.Raft.CurrentTerm()
		g.play(storesAfter(g.hang))
		g.want("a command", errOnly(g.Propose(g.within(time.Second), []byte("x"))), ErrOutcomeUnknown)
		// It takes two or three appends that time out after 2 s each. The rule for commands that make no progress would take 10 s.
		time.Sleep(7 * time.Second)
		g.must(!g.IsLeader() || g.node.Raft.CurrentTerm() > term, "it still leads")
	})
}
