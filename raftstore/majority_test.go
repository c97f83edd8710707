package raftstore

import (
	"testing"
	"testing/synctest"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

func TestHalfOfTheVotersCannotVouchForABackup(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("Join", g.Join(g.ctx(), g.addStandIn("n4").Peer, true), nil)
		g.want("a command", g.do("x"), nil)
		synctest.Wait()
		next := g.node.Position().Index + 1
		ahead := reports(func(r *peerrpc.Reply) { r.Index = next })
		g.n2.play(ahead)
		g.must(g.archiver.hasAllAcknowledged(g.ctx()), "three of four voters are not enough")
		g.n3.play(ahead)
		g.must(!g.archiver.hasAllAcknowledged(g.ctx()), "two of four voters are enough")
	})
}

func TestHalfOfTheVotersDoNotDecideWhichStateIsRight(t *testing.T) {
	for sums, want := range map[string]string{"ab": "", "aabc": "", "aab": "a", "aaab": "a"} {
		var v Verification
		for _, sum := range sums {
			v.Members = append(v.Members, MemberChecksum{Voter: true, Checksum: string(sum)})
		}
		if got, _ := v.majority(); got != want {
			t.Errorf("with the checksums %s, the majority has %q, want %q", sums, got, want)
		}
	}
}
