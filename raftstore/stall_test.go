package raftstore

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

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
		g.begin(g.node.Raft.Snapshot().Error)
		time.Sleep(liveness.SilenceTimeout + 2*liveness.EchoInterval)
		g.must(g.statusOf("n1").Healthy, "while no entry waits, it is %+v", g.statusOf("n1"))
		g.n2.lead()
		g.until("it to notice", func() bool { return !g.statusOf("n1").Healthy })
		g.wantText("its problem", g.statusOf("n1").Problem, "Read or Wait")
	})
}
