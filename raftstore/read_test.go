package raftstore

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// The old leader has acknowledged a command, but has not told this node that it is committed.
func TestANewLeaderServesNoReadBeforeItsFirstCommit(t *testing.T) {
	asLeader(t, func(g *rig) {
		fallSilent := g.n2.lead()
		g.n2.replicate(raft.Log{Data: []byte("x")})
		acknowledged := g.Status().LastIndex
		wait, release := g.barrier()
		g.play(storesAfter(wait))
		fallSilent()
		g.until("the election", g.IsLeader)
		r, err := g.n3.call("ReadIndex", peerrpc.Request{})
		g.must(err != nil, "a follower may read at index %d, although %d was acknowledged", r.Index, acknowledged)
		g.want("a read", g.read(), ErrNotLeader)
		g.want("WaitLeader", g.WaitLeader(g.within(time.Millisecond)), context.DeadlineExceeded)

		read := g.begin(func() (err error) {
			r, err = g.n3.call("ReadIndex", peerrpc.Request{})
			return err
		})
		release()
		g.want("a read after the commit", read(), nil)
		g.must(r.Index > acknowledged && r.Term == g.Status().Term, "a follower got %+v", r)
		g.want("its own read", g.read(), nil)
		g.wantState("x")
	})
}

// In each case, the other voters may have elected another leader before the read begins.
func TestOnlyTheVotersConsentAfterAReadHasBegunConfirmsIt(t *testing.T) {
	answersAfter := func(wait func()) script {
		return script{append: func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) { wait() }}
	}
	eachCase(t, asLeader, map[string]func(g *rig){
		"silence": func(g *rig) { g.play(answersAfter(g.hang)) },
		"late answers to earlier messages": func(g *rig) {
			wait, release := g.barrier()
			g.play(answersAfter(wait))
			time.Sleep(LAN.Lease / 3) // until a heartbeat is under way
			g.play(answersAfter(g.hang))
			time.AfterFunc(time.Millisecond, release)
		},
		"refusals": func(g *rig) {
			g.play(script{append: func(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
				if q.PrevLogEntry > 0 { // raft ignores the term in answers to heartbeats, but steps down after this one
					time.Sleep(LAN.Lease / 2)
				}
				r.Success, r.Term = false, q.Term+1
			}})
		},
		"only non-voters answer": func(g *rig) {
			g.want("Join", g.Join(g.ctx(), g.addStandIn("n4").Peer, false), nil)
			g.want("Join", g.Join(g.ctx(), g.addStandIn("n5").Peer, false), nil)
			g.play(answersAfter(g.hang))
		},
		"only half of the voters answer": func(g *rig) {
			g.want("Join", g.Join(g.ctx(), g.addStandIn("n4").Peer, true), nil)
			g.play(answersAfter(g.hang))
		},
	}, func(g *rig, fault func(*rig)) {
		g.want("an earlier read", g.read(), nil)
		synctest.Wait()
		fault(g)
		g.want("the read", errOnly(g.Linearize(g.within(3*LAN.Lease))), ErrNotLeader)
	})
}

func readsAt(at format.Position, wait func()) script {
	return script{calls: replies{"ReadIndex": func(_ *peerrpc.Request, r *peerrpc.Reply) {
		wait()
		r.Term, r.Index = at.Term, at.Index
	}}}
}

func TestAReadOnAFollowerWaitsForWhatWasAcknowledgedBeforeIt(t *testing.T) {
	asFollower(t, func(g *rig) {
		wait, release := g.barrier()
		g.n2.play(readsAt(g.node.Position(), wait))
		earlier := g.begin(g.read)
		g.n2.replicate(raft.Log{Data: []byte("x")})
		g.n2.play(readsAt(g.node.Position(), wait))
		later := g.begin(g.read)
		release()
		time.AfterFunc(time.Millisecond, g.n2.commit)
		g.want("the earlier read", earlier(), nil)
		g.want("the later read", later(), nil)
		g.wantState("x")
	})
}

func TestAReadThatTheLeaderDoesNotAnswerCanBeRepeated(t *testing.T) {
	asFollower(t, func(g *rig) {
		g.n2.play(readsAt(g.node.Position(), g.hang))
		g.want("the read", g.read(), ErrNoLeader)
	})
}

func TestVerifyLeaderDoesNotAskTheNextLeader(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.play(script{append: func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) { g.hang() }})
		first := g.begin(g.read)
		verified := g.begin(func() error { return g.VerifyLeader(g.ctx()) }) // its round begins when n2 leads
		last := g.begin(g.read)
		g.n2.lead()
		g.want("VerifyLeader", verified(), ErrNotLeader)
		g.want("the reads", errors.Join(first(), last()), ErrNotLeader)
	})
}

func TestCallsForTheLeaderDoNotDisturbTheReadsOfAFollower(t *testing.T) {
	asFollower(t, func(g *rig) {
		g.n2.play(readsAt(g.node.Position(), func() { time.Sleep(time.Millisecond) }))
		first, second := g.begin(g.read), g.begin(g.read)
		g.want("VerifyLeader", g.VerifyLeader(g.ctx()), ErrNotLeader)
		g.want("another node's read", errOnly(g.n3.call("ReadIndex", peerrpc.Request{})), ErrNotLeader)
		g.want("the reads", errors.Join(first(), second()), nil)
	})
}
