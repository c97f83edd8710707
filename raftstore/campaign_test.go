package raftstore

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestANodeKeepsLosingTheLeadershipOnlyAfterSeveralHandoversThatDidNotLast(t *testing.T) {
	type series struct {
		tenures     []time.Duration // for each handover, how long the node leads
		handsBack   bool            // the node ends each tenure itself
		keepsLosing bool
	}
	eachCase(t, asFollower, map[string]series{
		"one handover":            {tenures: []time.Duration{5 * time.Second}},
		"two in quick succession": {tenures: []time.Duration{time.Second, time.Second}},
		"two that do not last":    {tenures: []time.Duration{2 * time.Second, 2 * time.Second}, keepsLosing: true},
		"the first one lasts":     {tenures: []time.Duration{maxHandoverGap + time.Second, 4 * time.Second}},
		"the second one lasts":    {tenures: []time.Duration{4 * time.Second, maxHandoverGap + time.Second}},
		"it hands over itself":    {tenures: []time.Duration{2 * time.Second, 2 * time.Second}, handsBack: true},
	}, func(g *rig, s series) {
		for _, tenure := range s.tenures {
			request := &raft.TimeoutNowRequest{RPCHeader: g.n2.header()}
			g.want("the handover", g.n2.trans.TimeoutNow("n1", "n1", request, new(raft.TimeoutNowResponse)), nil)
			g.awaitOffice()
			time.Sleep(tenure)
			g.must(!g.campaigner.keepsLosingLeadership(), "the node gives up while it leads")
			if s.handsBack {
				before := g.n2.count("TimeoutNow")
				g.begin(func() error { return g.Transfer(g.ctx(), "n2") })
				g.until("the transfer", func() bool { return g.n2.count("TimeoutNow") > before })
			}
			g.n2.lead()
		}
		g.must(g.campaigner.keepsLosingLeadership() == s.keepsLosing, "want keepsLosingLeadership to be %v", s.keepsLosing)
	})
}
