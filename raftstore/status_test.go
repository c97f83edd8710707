package raftstore

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

func TestStatusNamesTheProblemOfEachMember(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.wantText("a member that has not connected", g.statusOf("n2").Problem, "cannot connect to n1")
		g.n2.play(script{hello: func(h *liveness.Hello) { h.Profile = liveness.Timers(WAN) }})
		g.n2.hangUp()
		g.n2.probe()
		synctest.Wait()
		g.wantText("a member with other timers", g.statusOf("n2").Problem, "timer profiles differ")

		g.n3.play(reports(func(r *peerrpc.Reply) { r.Index-- }))
		g.until("a member that lags to be unhealthy", func() bool { return !g.statusOf("n3").Healthy })
		g.wantText("its problem", g.statusOf("n3").Problem, "1 log entries behind")
		g.n3.play(script{})
		g.until("it to be healthy again", func() bool { return g.statusOf("n3").Healthy })
		g.n3.die()
		synctest.Wait()
		g.must(!g.statusOf("n3").Healthy, "a dead member is called healthy")
	})
}

// After a pause of the whole process, the connection's deadline may not have been noticed yet.
func TestASilentMemberIsNotHealthyAlthoughItsConnectionIsOpen(t *testing.T) {
	m := liveness.Member{Up: true, LastContact: time.Now().Add(-liveness.SilenceTimeout)}
	if healthy, _ := m.Health(realNode, false); healthy {
		t.Error("it is called healthy")
	}
}

func TestAMemberIsNotHealthyWhileItsConnectionIsBeingReopened(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n3.play(script{hello: func(*liveness.Hello) { g.hang() }})
		g.n3.hangUp()
		synctest.Wait()
		g.must(!g.statusOf("n3").Healthy, "it is called healthy")
	})
}

// The entry waits behind the snapshot, so Apply is not even called.
func TestAReaderThatHoldsUpASnapshotIsReportedOnceAnEntryWaits(t *testing.T) {
	withRig(t, func(g *rig) {
		node := g.openReplicated()
		g.begin(func() error {
			return node.Wait(g.ctx(), func(*int) bool {
				g.hang()
				return true
			})
		})
		// Just after a start, Wait first has to learn from the leader what is committed.
		g.until("the reader to hold the state", node.inner.machine.HasReaders)
		g.begin(g.node.Raft.Snapshot().Error)
		time.Sleep(liveness.SilenceTimeout + 2*liveness.EchoInterval)
		g.must(g.statusOf("n1").Healthy, "while no entry waits, it is %+v", g.statusOf("n1"))
		g.n2.lead()
		g.until("it to notice", func() bool { return !g.statusOf("n1").Healthy })
		g.wantText("its problem", g.statusOf("n1").Problem, "Read or Wait")
	})
}

func TestALeaderNamesItselfIfItLacksAnEntry(t *testing.T) {
	asLeader(t, func(g *rig) {
		assert.Contains(g.t, g.watch.describeUncommitted(g.node.Position().Index+1), "not stored on n1, n2, n3")
	})
}

func TestOnlyAVeryLongSnapshotIsAWarning(t *testing.T) {
	withRig(t, func(g *rig) {
		machine := g.openReplicated().inner.machine
		machine.reportPause(veryLongPause - time.Millisecond)
		assert.NotContains(g.t, g.statusOf("n1").Warning, "held up")
		machine.reportPause(veryLongPause)
		assert.Contains(g.t, g.statusOf("n1").Warning, "held up")
	})
}
