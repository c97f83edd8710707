package simulation

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// scenario runs a script on three healthy nodes with the default settings, under all checks of the simulation.
func scenario(t *testing.T, name string, script func(w *sim.World)) {
	t.Run(name, func(t *testing.T) {
		sim.Run(t, 1, sim.DefaultHardware, withDefaults, func(w *sim.World) {
			w.AwaitHealthy()
			script(w)
			w.AwaitHealthy()
		})
	})
}

// The faults last long enough for the kernel's and raft's pauses to grow to ten seconds or more.
func TestAllNodesServeSoonAfterALongFault(t *testing.T) {
	faults := []string{"switch", "power", "full-disk", "new-disk"}
	for _, fault := range testutil.Sample(faults[:2], faults) {
		scenario(t, fault, func(w *sim.World) {
			w.Inject(fault, w.Follower(), 27*time.Second)
			w.CheckServing(sim.ServeTimeout, w.Hosts()...)
		})
	}
}

// The host is up only between the kernel's attempts to send it the forwarded commands. It is never silent for long.
func TestFollowersForwardToALeaderWhoseHostHasRebooted(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, withoutClients, func(w *sim.World) {
		w.AwaitHealthy()
		h := w.LeadingHost()
		var faults sync.WaitGroup
		faults.Go(func() {
			w.Inject("power", h, 1450*time.Millisecond)
			w.Sleep(1300 * time.Millisecond)
			w.Inject("power", h, 400*time.Millisecond)
		})
		w.Sleep(time.Millisecond)
		w.CheckServing(sim.ServeTimeout, w.Others(h)...)
		faults.Wait()
		w.Sleep(liveness.EchoInterval) // the others notice the reboot by then
		w.AwaitHealthy()
		handOver(w, h)
		w.CheckServing(500*time.Millisecond, w.Hosts()...)
	})
}

// TCP retransmits after 3.0 s, and then only after 6.3 s. The outage ends in between, but before the first echo has waited for 3 s.
func TestANodeServesSoonAfterAnOutageThatFollowsItsStart(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, withoutClients, func(w *sim.World) {
		w.AwaitHealthy()
		h := w.Follower()
		w.Sleep(retry.UntilTick(liveness.EchoInterval))
		w.Inject("kill", h, 100*time.Millisecond)
		w.CheckServing(sim.ServeTimeout, h)
		var request sync.WaitGroup
		defer request.Wait()
		heal := w.Isolate(h)
		request.Go(func() { w.CheckServing(afterOverlappingFaults, h) }) // it stalls the connection to the leader
		w.Sleep(3100 * time.Millisecond)
		heal()
		w.CheckServing(sim.ServeTimeout, h)
	})
}

func handOver(w *sim.World, to *sim.Host) {
	transfer := func(ctx context.Context, p *sim.Process) error { return p.Store.Transfer(ctx, to.ID) }
	if err := w.OperatorCall(w.LeadingHost(), "transfer", time.Second, transfer); err != nil {
		w.Failf("%s does not take over: %v", to, err)
	}
}

// Few random trials corrupt the part of a log that a node still needs.
func TestANodeRefusesALogWithACorruptSector(t *testing.T) {
	testutil.Slow(t)
	scenario(t, "bad-sector", func(w *sim.World) {
		for range 12 {
			w.Sleep(time.Second)
			w.Inject("bad-sector", w.Follower(), 0)
			w.AwaitHealthy()
		}
	})
}

func TestADeposedLeaderServesNoStaleRead(t *testing.T) {
	scenario(t, "deposed", func(w *sim.World) {
		for range 3 {
			w.Inject("deposed", w.LeadingHost(), 0)
			w.AwaitHealthy()
		}
	})
}

func TestNodesAgreeOnTheMembersAfterAFailedChange(t *testing.T) {
	scenario(t, "failed-change", func(w *sim.World) {
		for range 4 {
			w.Inject("failed-change", w.LeadingHost(), 2*time.Second)
			w.AwaitHealthy()
		}
	})
}

func TestAFaultDuringATruncationLosesNoData(t *testing.T) {
	scenario(t, "overwritten", func(w *sim.World) {
		for range 5 {
			w.Inject("overwritten", w.LeadingHost(), 100*time.Millisecond)
			w.AwaitHealthy()
		}
	})
}

func TestALeaderThatHasSentMoreThanItHasWrittenLosesNothing(t *testing.T) {
	scenario(t, "unwritten", func(w *sim.World) {
		for range testutil.Sample(1, 2) {
			w.Inject("unwritten", w.LeadingHost(), 0)
			w.AwaitHealthy()
		}
	})
}

// Only a full entry is appended before the previous one is committed, so the leader is flooded while its syncs fail.
func TestAFailedPendingWriteLeavesNoGapInTheLog(t *testing.T) {
	testutil.Slow(t)
	scenario(t, "flood", func(w *sim.World) {
		for range 40 {
			leader := w.LeadingHost()
			var fault sync.WaitGroup
			fault.Go(func() { w.Inject("failed-syncs", leader, 100*time.Millisecond) })
			w.Sleep(time.Millisecond)
			w.Inject("flood", leader, time.Second)
			fault.Wait()
			w.AwaitHealthy()
		}
	})
}

func TestANodeThatHasMissedAChangeVotesForTheNewMembers(t *testing.T) {
	for seed := range testutil.Sample[uint64](2, 4) {
		sim.Run(t, seed, sim.DefaultHardware, withDefaults, func(w *sim.World) {
			w.AwaitHealthy()
			w.Inject("missed-change", w.Follower(), 0)
			w.AwaitHealthy()
		})
	}
}

func TestANodeServesSoonAfterAnInterruptedFirstStart(t *testing.T) {
	scenario(t, "first-start", func(w *sim.World) {
		for range 4 {
			w.Inject("first-start", w.Follower(), 100*time.Millisecond)
			w.CheckServing(sim.ServeTimeout, w.Hosts()...)
			w.AwaitHealthy()
		}
	})
}

func TestALeaderGivesUpItsVoteAndGetsItBackFromARecovery(t *testing.T) {
	scenario(t, "recovery", func(w *sim.World) {
		h := w.LeadingHost()
		if err := w.AssignRole(h, h, sim.NonVoter); err != nil {
			w.Failf("%s cannot give up its vote: %v", h, err)
		}
		w.AwaitHealthy()
		w.Inject("recovery", h, 100*time.Millisecond)
		w.AwaitHealthy()
		w.Inject("kill", h, time.Second) // only another leader would take the vote away again
		w.Sleep(time.Second)
	})
}

func TestACandidateThatHasLostFollowsTheWinner(t *testing.T) {
	five := sim.DefaultHardware
	five.Nodes = 5
	sim.Run(t, 1, five, withDefaults, func(w *sim.World) {
		w.AwaitHealthy()
		var faults sync.WaitGroup
		faults.Go(func() { w.Inject("kill", w.LeadingHost(), time.Second) })
		loser := w.AwaitEvent(w.T.Context(), "entering candidate state", nil)
		w.Inject("hung-disk", loser, 4*time.Second)
		faults.Wait()
		w.Sleep(time.Second)
		defer w.Stop(sim.Kill, w.Others(loser, w.LeadingHost())[:2]...)()
		w.CheckServing(time.Second, loser)
	})
}

func TestALeaderThatCannotWriteAChangeForwardsToItsSuccessor(t *testing.T) {
	scenario(t, "full-disk", func(w *sim.World) {
		h := w.LeadingHost()
		var faults sync.WaitGroup
		defer faults.Wait()
		faults.Go(func() { w.Inject("failed-change", h, 8*time.Second) })
		w.Sleep(4 * time.Second)
		if got, want := h.Process().Store.LeaderID(), w.LeadingHost().ID; got != want || got == h.ID {
			w.Failf("%s takes %q for the leader, and the others %s", h, got, want)
		}
	})
}

// idle is a program without clients.
type idle struct{ sim.Program }

func (idle) RunWorkload(context.Context) {}

func withoutClients(w *sim.World) sim.Program { return idle{withDefaults(w)} }
func TestMessagesDoNotPileUpWhileADiskHangs(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, withoutClients, func(w *sim.World) {
		w.AwaitHealthy()
		h := w.Follower()
		var faults sync.WaitGroup
		defer faults.Wait()
		faults.Go(func() { w.Inject("hung-disk", h, time.Minute) })
		w.Sleep(time.Millisecond)
		w.Inject("kill", w.LeadingHost(), time.Second) // raft then waits until it can save the new term
		w.Sleep(15 * time.Second)
		before := runtime.NumGoroutine()
		w.Sleep(40 * time.Second)
		if after := runtime.NumGoroutine(); after > before+10 {
			w.Failf("the goroutines have grown from %d to %d", before, after)
		}
	})
}

func TestALeaderIsConfirmedThroughoutARestore(t *testing.T) {
	scenario(t, "restore", func(w *sim.World) {
		leader := w.Leader()
		ctx, stop := w.WithTimeout(time.Minute)
		defer stop()
		go func() {
			for ctx.Err() == nil {
				if err := leader.Store.VerifyLeader(ctx); errors.Is(err, raftstore.ErrNotLeader) {
					w.Failf("VerifyLeader on the leader: %v", err)
				}
			}
		}()
		for range 4 {
			w.Inject("restore", leader.Host, time.Millisecond)
		}
	})
}

func TestARestoreDoesNotWaitForATaskThatHasPanicked(t *testing.T) {
	sim.Run(t, 1, sim.DefaultHardware, withoutClients, func(w *sim.World) {
		w.AwaitHealthy()
		store := w.Leader().Store
		ctx, stop := w.WithTimeout(sim.ServeTimeout)
		defer stop()
		func() {
			defer func() { _ = recover() }()
			_ = store.RunWhileLeader(ctx, func(context.Context, uint64) error { panic("a bug") })
		}()
		var archive bytes.Buffer
		if err := errors.Join(store.SaveSnapshot(ctx, &archive), store.RestoreSnapshot(ctx, &archive)); err != nil {
			w.Failf("restore: %v", err)
		}
	})
}

func TestANodeCatchesUpQuicklyAlthoughCommandsMayBeLarge(t *testing.T) {
	slowDisks := sim.DefaultHardware
	slowDisks.SyncTime = 10 * time.Millisecond
	sim.Run(t, 1, slowDisks, func(w *sim.World) sim.Program {
		p := withDefaults(w).(*program)
		p.tune = func(cfg *raftstore.Config) { cfg.MaxCommandBytes = 16 << 20 } // as in the dispatcher
		return idle{p}
	}, func(w *sim.World) {
		w.AwaitHealthy()
		restart := w.Stop(sim.Kill, w.Follower())
		for range 1000 {
			w.CheckServing(sim.ServeTimeout, w.LeadingHost())
		}
		restart()
		w.CheckServing(sim.ServeTimeout, w.Hosts()...)
	})
}
