package raftstore

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// appendToN3 sends an empty append as raft would. raft pauses ever longer after each one that fails.
func (g *rig) appendToN3(term uint64) error {
	return g.transport.AppendEntries("n3", "n3", &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 1}, new(raft.AppendEntriesResponse))
}

var refusesEmptyAppends = script{append: func(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
	r.Success = q.PrevLogEntry == 0 || len(q.Entries) > 0
}}

func TestAnAppendIsRepeatedForAsLongAsItIsOfUse(t *testing.T) {
	eachCase(t, asLeader, map[string]func(*rig){
		"the follower accepts it": func(g *rig) { g.n3.play(script{}) },
		"the follower is removed": func(g *rig) { g.want("Remove", g.Remove(g.ctx(), "n3"), nil) },
		"the leader steps down": func(g *rig) {
			g.n2.die()
			g.n3.die()
		},
	}, func(g *rig, end func(*rig)) {
		g.n3.play(refusesEmptyAppends)
		term := g.Status().Term
		current, outdated := make(chan error, 1), make(chan error, 1)
		go func() { current <- g.appendToN3(term) }()
		go func() { outdated <- g.appendToN3(term - 1) }()
		time.Sleep(LAN.Heartbeat)
		g.must(len(outdated) == 1, "an append of an earlier term is repeated")
		g.must(len(current) == 0, "raft was told of the failure")
		end(g)
		g.until("the append to end", func() bool { return len(current) == 1 })
	})
}

func TestASnapshotIsSentOnlyToAFollowerThatNeedsItAndUntilItIsStored(t *testing.T) {
	type follower struct {
		hasIt      bool
		termsAhead uint64
		wantSent   int
	}
	eachCase(t, asLeader, map[string]follower{
		"it has the entries":    {hasIt: true},
		"it is in a later term": {termsAhead: 1},
		"it refuses the first":  {wantSent: 2},
	}, func(g *rig, c follower) {
		g.want("the snapshot", g.node.Raft.Snapshot().Error(), nil)
		g.n3.play(script{refusedSnapshots: 1, append: func(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
			if q.PrevLogEntry == 1 {
				r.Success, r.Term = c.hasIt, q.Term+c.termsAhead
			}
		}})
		q := raft.InstallSnapshotRequest{Term: g.Status().Term, LastLogIndex: 1}
		g.want("sending it", g.transport.InstallSnapshot("n3", "n3", &q, new(raft.InstallSnapshotResponse), strings.NewReader("")), nil)
		sent := g.n3.count("InstallSnapshot")
		g.must(sent == c.wantSent, "it was sent %d times, want %d", sent, c.wantSent)
	})
}
