package raftstore

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

func TestRaftHasTheFieldsThatTheWorkaroundsSet(t *testing.T) {
	asLeader(t, func(g *rig) {
		losses := workaround.CheckRaftInternals(g.node.Raft)
		g.must(len(losses) == 0, "with this version of raft, %q", losses)
	})
}

func TestStatusSaysWhatIsLostWithAnotherVersionOfRaft(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.reporter.raftLimitations = []string{"something is lost"}
		g.wantText("its warning", g.statusOf("n1").Warning, "with this version of hashicorp/raft, something is lost")
	})
}
