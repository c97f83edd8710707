package raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

func TestTermsAndVotesSurviveARestart(t *testing.T) {
	asLeader(t, func(g *rig) {
		won := g.Status().Term
		g.play(script{abstains: true})
		g.open()
		g.must(g.Status().Term == won && !g.n2.getsVote(won), "it has forgotten that it stood in term %d", won)

		g.diskFull.Store(true)
		time.AfterFunc(LAN.Heartbeat/4, func() { g.diskFull.Store(false) })
		g.must(g.n2.getsVote(won+1), "it does not vote once its disk works again")
		g.must(!g.diskFull.Load(), "it has voted without its disk")
		g.open()
		g.must(g.Status().Term == won+1 && !g.n3.getsVote(won+1), "it has forgotten its vote")
	})
}

func TestAMemberWithoutAVoteGetsNone(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("taking the vote", g.Join(g.ctx(), g.n3.Peer, false), nil)
		g.must(!g.n3.getsVote(g.Status().Term+1), "it got a vote")
	})
}

func TestAVoterStandsAtOnceOnlyIfTheLeadersProcessHasEnded(t *testing.T) {
	type event struct {
		cause  func(g *rig)
		stands bool
	}
	restart := func(leads bool) func(*rig) {
		return func(g *rig) {
			g.n2.play(script{hello: func(h *liveness.Hello) { h.Incarnation, h.IsLeader = "second", leads }})
			g.n2.monitor.RenewHello()
		}
	}
	eachCase(t, asFollower, map[string]event{
		"the leader dies":         {func(g *rig) { g.n2.die() }, true},
		"it restarts":             {restart(false), true},
		"it already leads again":  {restart(true), false},
		"its connections break":   {func(g *rig) { g.n2.hangUp() }, false},
		"the other follower dies": {func(g *rig) { g.n3.die() }, false},
		"this node has no vote": {func(g *rig) {
			members := configurationOf(g.config.Peers)
			members.Servers[0].Suffrage = raft.Nonvoter
			g.n2.replicate(raft.Log{Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)})
			g.n2.die()
		}, false},
	}, func(g *rig, e event) {
		g.n2.monitor.RenewHello()
		synctest.Wait()
		e.cause(g)
		time.Sleep(LAN.Heartbeat / 2)
		g.must((g.Status().Term > g.n2.term) == e.stands, "it is %s in term %d, after %d", g.Status().Role, g.Status().Term, g.n2.term)
	})
}

func TestALateProofOfDeathDoesNotDeposeTheNextLeader(t *testing.T) {
	asFollower(t, func(g *rig) {
		g.n3.lead()
		g.campaigner.campaignAfterCrash(g.n2.term)
		synctest.Wait()
		g.must(g.LeaderID() == "n3", "%q leads, want n3", g.LeaderID())
	})
}

func TestACandidateWaitsWhileAnotherCollectsVotes(t *testing.T) {
	asLeader(t, func(g *rig) {
		const canvassing = 5 // see package election
		g.n3.play(reports(func(r *peerrpc.Reply) { r.Stage = canvassing }))
		fallSilent := g.n2.lead()
		fallSilent()
		g.until("its timer", func() bool { return g.Status().Role != Follower })
		time.Sleep(LAN.Heartbeat / 2)
		g.must(g.Status().Term == g.n2.term, "it has begun another term")
		g.must(!g.n2.send(g.n2.after(format.Position{})), "a heartbeat has changed its role outside of raft's main goroutine")
		g.n3.play(script{})
		g.awaitOffice()
	})
}

// Another node may be the cause, so an operator must not be told to replace this one.
func TestAVoterInFailingElectionsReportsThemButStaysHealthy(t *testing.T) {
	asLeader(t, func(g *rig) {
		for range 3 {
			g.must(g.n2.getsVote(g.node.Raft.CurrentTerm()+1), "got no vote for n2, want one")
		}
		self := g.statusOf("n1")
		g.wantText("its problem", self.Problem, "elections have found no leader")
		g.must(self.Healthy, "got an unhealthy node with the problem %q, want a healthy one", self.Problem)
	})
}
