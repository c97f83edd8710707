package raftstore

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
)

func TestNoClusterIsFoundedIfThereMayBeAnother(t *testing.T) {
	type obstacle struct {
		n3     script
		reason string
	}
	eachCase(t, withRig, map[string]obstacle{
		"a peer's hello is unusable": {script{hello: func(h *liveness.Hello) { h.ID = "n4" }}, "does not answer"},
		"a peer refuses this node":   {script{connect: func() error { return ErrUntrusted }}, "refuses this node"},
		"a peer has data":            {script{hello: func(h *liveness.Hello) { h.Empty = false }}, "already belongs"},
		"a peer has another list":    {script{hello: func(h *liveness.Hello) { h.Bootstrapper = "n3" }}, "need the same list"},
	}, func(g *rig, o obstacle) {
		g.n3.play(o.n3)
		g.open()
		time.Sleep(LAN.Heartbeat)
		g.must(g.Status().Cluster == "", "it has founded a cluster")
		g.wantText("the reason", g.Status().Waiting, o.reason)
	})
}

func TestOnlyTheFirstNodeOfItsOwnListFoundsACluster(t *testing.T) {
	withRig(t, func(g *rig) {
		slices.Reverse(g.config.Peers)
		g.open()
		time.Sleep(LAN.Heartbeat)
		g.must(g.Status().Cluster == "", "it has founded a cluster")
	})
}

func TestNoClusterIsFoundedUnlessItsIDIsOnDisk(t *testing.T) {
	withRig(t, func(g *rig) {
		g.n3.play(script{hello: func(*liveness.Hello) { time.Sleep(time.Millisecond) }})
		g.open()
		g.blockNodeInfo()
		time.Sleep(LAN.Heartbeat)
		g.must(g.Status().LastIndex == 0, "it has begun a log: %+v", g.Status())
	})
}

func TestAFounderAdmitsNobodyUntilItIsAMemberOnDisk(t *testing.T) {
	withRig(t, func(g *rig) {
		wait, release := g.barrier()
		g.config.Hooks.Disk = func(op DiskOp, write func() error) error {
			if op.Kind == "append" {
				defer wait()
			}
			return write()
		}
		g.open()
		synctest.Wait()
		g.misdirectNodeInfo()
		release()
		time.Sleep(LAN.Heartbeat)
		g.must(g.n2.count("Admit") == 0 && !g.IsLeader(), "it has gone ahead: %+v", g.Status())
	})
}

func TestAFounderWaitsForAMajorityHoweverLongThatTakes(t *testing.T) {
	withRig(t, func(g *rig) {
		g.play(appliesNothing)
		g.open()
		g.until("the election", g.IsLeader)
		g.want("a command", errOnly(g.Propose(g.within(6*time.Second), []byte("x"))), ErrNoLeader)
		g.n2.play(script{})
		g.want("a command with two voters", g.do("y"), nil)
		g.wantState("y")
	})
}

// admit lets n2 admit the empty node, as the leader of a cluster whose log has three entries.
func (g *rig) admit(cluster string, version uint32) error {
	g.n2.term = 5
	return errOnly(g.n2.call("Admit", peerrpc.Request{Cluster: cluster, Version: version, Term: g.n2.term, Index: 3}))
}

// asNewcomer runs a test whose node is empty. The stand-ins belong to the cluster "c".
func asNewcomer(t *testing.T, test func(g *rig)) {
	withRig(t, func(g *rig) {
		g.config.Peers = nil
		g.n2.cluster, g.n3.cluster = "c", "c"
		g.open()
		test(g)
	})
}

func TestANodeServesNothingUntilItsAdmissionHasSucceeded(t *testing.T) {
	asNewcomer(t, func(g *rig) {
		g.want("a later version", g.admit("c", rigVersion+1), ErrTooOld)
		g.misdirectNodeInfo()
		g.wantText("an admission that cannot be recorded", g.admit("c", rigVersion), "no such file")
		g.want("a call", errOnly(g.n2.call("Able", peerrpc.Request{})), peerrpc.ErrPeerNotAdmitted)
		for _, kind := range []byte{network.KindRaft, network.KindSidecar, network.KindArchive} {
			g.want("a connection of kind "+string(kind), errOnly(g.n2.mux.Dial(g.ctx(), kind, "n1", "n1")), ErrRefused)
		}
		g.want("a read", g.read(), ErrNotAdmitted)
		g.want("Verify", errOnly(g.Verify(g.ctx())), ErrNotAdmitted)
	})
}

// They would go on reporting that it has lost data.
func TestAnAdmittedNodeMakesTheOthersAskForANewHello(t *testing.T) {
	asNewcomer(t, func(g *rig) {
		conn, err := g.n3.mux.Dial(g.ctx(), network.KindLiveness, "n1", "n1")
		g.want("connecting", err, nil)
		conn.SetDeadline(time.Now().Add(time.Second))
		closed := g.begin(func() error { return errOnly(io.ReadAll(conn)) })
		g.want("the admission", g.admit("c", rigVersion), nil)
		g.want("the connection with the old hello", closed(), nil)
	})
}

func TestANodeThatCrashesBeforeItHasSavedTheLeadersTermIsNotAdmitted(t *testing.T) {
	asNewcomer(t, func(g *rig) {
		g.diskFull.Store(true)
		admitted := g.begin(func() error { return g.admit("c", rigVersion) })
		g.Crash()
		g.want("the admission", admitted(), ErrOutcomeUnknown)
		g.must(g.storage.Dir.Info().Status() == storage.StatusEmpty, "it has recorded %+v", g.storage.Dir.Info())
	})
}

// The log begins at a time when this node was the only voter.
func TestAnAdmittedNodeTakesNoPartInElectionsUntilItHasTheLog(t *testing.T) {
	asNewcomer(t, func(g *rig) {
		g.want("the admission", g.admit("c", rigVersion), nil)
		g.want("an admission to another cluster", g.admit("other", rigVersion), ErrWrongCluster)
		g.want("a late call of the founder", errOnly(g.n2.call("Admit", peerrpc.Request{Cluster: "c"})), nil)
		g.must(!g.n2.probe().Empty && g.MinVersion() == rigVersion, "it says %+v, with version %d", g.n2.probe(), g.MinVersion())
		g.must(g.Status().Term == g.n2.term, "it has term %d, want the leader's", g.Status().Term)
		g.n2.replicate(membersEntry("n1"))
		g.must(g.n3.probe().Replaying, "it does not tell the others that it is behind")
		g.wantText("its status", g.Status().Waiting, "catching up")
		synctest.Wait()
		g.n2.die()
		err := g.n3.trans.TimeoutNow("n1", "n1", &raft.TimeoutNowRequest{RPCHeader: g.n3.header()}, new(raft.TimeoutNowResponse))
		g.wantText("a handover", err, "no part in elections")
		time.Sleep(5 * LAN.Heartbeat)
		g.must(g.Status().Term == g.n2.term, "it has stood for election: %+v", g.Status())

		g.n3.term = g.n2.term + 1
		g.n3.replicate(membersEntry("n1", "n3"))
		g.until("an election once it has caught up", g.IsLeader)
	})
}

func TestANodeStaysOutIfAnotherRemembersALongerLog(t *testing.T) {
	asLeader(t, func(g *rig) {
		seen := g.node.Position()
		seen.Index++
		g.Crash()
		g.n3.play(script{hello: func(h *liveness.Hello) {
			time.Sleep(LAN.Heartbeat)
			h.CallerLog = seen
		}})
		ctx, cancel := context.WithCancel(g.ctx())
		time.AfterFunc(time.Millisecond, cancel)
		g.want("a start that ends before the answer", g.tryOpen(ctx), context.Canceled)

		time.AfterFunc(time.Millisecond, g.misdirectNodeInfo)
		g.want("a start that cannot record the loss", g.tryOpen(g.ctx()), os.ErrNotExist)
		g.want("removing the link", os.Remove(g.config.DataDir+"/node.json.tmp"), nil)

		early := make(chan bool, 1)
		time.AfterFunc(time.Millisecond, func() { early <- errOnly(g.n2.mux.Dial(g.ctx(), network.KindRaft, "n1", "n1")) == nil })
		g.open()
		g.must(!<-early, "it has taken part before the answer")
		g.must(g.n2.probe().LostData && !g.statusOf("n1").Healthy, "it does not report the loss: %+v", g.Status())
		g.must(!g.n2.getsVote(seen.Term+1), "it votes")
		time.Sleep(3 * LAN.Heartbeat)
		g.must(g.Status().Term == seen.Term, "it has stood for election")
	})
}

// lateContext ends a little after its deadline, as any context may.
type lateContext struct{ context.Context }

func (c lateContext) Deadline() (time.Time, bool) {
	deadline, ok := c.Context.Deadline()
	return deadline.Add(-time.Millisecond), ok
}

func TestOpenFailsIfItsDeadlineCutsTheCheckForLostDataShort(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.Crash()
		g.n3.play(script{hello: func(*liveness.Hello) { g.hang() }})
		g.want("Open", g.tryOpen(lateContext{g.within(LAN.Heartbeat)}), context.DeadlineExceeded)
	})
}

func TestASoleMemberGoesOnWithAShortenedLog(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.Peers = g.config.Peers[:1]
		g.open()
		g.awaitOffice()
		g.want("marking the log", g.storage.Dir.Update(func(info *storage.NodeInfo) { info.LostTail = true }), nil)
		g.open()
		g.awaitOffice()
		g.want("Join", g.Join(g.ctx(), g.n2.Peer, true), nil)
		g.open()
		g.must(g.Status().Waiting == "", "the old loss counts again: %s", g.Status().Waiting)
	})
}

func TestASoleMemberKeepsLeadingIfANodeJoinsRightAfterItsRestart(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.Peers = g.config.Peers[:1]
		for range 2 {
			g.open()
			g.awaitOffice()
		}
		epoch, _, _ := g.node.Leadership.Watch()
		g.want("Join", g.Join(g.ctx(), g.n2.Peer, true), nil)
		synctest.Wait()
		g.want("the leadership", epoch.Ctx.Err(), nil)
	})
}

// That is how a member finds out that it has come back with an old copy of its disk.
func TestANodeTellsEachMemberTheLongestLogThatItWasSeenWith(t *testing.T) {
	asLeader(t, func(g *rig) {
		g.want("a command", g.do("x"), nil)
		synctest.Wait()
		h, end := g.n3.probe(), g.node.Position()
		g.must(h.CallerLog == end && h.IsLeader && len(h.Members) == 3, "the leader says %+v after an append up to %v", h, end)
		g.n2.lead()
		for _, index := range []uint64{100, 50} {
			g.n3.play(reports(func(r *peerrpc.Reply) { r.Index = index }))
			time.Sleep(liveness.EchoInterval + time.Millisecond)
			g.must(g.n3.probe().CallerLog.Index == 100, "a follower remembers %v, want index 100", g.n3.probe().CallerLog)
		}
	})
}

func TestAnUnknownNodeMayConnectOnlyIfItMayHaveJoined(t *testing.T) {
	asLeader(t, func(g *rig) {
		n4, cluster := g.addStandIn("n4"), g.Status().Cluster
		connect := func(cluster string, log format.Position) error {
			n4.locked(func() { n4.cluster, n4.end = cluster, log })
			return errOnly(n4.monitor.Probe(g.ctx(), realNode))
		}
		behind, ahead := g.node.Position(), format.Position{Term: 100, Index: 100}
		g.want("to the leader", connect(cluster, ahead), ErrUntrusted)
		g.n2.lead()
		g.want("of another cluster", connect("other", ahead), ErrWrongCluster)
		g.want("of no cluster", connect("", ahead), ErrUntrusted)
		g.want("without a log", connect(cluster, format.Position{}), ErrUntrusted)
		g.want("with an earlier log", connect(cluster, behind), ErrRemoved)
		for name, c := range map[string]struct {
			n2   func(*liveness.Hello)
			want error
		}{
			"nobody would know":           {nil, nil},
			"the leader lists it":         {func(h *liveness.Hello) { h.IsLeader, h.Members = true, []string{"n4"} }, nil},
			"the leader does not":         {func(h *liveness.Hello) { h.IsLeader = true }, ErrUntrusted},
			"a follower would know":       {func(h *liveness.Hello) { h.Applied = ahead.Index }, ErrUntrusted},
			"that follower has lost data": {func(h *liveness.Hello) { h.Applied, h.LostData = ahead.Index, true }, nil},
		} {
			g.n2.play(script{hello: c.n2})
			g.want(name, connect(cluster, ahead), c.want)
		}
	})
}

func TestNoNodeIsToldOfARemovalThatMayYetBeUndone(t *testing.T) {
	asFollower(t, func(g *rig) {
		connect := func() error { return errOnly(g.n3.monitor.Probe(g.ctx(), realNode)) }
		g.play(script{hello: appliesNothing.hello, abstains: true})
		g.n2.replicate(membersEntry("n1", "n2"))
		g.want("before the commit", connect(), ErrUntrusted)
		g.open()
		g.want("after a restart", connect(), ErrUntrusted)
		g.n2.trans.CloseStreams()
		g.n2.commit()
		g.want("after the commit", connect(), ErrRemoved)
	})
}

func TestARemovedNodeServesAgainOnceItGetsEntries(t *testing.T) {
	asFollower(t, func(g *rig) {
		g.n3.play(script{connect: func() error { return fmt.Errorf("%w: n1 is no longer a member", errs.ErrCallerRemoved) }})
		g.n3.hangUp()
		g.until("it to hear of its removal", func() bool { return g.Status().Waiting != "" })
		g.n3.play(script{})
		g.n2.replicate(raft.Log{})
		g.must(g.Status().Waiting == "", "it still says %q", g.Status().Waiting)
	})
}

func TestABootstrapThatHasWrittenItsFirstEntryIsFinishedByTheNextAttempt(t *testing.T) {
	withRig(t, func(g *rig) {
		obstacle := filepath.Join(g.config.DataDir, "node.json.tmp")
		var once sync.Once
		g.config.Hooks.Disk = func(op DiskOp, write func() error) error {
			if op.Kind == "append" {
				defer once.Do(func() { assert.NoError(g.t, os.MkdirAll(filepath.Join(obstacle, "file"), 0o700)) })
			}
			return write()
		}
		g.open()
		time.Sleep(time.Second)
		g.must(g.node.Raft.LastIndex() == 1 && !g.IsLeader(), "the bootstrap has not stopped after its first entry")
		g.want("clearing the way", os.RemoveAll(obstacle), nil)
		g.awaitOffice()
	})
}
