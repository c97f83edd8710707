package raftstore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

func TestAVoterThatHasLostDataIsDemotedThenAdmittedThenPromoted(t *testing.T) {
	asLeader(t, func(g *rig) {
		wait, release := g.barrier()
		g.n2.play(storesAfter(wait))
		var admission atomic.Pointer[peerrpc.Request]
		g.n3.play(script{
			hello: func(h *liveness.Hello) { h.LostData, h.Applied = admission.Load() == nil, 0 },
			calls: replies{"Admit": func(q *peerrpc.Request, _ *peerrpc.Reply) { admission.Store(q) }},
		})
		g.n3.hangUp()
		time.Sleep(LAN.Heartbeat)
		g.must(admission.Load() == nil, "it was admitted before its demotion was committed")
		g.must(!g.statusOf("n3").Healthy, "it is called healthy")
		release()
		g.until("the admission", func() bool { return admission.Load() != nil })
		q, st := admission.Load(), g.Status()
		g.must(q.Cluster == st.Cluster && q.Version == rigVersion && q.Term == st.Term && q.Index == st.LastIndex, "%+v sent %+v", st, q)

		for _, behind := range []script{appliesNothing, {hello: func(h *liveness.Hello) { h.Replaying = true }}} {
			g.n3.play(behind)
			time.Sleep(LAN.Heartbeat)
			g.must(!g.statusOf("n3").Voter, "it got its vote before it had caught up")
		}
		g.n3.play(script{})
		g.until("its vote", func() bool { return g.statusOf("n3").Voter })
	})
}

// raft refuses all changes while it hands leadership over.
func TestAVoterIsNotAdmittedWhileItsDemotionFails(t *testing.T) {
	asLeader(t, func(g *rig) {
		before := g.n3.count("Admit")
		handover := g.begin(func() error { return g.Transfer(g.ctx(), "n2") })
		g.n3.play(script{hello: func(h *liveness.Hello) { h.LostData = true }})
		g.n3.hangUp()
		time.Sleep(LAN.Heartbeat / 2)
		g.must(g.n3.count("Admit") == before, "it was admitted as %+v", g.statusOf("n3"))
		g.want("a handover to a node that does not stand", handover(), ErrNotTransferred)
		g.until("the demotion", func() bool { return !g.statusOf("n3").Voter })
	})
}

// raft shows the demotion at once. It then steps down, a moment before the epoch ends.
func TestAVoterIsNotAdmittedIfItsDemotionMayBeUndone(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.node.Leadership.EndEpoch(g.ctx())
		go g.membership.MaintainMembers(&raftnode.Epoch{Ctx: g.t.Context()})
		before := g.n3.count("Admit")
		g.n2.play(script{append: func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) { g.hang() }})
		g.n3.play(script{hello: func(h *liveness.Hello) { h.LostData = true }})
		g.n3.hangUp()
		g.until("the node to step down", func() bool { return !g.IsLeader() })
		time.Sleep(LAN.Heartbeat)
		g.must(g.n3.count("Admit") == before, "it was admitted")
	})
}

func TestAPromotionDoesNotUndoALaterDecision(t *testing.T) {
	eachCase(t, asLeader, map[string]func(*rig, Peer) error{
		"a removal": func(g *rig, p Peer) error { return g.Remove(g.ctx(), p.ID) },
		"no vote":   func(g *rig, p Peer) error { return g.Join(g.ctx(), p, false) },
	}, func(g *rig, decide func(*rig, Peer) error) {
		n4 := g.addStandIn("n4")
		n4.play(appliesNothing)
		g.want("Join", g.Join(g.within(LAN.Heartbeat), n4.Peer, true), context.DeadlineExceeded)
		wait, release := g.barrier()
		n4.play(script{hello: func(*liveness.Hello) { wait() }})
		time.Sleep(LAN.Heartbeat) // the leader is about to hear that it has caught up
		n4.play(script{})
		g.want("the decision", decide(g, n4.Peer), nil)
		decided := g.Status().LastIndex
		release()
		time.Sleep(LAN.Heartbeat)
		g.must(g.Status().LastIndex == decided, "the members have changed again: %+v", g.Status().Members)
	})
}

func TestJoinEndsWhenItsLeaderIsDeposed(t *testing.T) {
	asLeader(t, func(g *rig) {
		n4 := g.addStandIn("n4")
		n4.play(appliesNothing)
		joined := g.begin(func() error { return g.Join(g.ctx(), n4.Peer, true) })
		g.n2.lead()
		g.want("Join", joined(), ErrNotLeader)
	})
}

func TestJoinRefusesANodeThatDoesNotFit(t *testing.T) {
	asLeader(t, func(g *rig) {
		n4 := g.addStandIn("n4")
		for name, c := range map[string]struct {
			hello func(*liveness.Hello)
			want  error
		}{
			"an earlier version":       {func(h *liveness.Hello) { h.Version-- }, ErrTooOld},
			"another cluster":          {func(h *liveness.Hello) { h.Cluster = "other" }, ErrWrongCluster},
			"a cluster without an id":  {func(h *liveness.Hello) { h.LostData = false }, ErrWrongCluster},
			"another node":             {func(h *liveness.Hello) { h.ID = "n5" }, ErrWrongNode},
			"another heartbeat":        {func(h *liveness.Hello) { h.Profile.Heartbeat /= 2 }, ErrTimersDiffer},
			"another election timeout": {func(h *liveness.Hello) { h.Profile.Election *= 2 }, ErrTimersDiffer},
		} {
			n4.play(script{hello: c.hello})
			g.want(name, g.Join(g.ctx(), n4.Peer, false), c.want)
		}
		n4.play(script{hello: func(h *liveness.Hello) { h.KindHashes = make([]byte, 4096) }})
		g.wantText("a long hello", g.Join(g.ctx(), n4.Peer, false), "too long")
		g.wantText("no id", g.Join(g.ctx(), Peer{Addr: "n4"}, false), "the id must have")
		g.wantText("no address", g.Join(g.ctx(), Peer{ID: "n1"}, true), "an address is required")
		g.must(len(g.Status().Members) == 3, "the members are %+v", g.Status().Members)
	})
}

func TestAVoterThatAnswersButCannotWorkMakesNoMajority(t *testing.T) {
	eachCase(t, asLeader, map[string]script{
		"it has lost data": {hello: func(h *liveness.Hello) { h.LostData = true }},
		"its disk is full": reports(func(r *peerrpc.Reply) { r.Detail = errs.CannotWritePrefix + "no space" }),
	}, func(g *rig, broken script) {
		time.Sleep(LAN.Heartbeat) // until the leader has stopped probing the initial voters
		g.n3.play(broken)
		time.Sleep(liveness.EchoInterval)
		for _, id := range []string{"n1", "n2"} {
			g.wantText("removing "+id, g.Remove(g.ctx(), id), "first repair or remove n3")
			g.wantText("taking the vote of "+id, g.Join(g.ctx(), Peer{id, id}, false), "first repair or remove n3")
		}
	})
}

func TestANodeReportsAFailingDiskWithACodeAndWithTheTextThatTheLastReleaseReads(t *testing.T) {
	asLeader(t, func(g *rig) {
		reply, err := g.n2.call("Position", peerrpc.Request{})
		g.must(err == nil && reply.Disk == peerrpc.DiskWorks, "with a sound disk, it replies %+v, %v", reply, err)
		g.diskFull.Store(true)
		g.must(g.do("a") != nil, "a command has succeeded without a disk")
		reply, err = g.n2.call("Position", peerrpc.Request{})
		g.must(err == nil && reply.Disk == peerrpc.DiskFails, "with a full disk, it replies %+v, %v", reply, err)
		g.must(strings.Contains(reply.Detail, errs.CannotWritePrefix), "its problem is %q", reply.Detail)
	})
}

func TestALeaderThatCannotHandOverStaysAVoter(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("its removal", g.Remove(g.ctx(), "n1"), ErrNotTransferred)
		g.want("taking its vote", g.Join(g.ctx(), Peer(realNode), false), ErrNotTransferred)
		g.want("confirming its vote", g.Join(g.ctx(), Peer(realNode), true), nil)
		g.want("removing the others", errors.Join(g.Remove(g.ctx(), "n2"), g.Remove(g.ctx(), "n3")), nil)
		g.wantText("removing the last voter", g.Remove(g.ctx(), "n1"), "the only voter")
	})
}

func TestARemovedNodeCannotWriteThroughItsOpenConnection(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("a member's command", errOnly(g.n3.call("Propose", peerrpc.Request{Data: []byte("a")})), nil)
		g.want("Remove", g.Remove(g.ctx(), "n3"), nil)
		synctest.Wait()
		g.want("its next command", errOnly(g.n3.call("Propose", peerrpc.Request{Data: []byte("b")})), ErrRemoved)
		g.wantState("a")
	})
}

// raft sends a removed node the log up to its removal.
func TestARemovedNodeGetsNoLaterCommands(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("Remove", g.Remove(g.ctx(), "n3"), nil)
		var removal raft.Log
		g.want("reading the removal", g.storage.Log.GetLog(g.Status().LastIndex, &removal), nil)
		g.want("a command", g.do("secret"), nil)
		q := raft.AppendEntriesRequest{Term: removal.Term, Entries: []*raft.Log{&removal}, LeaderCommitIndex: g.Status().Commit}
		g.want("the last append", g.transport.AppendEntries("n3", "n3", &q, new(raft.AppendEntriesResponse)), nil)
		g.must(len(q.Entries) == 1, "it got %d entries", len(q.Entries))
	})
}

func TestRemoveFindsOutWhatBecameOfARequestWithoutAnAnswer(t *testing.T) {
	asFollower(t, func(g *rig) {
		for last, want := range map[error]error{ErrUnknownMember: nil, errors.New("refused"): ErrOutcomeUnknown} {
			answers := []error{ErrOutcomeUnknown, ErrNoLeader, &NotLeaderError{}, ErrOutcomeUnknown, last}
			var asked atomic.Int32
			g.n2.play(script{calls: replies{"Remove": func(_ *peerrpc.Request, r *peerrpc.Reply) { setReplyError(r, answers[asked.Add(1)-1]) }}})
			g.want("Remove", g.Remove(g.ctx(), "n3"), want)
		}
	})
}

func TestTheVersionRisesOnlyWhenEveryMemberHasReportedItAndNeverFalls(t *testing.T) {
	withRig(t, func(g *rig) {
		old := script{hello: func(h *liveness.Hello) { h.Version = 1 }}
		for i, step := range []struct {
			n3   script
			want uint32
		}{{old, 1}, {script{connect: func() error { return ErrClosed }}, 1}, {script{}, rigVersion}, {old, rigVersion}} {
			g.n3.play(step.n3)
			g.open()
			g.awaitOffice()
			own, replicated := g.MinVersion(), g.applier.metadata.Load().Version
			g.must(own == step.want && replicated == step.want, "step %d: the version is %d, in the log %d, want %d", i, own, replicated, step.want)
		}
		g.n2.lead()
		g.n2.replicate((&format.Metadata{Cluster: g.Status().Cluster, Version: 1}).Entry()) // as when the log is applied again
		g.n2.commit()
		g.must(g.MinVersion() == rigVersion, "earlier metadata has lowered the version to %d", g.MinVersion())
	})
}

// Release 0.1.0 has stored such data.
func TestTheFirstLeaderGivesDataWithoutMetadataAnIDWhileAMemberIsAbsent(t *testing.T) {
	withRig(t, func(g *rig) {
		g.n2.play(script{hello: func(h *liveness.Hello) { h.Empty, h.LostData = false, false }})
		g.n3.die()
		g.open()
		g.want("founding as that release did", g.node.Raft.BootstrapCluster(configurationOf(g.config.Peers)).Error(), nil)
		g.must(!g.n2.probe().Empty, "a node with a log says that it is empty")
		g.want("becoming a member", g.storage.Dir.Update((*storage.NodeInfo).BecomeMember), nil)
		g.open()
		g.awaitOffice()
		g.must(g.Status().Cluster != "", "the cluster has no ID")
		g.want("commands", g.doMany(), nil)
		g.must(g.MinVersion() == 1, "the version is %d, want 1 until all members have announced theirs", g.MinVersion())
		g.want("a restore", g.restore(), ErrTooOld)
		g.addStandIn("n3")
		g.until("the version of all members", func() bool { return g.MinVersion() == rigVersion })
	})
}

func TestJoinMovesAMemberToAnotherAddress(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.n3.die()
		g.want("a command that it misses", g.do("x"), nil)
		time.Sleep(LAN.Heartbeat) // the leader now repeats its append
		moved, cluster := g.addStandInAt(Peer{"n3", "elsewhere"}), g.Status().Cluster
		moved.locked(func() { moved.cluster = cluster })
		g.want("Join", g.Join(g.ctx(), moved.Peer, true), nil)
		g.until("it to be healthy and get the log", func() bool {
			_, end := moved.self()
			return g.statusOf("n3").Healthy && end == g.node.Position()
		})
	})
}

func TestJoinOnANewLeaderWaitsUntilThatKnowsItsCluster(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.play(storesAfter(func() { time.Sleep(LAN.Heartbeat / 4) }))
		g.open()
		g.until("the election", g.IsLeader)
		g.want("a Join that cannot wait", g.Join(g.within(time.Millisecond), Peer(realNode), true), context.DeadlineExceeded)
		g.want("Join", g.Join(g.ctx(), g.addStandIn("n4").Peer, false), nil)
	})
}

// Meanwhile, a member is upgraded, or the node catches up. The leader must not act on the metadata from before.
func TestADecisionAgainstAVoteHoldsWhileItIsBeingCommitted(t *testing.T) {
	eachCase(t, withRig, map[string]bool{"an upgrade": true, "a promotion": false}, func(g *rig, upgrade bool) {
		g.n2.play(script{hello: func(h *liveness.Hello) { h.Version = 1 }})
		g.open()
		g.awaitOffice()
		n4 := g.addStandIn("n4")
		n4.play(appliesNothing)
		g.want("Join", g.Join(g.within(LAN.Heartbeat), n4.Peer, true), context.DeadlineExceeded)
		probed, answer := g.barrier()
		if !upgrade {
			n4.play(script{hello: func(*liveness.Hello) { probed() }})
			time.Sleep(LAN.Heartbeat)
			n4.play(script{})
		}
		wait, release := g.barrier()
		g.play(storesAfter(wait))
		decided := g.begin(func() error { return g.Join(g.ctx(), n4.Peer, false) })
		if upgrade {
			g.n2.monitor.RenewHello()
		}
		answer()
		time.Sleep(LAN.Heartbeat)
		g.must(!g.statusOf("n4").Voter, "it was promoted")
		release()
		g.want("the decision", decided(), nil)
		n4.play(script{})
		time.Sleep(LAN.Heartbeat)
		g.must(!g.statusOf("n4").Voter, "the decision was lost")
	})
}

func TestJoinEndsWhenItsNodeIsRemoved(t *testing.T) {
	asLeader(t, func(g *rig) {
		n4 := g.addStandIn("n4")
		n4.play(appliesNothing)
		joined := g.begin(func() error { return g.Join(g.ctx(), n4.Peer, true) })
		g.want("Remove", g.Remove(g.ctx(), "n4"), nil)
		g.want("Join", joined(), ErrUnknownMember)
	})
}

func TestTheVersionRisesAlthoughAHandoverRefusesTheFirstAttempt(t *testing.T) {
	withRig(t, func(g *rig) {
		g.n3.play(script{hello: func(h *liveness.Hello) { h.Version = 1 }})
		g.open()
		g.awaitOffice()
		time.Sleep(LAN.Heartbeat)
		handover := g.begin(func() error { return g.Transfer(g.ctx(), "n2") })
		g.n3.play(script{hello: func(h *liveness.Hello) { h.Incarnation = "upgraded" }})
		g.n3.monitor.RenewHello()
		g.want("the handover", handover(), ErrNotTransferred)
		g.until("the version to rise", func() bool { return g.MinVersion() == rigVersion })
	})
}

func TestANodeThatLosesItsDataWhileItJoinsMustCatchUpWithLaterCommands(t *testing.T) {
	asLeader(t, func(g *rig) {
		n4 := g.addStandIn("n4")
		n4.play(appliesNothing)
		g.want("Join", g.Join(g.within(LAN.Heartbeat), n4.Peer, true), context.DeadlineExceeded)
		joinedAt := g.AppliedIndex()
		g.want("a command", g.do("x"), nil)
		for _, lost := range []bool{true, false} {
			n4.play(script{hello: func(h *liveness.Hello) { h.LostData, h.Applied = lost, joinedAt }})
			time.Sleep(LAN.Heartbeat)
		}
		g.must(!g.statusOf("n4").Voter, "it got its vote without the command")
	})
}

// Remove repeats a request whose outcome is unknown, and takes ErrUnknownMember for its success.
func TestANodeIsUnknownOnlyOnceItsRemovalIsCommitted(t *testing.T) {
	eachCase(t, asLeader, map[string]error{"it is committed": ErrUnknownMember, "it is undone": ErrNotLeader}, func(g *rig, want error) {
		wait, release := g.barrier()
		g.play(storesAfter(wait))
		g.begin(func() error { return g.Remove(g.ctx(), "n3") })
		again := g.begin(func() error { return errOnly(g.n2.call("Remove", peerrpc.Request{PeerID: "n3"})) })
		if errors.Is(want, ErrNotLeader) {
			g.n2.lead()
		}
		release()
		g.want("the repeated request", again(), want)
	})
}

func TestJoinReturnsOnlyOnceTheChangeOfAVoteIsCommitted(t *testing.T) {
	eachCase(t, asLeader, map[string]error{"it is committed": nil, "it is undone": ErrNotLeader}, func(g *rig, want error) {
		wait, release := g.barrier()
		g.play(script{append: func(q *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) {
			if slices.ContainsFunc(q.Entries, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration }) {
				wait()
			}
		}})
		joined := g.begin(func() error { return g.Join(g.ctx(), g.n3.Peer, false) })
		g.until("the leader to show the change", func() bool { return !g.statusOf("n3").Voter })
		g.node.Leadership.Notify() // as any member's hello may
		synctest.Wait()
		if errors.Is(want, ErrNotLeader) {
			g.n2.lead()
		}
		release()
		g.want("Join", joined(), want)
	})
}

func TestANodeThatLearnsOfItsRemovalKnowsOnlyThatItsOwnRemovalSucceeded(t *testing.T) {
	eachCase(t, asLeader, map[string]string{"itself": "n1", "another": "n3"}, func(g *rig, id string) {
		fallSilent := g.n2.lead()
		g.play(script{abstains: true, calls: replies{"Remove": failsWith(ErrOutcomeUnknown)}})
		removal := g.begin(func() error { return g.Remove(g.ctx(), id) })
		fallSilent()
		g.membership.RecordRemoval()
		want := ErrOutcomeUnknown
		if id == "n1" {
			want = nil
		}
		g.want("Remove", removal(), want)
	})
}
