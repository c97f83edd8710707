package raftstore

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

func TestANodeGivesItsChecksumOnlyForTheStateThatWasAskedFor(t *testing.T) {
	asFollower(t, func(g *rig) {
		at := g.node.Position()
		for name, q := range map[string]peerrpc.Request{
			"":                         {Term: at.Term, Index: at.Index},
			"an earlier index":         {Term: at.Term, Index: at.Index - 1},
			"the log of a later term":  {Term: at.Term + 1, Index: at.Index},
			"another embedded machine": {Term: at.Term, Index: at.Index, Embedded: 1},
		} {
			q.Version = rigVersion
			r, err := g.n2.call("Checksum", q)
			g.must((len(r.Data) > 0) == (name == ""), "%s: got the checksum %x, %v", name, r.Data, err)
		}
	})
}

func hasChecksum(sum string) func(*peerrpc.Request, *peerrpc.Reply) {
	return func(_ *peerrpc.Request, r *peerrpc.Reply) { r.Data = []byte(sum) }
}

func TestAComparisonIsRepeatedForAMemberThatIsAheadButNotForOneThatHangs(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n2.play(script{calls: replies{"Checksum": func(*peerrpc.Request, *peerrpc.Reply) {
			g.n2.play(script{calls: replies{"Checksum": hasChecksum("other")}})
		}}})
		g.n3.play(script{
			hello: func(h *liveness.Hello) { h.ID = "" }, // so there is no further contact
			calls: replies{"Checksum": func(*peerrpc.Request, *peerrpc.Reply) { g.hang() }},
		})
		g.n3.monitor.RenewHello()
		v, err := g.Verify(g.within(liveness.SilenceTimeout + 2*liveness.EchoInterval))
		g.want("Verify", err, nil)
		g.must(v.Members[1].Differs && v.Members[2].Skipped != "", "got %+v, want n2 to differ and n3 to be skipped", v)
	})
}

func TestAFindingStandsUntilALaterComparisonClearsIt(t *testing.T) {
	asLeader(t, func(g *rig) {
		for _, step := range []struct {
			index     uint64
			checksums []string // of n1, n2 and so on
			differs   bool     // n1
		}{
			{5, []string{"", "a", "a", "a", "b"}, false},
			{6, []string{"a", "a", "b", "c"}, true},
			{5, []string{"a", "a", "a"}, true},
			{7, []string{"a", "", ""}, true},
			{8, []string{"", "a", ""}, true},
			{9, []string{"a", "a", ""}, false},
		} {
			v := Verification{Index: step.index}
			for i, sum := range step.checksums {
				v.Members = append(v.Members, MemberChecksum{ID: fmt.Sprint("n", i+1), Voter: true, Checksum: sum})
			}
			v.markDiffering()
			g.findings.record(g.ctx(), v, false /* rebuilt */, v.Index, g.log)
			g.must(g.statusOf("n1").Differs == step.differs, "after %+v, n1 is %+v", v, g.statusOf("n1"))
		}
	})
}

func TestALeaderThatDiffersHandsOverOnlyToANodeThatIsAble(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.VerifyInterval = 0
		g.n2.play(script{calls: replies{"Checksum": hasChecksum("other"), "Able": failsWith(syscall.EHOSTUNREACH)}})
		g.n3.play(script{calls: replies{"Checksum": hasChecksum("other")}})
		g.open()
		g.until("a handover", func() bool { return g.successors() != "" })
		g.must(g.successors() == "n3", "it has handed over to %s, want n3", g.successors())
	})
}

func TestOnlyTheLeadersOwnChecksumDelaysTheNextComparison(t *testing.T) {
	const slow = 4 * time.Second
	eachCase(t, withRig, map[string]bool{"a slow leader": true, "a slow follower": false}, func(g *rig, leaderIsSlow bool) {
		g.config.VerifyInterval = reverifyInterval
		skipped := script{calls: replies{"Checksum": failsWith(errs.ErrNotAdmitted)}}
		g.n2.play(skipped)
		g.n3.play(skipped)
		g.open()
		g.awaitOffice()
		if leaderIsSlow {
			g.machine.checksumTime.Store(int64(slow))
		} else {
			g.n2.play(script{calls: replies{"Checksum": func(_ *peerrpc.Request, r *peerrpc.Reply) {
				time.Sleep(slow)
				r.Data = []byte("sum")
			}}})
		}
		time.Sleep(verifyRestFactor * slow)
		comparisons := g.n3.count("Checksum")
		g.must((comparisons == 1) == leaderIsSlow, "got %d comparisons", comparisons)
	})
}

func TestOnlyAReplicatedOfTheSameVersionGivesItsResults(t *testing.T) {
	eachCase(t, withRig, map[string]bool{"a Replicated": true, "another machine": false}, func(g *rig, replicated bool) {
		if replicated {
			g.openReplicated()
		} else {
			g.open()
			g.awaitOffice()
		}
		for _, version := range []uint32{g.cfg.Version, g.cfg.Version + 1} {
			_, err := g.n2.call("Results", peerrpc.Request{Version: version})
			g.must((err == nil) == (replicated && version == g.cfg.Version), "for version %d: got the error %v", version, err)
		}
	})
}

func TestAMemberThatIsNotAdmittedCountsAsCatchingUp(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n2.play(script{calls: replies{"Checksum": failsWith(errs.ErrNotAdmitted)}})
		g.want("its checksum", errOnly(g.verifier.askChecksum(g.ctx(), raftnode.Peer{ID: "n2", Addr: "n2"}, peerrpc.Request{})), errCatchingUp)
	})
}
