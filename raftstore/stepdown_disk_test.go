package raftstore

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

func TestAFormerLeaderStandsItselfIfNoOtherNodeCanWin(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		term := g.Status().Term
		g.n3.die()
		g.n2.play(script{append: func(q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) { r.Success = q.Term > term }})
		g.fault.Store(new(func(func() error) error {
			g.fault.Store(nil)
			return syscall.ENOSPC
		}))
		g.wantUnknown(g.propose()(), syscall.ENOSPC)
		time.Sleep(LAN.Heartbeat / 4)
		g.must(g.successors() == "", "it has named %s, which cannot get its vote", g.successors())
		g.must(g.Status().Term == term+1, "the term is %d, want %d", g.Status().Term, term+1)
		g.wantState("a")
	})
}

func TestAFormerLeaderDoesNotDeposeTheNext(t *testing.T) {
	eachCase(t, asLeader, map[string]func(*rig){
		"it knows the next": func(g *rig) {
			g.diskFull.Store(false)
			time.Sleep(2 * time.Millisecond)
			g.n3.lead()
		},
		"only the others do": func(g *rig) {
			next := g.Status().Term + 1
			g.play(reports(func(r *peerrpc.Reply) { r.LedTerm = next }))
		},
	}, func(g *rig, elect func(*rig)) {
		g.syncTime.Store(int64(10 * time.Millisecond))
		g.want("a command that times the disk", g.do("a"), nil)
		g.syncTime.Store(0)
		g.diskFull.Store(true)
		g.want("a command", g.do("b"), ErrOutcomeUnknown)
		elect(g)
		time.Sleep(LAN.Heartbeat / 2)
		g.must(g.successors() == "", "it has told %s to stand", g.successors())
	})
}

func TestAFormerLeaderEndsItsTasksDuringAHandover(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		tasks := make(chan context.Context, 1)
		g.begin(func() error {
			return g.RunWhileLeader(g.ctx(), func(ctx context.Context, _ uint64) error {
				tasks <- ctx
				return nil
			})
		})
		g.failAppends()
		g.propose()
		g.begin(func() error { return g.Transfer(g.ctx(), "n2") })
		time.Sleep(2 * time.Millisecond)
		st, task := g.Status(), (<-tasks).Err()
		g.must(!st.Ready && st.LeaderID == "" && task != nil, "ready is %t, the leader is %q, and the task has %v", st.Ready, st.LeaderID, task)
	})
}

func TestAFormerLeaderAnswersWhileAChangeOfMembersWaits(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		g.failAppends()
		result := g.propose()
		next := g.begin(func() error { return g.do("b") })
		g.node.Raft.DemoteVoter("n3", 0, 0)
		g.wantUnknown(result(), syscall.ENOSPC)
		g.want("the next command", next(), ErrNotLeader)
	})
}

func TestAFormerLeaderCannotBeNamedWhileItsWriteFails(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		g.failWrite()
		err := g.n2.trans.TimeoutNow("n1", "n1", &raft.TimeoutNowRequest{RPCHeader: g.n2.header()}, new(raft.TimeoutNowResponse))
		synctest.Wait()
		g.must(g.Status().Term == g.before.Term, "it has stood for election")
		g.wantText("its answer", err, "check its disk")
	})
}
