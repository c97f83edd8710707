package raftstore

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestANodeKeepsLosingTheLeadershipOnlyAfterSeveralHandoversThatDidNotLast(t *testing.T) {
	const brief, lasting = lastingTenure / 2, lastingTenure * 3 / 2
	type series struct {
		tenures     []time.Duration // for each handover, how long the node leads
		pause       time.Duration   // after each tenure
		handsBack   bool            // the node ends each tenure itself
		keepsLosing bool
	}
	eachCase(t, asFollower, map[string]series{
		"one handover":            {tenures: []time.Duration{brief}, pause: 5 * time.Second},
		"two in quick succession": {tenures: []time.Duration{brief, brief}},
		"two that do not last":    {tenures: []time.Duration{brief, brief}, pause: time.Second, keepsLosing: true},
		"two far apart":           {tenures: []time.Duration{brief, brief}, pause: maxHandoverGap},
		"the first one lasts":     {tenures: []time.Duration{lasting, brief}, pause: time.Second},
		"the second one lasts":    {tenures: []time.Duration{brief, lasting}, pause: time.Second},
		"it hands over itself":    {tenures: []time.Duration{brief, brief}, pause: time.Second, handsBack: true},
	}, func(g *rig, s series) {
		var fallSilent func()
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
			fallSilent = g.n2.lead()
			time.Sleep(s.pause)
		}
		g.must(g.campaigner.keepsLosingLeadership() == s.keepsLosing, "want keepsLosingLeadership to be %v", s.keepsLosing)
		if s.keepsLosing { // a node with slow links spends much of its time asking for pre-votes
			g.play(script{abstains: true})
			fallSilent()
			g.until("the node to campaign", func() bool { return g.node.Raft.State() == raft.Candidate })
			g.must(g.logic.standing().Unable, "the node tells the winners of elections that it can take over")
		}
		time.Sleep(maxHandoverGap)
		g.must(!g.campaigner.keepsLosingLeadership(), "the series has not expired")
	})
}
