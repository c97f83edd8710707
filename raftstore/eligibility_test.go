package raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

func TestTheAnswerOfAPreviousProcessDoesNotCount(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.until("n2 to be fit", func() bool { return g.statusOf("n2").CannotLead == "" })
		g.n2.play(reports(func(*peerrpc.Reply) { g.hang() }))
		g.n2.hangUp()
		synctest.Wait()
		g.wantText("its state", g.statusOf("n2").CannotLead, "yet to report")
	})
}

func TestAFollowerThatHasAppliedAllItHasReceivedMayStillBeBehind(t *testing.T) {
	asFollower(t, func(g *rig) {
		g.n2.replicate(raft.Log{Data: []byte("x")})
		g.n2.commit()
		g.until("it to be fit", func() bool { return g.statusOf("n1").CannotLead == "" })
		g.n2.play(reports(func(r *peerrpc.Reply) { r.Fitness.Committed = g.AppliedIndex() + 13_000 }))
		g.n2.hangUp()
		time.Sleep(10 * time.Millisecond)
		g.CheckMembers(g.within(10 * time.Millisecond))
		g.wantText("its state", g.statusOf("n1").CannotLead, "13000")
	})
}

func TestTheNoteOfADeadMemberIsMarkedAsDown(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n2.play(reports(func(r *peerrpc.Reply) { r.Fitness = &peerrpc.Fitness{Notes: map[string]string{"topic": "text"}} }))
		g.until("the note of n2", func() bool { return g.Notes("topic")["n2"] == Note{Text: "text"} })
		g.n2.die()
		time.Sleep(10 * time.Second)
		assert.Equal(g.t, "the note after its death", g.Notes("topic")["n2"], Note{Text: "text", Down: true})
	})
}

func TestANodeThatHasJustSteppedDownDoesNotOfferToLead(t *testing.T) {
	asFollower(t, func(g *rig) {
		g.campaigner.steppedDownAt.Store(new(time.Now()))
		g.want("its answer", g.checker.checkEligible(g.ctx(), nil), errSteppedDown)
	})
}
