package raftstore_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
)

const ms = time.Millisecond

func (c conditions) String() string {
	return fmt.Sprintf("%d nodes, %s, sync %v, round trip %v, pauses %v", c.nodes, c.profile.Name, c.sync, c.roundTrip, c.pause)
}

func TestAFailoverOnSlowDisksCostsOneTerm(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		failOver(newWorld(t, conditions{nodes: 3, profile: raftstore.LAN, sync: 50 * ms}, 1))
	})
}

func TestAFailoverCostsOneTermOnAnyDiskAndLink(t *testing.T) {
	testutil.Slow(t)
	t.Parallel()
	for seed, under := range []conditions{
		{profile: raftstore.LAN},
		{profile: raftstore.LAN, sync: 10 * ms, roundTrip: ms},
		{profile: raftstore.LAN, sync: 50 * ms, roundTrip: 2 * ms},
		{profile: raftstore.LAN, sync: 200 * ms, roundTrip: ms},
		{profile: raftstore.LAN, sync: ms, pause: 20 * ms},
		{profile: raftstore.WAN, sync: 3 * ms, roundTrip: 100 * ms},
		{profile: raftstore.WAN, sync: 100 * ms, roundTrip: 200 * ms},
	} {
		for _, nodes := range []int{3, 5} {
			under := under
			under.nodes = nodes
			t.Run(under.String(), func(t *testing.T) {
				clustertest.InVirtualTime(t, func(t *testing.T) { failOver(newWorld(t, under, uint64(seed))) })
			})
		}
	}
}

// failOver takes a cluster through each way of losing its leader.
func failOver(w *world) {
	leader := w.settle()
	if founded := term(w.Nodes); founded > 2 {
		w.t.Errorf("founding took until term %d, want 2", founded)
	}
	w.costs(1, "a crash", w.Others(leader), leader.Crash)
	leader.Start()

	leader = w.settle()
	w.keepBusy(leader)
	w.costs(1, "a crash under load", w.Others(leader), leader.Crash)
	leader.Start()

	leader = w.settle()
	w.costs(1, "a hang", w.Others(leader), func() { w.Network.Isolate(leader.Addr) })
	w.Network.Heal()

	leader = w.settle()
	w.costs(1, "a stop", w.Others(leader), leader.Stop)
	leader.Start()

	w.settle()
	w.costs(2, "a restart of all", w.Nodes, func() { // the first crash may start an election
		for _, n := range w.Nodes {
			n.Crash()
		}
		for _, n := range w.Nodes {
			n.Start()
		}
	})
	w.Same()
}

func TestTheCrashDetectorPassesOverACandidateThatCannotStand(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(w *world, first *clustertest.Node){
		"it crashes too":   func(_ *world, first *clustertest.Node) { first.Crash() },
		"it is cut off":    func(w *world, first *clustertest.Node) { w.Network.Isolate(first.Addr) },
		"its disk hangs":   func(_ *world, first *clustertest.Node) { first.Disk.Hang() },
		"its disk is full": func(_ *world, first *clustertest.Node) { first.Disk.Fail(syscall.ENOSPC) },
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.InVirtualTime(t, func(t *testing.T) {
				w := newWorld(t, conditions{nodes: 5, profile: raftstore.LAN}, 1)
				leader := w.settle()
				first, rest := w.Others(leader)[0], w.Others(leader)[1:]
				defer first.Disk.Heal()
				w.costs(1, "a crash", rest, func() {
					fault(w, first)
					leader.Crash()
				})
				winner := w.NextLeader(leader)
				if n := (clustertest.Meters{winner.ID: w.meters[winner.ID]}).Sum(t, takeovers); n != 1 {
					t.Errorf("the crash detector of %s started %v elections, want the one that it won", winner.ID, n)
				}
			})
		})
	}
}

func TestACrashAfterAFollowersRestartCostsOneTerm(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		w := newWorld(t, conditions{nodes: 3, profile: raftstore.LAN, sync: 10 * ms}, 1)
		w.settle() // n1 has bootstrapped the cluster, and keeps its connections to the others
		restarted, leader := w.Nodes[1], w.Nodes[2]
		leader.Lead()
		restarted.Stop()
		restarted.Start()
		w.settle()
		w.costs(1, "a crash", w.Others(leader), leader.Crash)
	})
}

func TestTheElectionTimeoutFollowsTheDisks(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		w := newWorld(t, conditions{nodes: 3, profile: raftstore.LAN}, 1)
		leader := w.settle()
		w.sync.Store(int64(200 * ms)) // no node notices that before the crash
		w.costs(1, "a crash", w.Others(leader), leader.Crash)
		leader.Start()
		leader = w.settle()
		if got := leader.Store().ElectionTimeout(); got < 7*200*ms {
			t.Errorf("the timeout is %v, want enough for seven syncs", got)
		}

		w.sync.Store(0)
		for range 5 {
			leader.Propose([]byte("x"))
		}
		for _, n := range w.Others(w.settle()) {
			if got := n.Store().ElectionTimeout(); got != raftstore.LAN.Election {
				t.Errorf("the timeout of %s is %v on fast disks, want the profile's", n.ID, got)
			}
		}
	})
}

func TestFailingElectionsAreReportedWithTheSyncTime(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var log testutil.LogBuffer
		w := newWorld(t, conditions{nodes: 3, profile: raftstore.LAN}, 1, func(cfg *raftstore.Config) {
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		})
		leader := w.settle()
		survivors := w.Others(leader)
		problem := func() (all string) {
			for _, n := range survivors {
				all += n.Store().Status().Members[slices.Index(w.Nodes, n)].Problem
			}
			return all
		}
		w.sync.Store(int64(2 * time.Second))
		leader.Crash()
		w.Until("a report", func() bool {
			time.Sleep(100 * ms)
			return strings.Contains(problem(), "a sync takes 2") && log.Contains("sync_times=")
		})
		w.sync.Store(0)
		w.Until("the report to end", func() bool { return problem() == "" })
	})
}
