package raftstore

import (
	"bytes"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// writeRig is a leader whose appends a test can hold up. Its other writes work.
type writeRig struct {
	*rig
	before, pending format.Position // the end of the log without and with the command of propose
	fault           atomic.Pointer[func(write func() error) error]
}

// withPendingWrite runs a test for each log store.
func withPendingWrite(t *testing.T, test func(g *writeRig)) {
	eachCase(t, withRig, map[string]LogStore{"wal": WAL, "bolt": Bolt}, func(r *rig, store LogStore) {
		g := &writeRig{rig: r}
		g.config.LogStore = store
		g.config.Hooks.Disk = func(op DiskOp, write func() error) error {
			if fault := g.fault.Load(); fault != nil && op.Kind == "append" {
				return (*fault)(write)
			}
			return write()
		}
		g.open()
		g.awaitOffice()
		time.Sleep(time.Second)
		test(g)
	})
}

func (g *writeRig) hangAppends() (release func()) {
	wait, release := g.barrier()
	g.fault.Store(new(func(write func() error) error {
		wait()
		return write()
	}))
	return release
}

// failAppends leaves the followers the time to acknowledge the entry.
func (g *writeRig) failAppends() {
	g.play(script{abstains: true})
	g.fault.Store(new(func(func() error) error {
		time.Sleep(time.Millisecond)
		return syscall.ENOSPC
	}))
}

func (g *writeRig) mend() {
	g.fault.Store(nil)
	g.until("the write to be repeated", func() bool { return g.node.PendingWrite() == nil })
}

// propose begins the command "a".
func (g *writeRig) propose() (result func() error) {
	g.before = g.node.Position()
	g.pending = format.Position{Term: g.before.Term, Index: g.before.Index + 1}
	return g.begin(func() error { return g.do("a") })
}

func (g *writeRig) wantUnknown(got, cause error) {
	g.t.Helper()
	g.must(errors.Is(got, ErrOutcomeUnknown) && errors.Is(got, cause), "got the error %v, want an unknown outcome and %v", got, cause)
}

// failWrite leaves a former leader with a pending write, and prepares n2 to succeed it.
func (g *writeRig) failWrite() {
	g.failAppends()
	g.wantUnknown(g.propose()(), syscall.ENOSPC)
	g.n2.term = g.before.Term + 1
}

// overBothPaths runs a test with raft's pipelines, and with the plain appends that follow a broken connection.
func overBothPaths(t *testing.T, test func(g *writeRig)) {
	t.Run("pipeline", func(t *testing.T) { withPendingWrite(t, test) })
	t.Run("plain", func(t *testing.T) {
		withPendingWrite(t, func(g *writeRig) {
			g.n2.hangUp()
			g.n3.hangUp()
			test(g)
		})
	})
}

func TestAPendingWriteIsReplicatedButNotCommitted(t *testing.T) {
	overBothPaths(t, func(g *writeRig) {
		release := g.hangAppends()
		result := g.propose()
		time.Sleep(3 * LAN.Lease)
		_, end := g.n2.self()
		g.must(end == g.pending, "a follower has got to %v, want %v", end, g.pending)
		g.want("a read", g.read(), nil)
		g.wantState("")
		release()
		g.want("the command", result(), nil)
	})
}

func TestASoleVoterHasNoPendingWrite(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		g.want("taking the votes away", errors.Join(g.Join(g.ctx(), Peer{"n2", "n2"}, false), g.Join(g.ctx(), Peer{"n3", "n3"}, false)), nil)
		g.until("a sole voter", func() bool { return len(g.node.Voters()) == 1 })
		release := g.hangAppends()
		result := g.propose()
		g.wantState("")
		release()
		g.want("the command", result(), nil)
	})
}

func TestAChangeOfMembersWaitsForAPendingWrite(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		g.want("taking a vote away", g.Join(g.ctx(), Peer{"n3", "n3"}, false), nil)
		g.until("two voters", func() bool { return len(g.node.Voters()) == 2 })
		g.failAppends()
		g.propose()
		g.fault.Store(nil) // only the first attempt fails
		g.play(script{})
		g.node.Raft.DemoteVoter("n2", 0, 0)
		time.Sleep(1500 * time.Microsecond) // until just before the second attempt
		g.wantState("")
		time.Sleep(time.Second)
		g.awaitOffice()
		g.open()
		g.awaitOffice()
		g.wantState("a")
	})
}

func TestNoAppendOvertakesAPendingWrite(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		release := g.hangAppends()
		g.propose()
		next := g.node.Raft.Apply([]byte("b"), 0)
		synctest.Wait()
		g.must(g.node.Position() == g.before, "the position is %v, want %v", g.node.Position(), g.before)
		release()
		g.want("the next entry", next.Error(), nil)
		g.wantState("ab")
	})
}

// A leader's message can pass the inbox just before a write begins.
func TestNoTruncationOvertakesAPendingWrite(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		g.failWrite()
		result := g.begin(func() error { return g.raftLog.DeleteRange(g.pending.Index, g.pending.Index) })
		g.mend()
		g.want("the truncation", result(), nil)
		g.want("reading the deleted entry", g.raftLog.GetLog(g.pending.Index, new(raft.Log)), raft.ErrLogNotFound)
	})
}

func TestAFailedPendingWriteEndsTheLeadershipAndIsRepeated(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		began := time.Now()
		g.failWrite()
		g.must(time.Since(began) == time.Millisecond && !g.IsLeader(), "after %v, leading is %t", time.Since(began), g.IsLeader())
		asked := g.n2.count("RequestPreVote")
		time.Sleep(3 * time.Second)
		g.wantState("")
		g.wantText("the node's problem", g.statusOf("n1").Problem, "no space left")
		g.must(g.n2.count("TimeoutNow")+g.n3.count("TimeoutNow") == 1, "it did not name exactly one successor")
		g.must(g.n2.count("RequestPreVote") == asked, "it stands for election although it cannot write")
		g.mend()
		g.play(script{})
		g.open()
		g.awaitOffice()
		g.wantState("a")
	})
}

func TestAHungPendingWriteEndsTheLeadershipAndIsKept(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		release := g.hangAppends()
		g.wantUnknown(g.propose()(), ErrDiskStalled)
		g.must(!g.IsLeader(), "it still leads")
		g.wantState("")
		release()
		synctest.Wait()
		g.must(g.node.Position() == g.pending && g.reporter.problem() == "", "it is at %v, with the problem %q", g.node.Position(),
			g.reporter.problem())
	})
}

func TestANodeWithAPendingWriteAcknowledgesNothing(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		g.failWrite()
		repeated := g.n2.after(g.before)
		repeated.Entries, repeated.LeaderCommitIndex = g.node.PendingWrite().Entries, g.pending.Index
		for what, q := range map[string]*raft.AppendEntriesRequest{
			"the same entry": repeated, "an empty append": g.n2.after(g.pending),
			"the next entry": g.n2.after(g.pending, raft.Log{}), "another entry": g.n2.after(g.before, raft.Log{}),
		} {
			g.must(!g.n2.send(q), "it has acknowledged %s", what)
		}
		q := raft.InstallSnapshotRequest{RPCHeader: g.n2.header(), Term: g.n2.term, LastLogTerm: g.pending.Term, LastLogIndex: g.pending.Index}
		err := g.n2.trans.InstallSnapshot("n1", "n1", &q, new(raft.InstallSnapshotResponse), new(bytes.Buffer))
		g.wantText("a snapshot", err, "check its disk")
		g.wantState("")
		g.want("a forwarded command", g.do("b"), nil)
		g.mend()
		g.must(g.n2.send(repeated), "it refuses the entry that it has written")
		synctest.Wait()
		g.wantState("a")
	})
}

func TestACrashWithAPendingWriteIsNoLossOfData(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		g.failWrite()
		g.must(g.Status().LastIndex == g.before.Index, "Status has the last index %d, want %d", g.Status().LastIndex, g.before.Index)
		r, err := g.n2.call("Position", peerrpc.Request{})
		g.want("a poll", err, nil)
		g.play(script{hello: func(h *liveness.Hello) { h.CallerLog = format.Position{Term: r.Term, Index: r.Index} }})
		began := time.Now()
		g.Crash()
		g.must(time.Since(began) < time.Second, "it took %v to stop", time.Since(began))
		g.fault.Store(nil)
		g.open()
		g.want("its standing", g.membership.CheckAdmitted(), nil)
	})
}

func TestTheFilesStayOpenWhileAPendingWriteHangs(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		release := g.hangAppends()
		result := g.propose()
		g.Crash()
		g.wantUnknown(result(), ErrClosed)
		g.want("a start beside the write", g.tryOpen(g.ctx()), ErrLocked)
		release()
		synctest.Wait()
		g.open()
	})
}

func TestAPendingWriteIsSentWithItsChecksum(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		var sealed atomic.Bool
		g.play(script{append: func(q *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) {
			for _, e := range q.Entries {
				sealed.Store(len(e.Extensions) == format.ExtensionsLen)
			}
		}})
		g.hangAppends()
		g.propose()
		g.must(sealed.Load(), "the entry has no checksum")
	})
}

// raft refuses all entries during a handover, so the failure does not reach it.
func TestAPendingWriteThatFailsDuringAHandoverIsNotCommitted(t *testing.T) {
	overBothPaths(t, func(g *writeRig) {
		g.fault.Store(new(func(func() error) error {
			time.Sleep(LAN.Election / 2)
			return syscall.ENOSPC
		}))
		result := g.propose()
		g.begin(func() error { return g.Transfer(g.ctx(), "n2") })
		g.wantUnknown(result(), syscall.ENOSPC)
		g.wantState("")
	})
}

func TestTheSuccessorIsChosenOnceTheFollowersHaveThePendingWrite(t *testing.T) {
	withPendingWrite(t, func(g *writeRig) {
		const syncTime = 10 * time.Millisecond
		time.AfterFunc(syncTime, g.hangAppends())
		g.want("a command that times the disk", g.propose()(), nil)
		g.failAppends()
		g.n2.play(storesAfter(g.hang))
		slow := storesAfter(func() { time.Sleep(syncTime / 2) })
		slow.calls = replies{"Position": func(_ *peerrpc.Request, r *peerrpc.Reply) { r.CannotLead = "only its log speaks for it" }}
		g.n3.play(slow)
		g.propose()
		time.Sleep(LAN.Heartbeat / 2)
		g.must(g.successors() == "n3", "it has handed over to %q, want n3", g.successors())
	})
}

func TestASlowPendingWriteOutlastsAShortLease(t *testing.T) {
	withRig(t, func(g *rig) {
		g.config.Profile = LAN
		g.config.Profile.Lease = LAN.Heartbeat / 10
		g.open()
		g.awaitOffice()
		g.syncTime.Store(int64(4 * LAN.Heartbeat))
		g.want("a command", g.do("a"), nil)
	})
}

func TestACompactionMayLeaveOnlyThePendingWrite(t *testing.T) {
	check := func(t *testing.T, want string, compactDuringWrite func(g *writeRig, compact func() error)) {
		withPendingWrite(t, func(g *writeRig) {
			g.want("a command", g.do("x"), nil)
			g.want("keeping one entry", g.node.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = 1 }), nil)
			compactDuringWrite(g, func() error { return g.node.Raft.Snapshot().Error() })
			g.want("reading a compacted entry", g.raftLog.GetLog(g.before.Index, new(raft.Log)), raft.ErrLogNotFound)
			g.Crash()
			g.fault.Store(nil)
			g.play(script{})
			g.open()
			g.awaitOffice()
			g.want("a command after a restart", g.do("b"), nil)
			g.wantState(want)
		})
	}
	t.Run("slow", func(t *testing.T) {
		check(t, "xab", func(g *writeRig, compact func() error) {
			release := g.hangAppends()
			result, compacted := g.propose(), g.begin(compact)
			release()
			g.want("the command and the compaction", errors.Join(result(), compacted()), nil)
		})
	})
	t.Run("repeated", func(t *testing.T) {
		check(t, "xab", func(g *writeRig, compact func() error) {
			g.failWrite()
			g.want("the compaction", compact(), nil)
			time.Sleep(time.Second)
			g.mend()
		})
	})
	t.Run("lost in a crash", func(t *testing.T) {
		check(t, "xb", func(g *writeRig, compact func() error) {
			g.failWrite()
			g.want("the compaction", compact(), nil)
		})
	})
}

// A pending write is retried forever, but the log may never have room for this one.
func TestALargeEntryIsNoPendingWrite(t *testing.T) {
	withRig(t, func(g *rig) {
		g.open()
		g.awaitOffice()
		time.Sleep(time.Second)
		synctest.Wait()
		g.LimitEntries(1 << 20)
		g.want("the large entry", g.node.Raft.Apply(make([]byte, 4<<20+1), 0).Error(), syscall.ENOSPC)
		g.must(g.node.PendingWrite() == nil, "it keeps trying to write the entry")
	})
}
