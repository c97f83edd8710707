package simulation

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// scenario runs a script on three sound nodes with the default settings, under all checks of the simulation.
func scenario(t *testing.T, name string, script func(w *sim.World)) {
	t.Run(name, func(t *testing.T) {
		sim.Run(t, 1, sim.Usual, withDefaults, func(w *sim.World) {
			w.Settle()
			script(w)
			w.Settle()
		})
	})
}

// The faults last long enough for the kernel's and raft's pauses to grow to ten seconds or more.
func TestAllNodesServeSoonAfterALongFault(t *testing.T) {
	for _, fault := range []string{"switch", "power", "full-disk", "new-disk"} {
		scenario(t, fault, func(w *sim.World) {
			w.Inject(fault, w.Follower(), 27*time.Second)
			w.CheckServing(sim.ServeLimit, w.Hosts()...)
		})
	}
}

func TestADeposedLeaderServesNoStaleRead(t *testing.T) {
	scenario(t, "stragglers", func(w *sim.World) {
		for range 10 {
			w.Inject("stragglers", w.LeadingHost(), time.Second)
			w.Settle()
		}
	})
}

func TestNodesAgreeOnTheMembersAfterAFailedChange(t *testing.T) {
	scenario(t, "failed-change", func(w *sim.World) {
		for range 4 {
			w.Inject("failed-change", w.LeadingHost(), 2*time.Second)
			w.Settle()
		}
	})
}

func TestAFaultDuringATruncationLosesNoData(t *testing.T) {
	scenario(t, "overwritten", func(w *sim.World) {
		for range 5 {
			w.Inject("overwritten", w.LeadingHost(), 100*time.Millisecond)
			w.Settle()
		}
	})
}

func TestANodeThatHasMissedAChangeVotesForTheNewMembers(t *testing.T) {
	scenario(t, "missed-change", func(w *sim.World) { w.Inject("missed-change", w.Follower(), 0) })
}

// withShortLog makes a node that has been away need a snapshot.
func withShortLog(w *sim.World) sim.Program {
	p := withDefaults(w).(*program)
	p.tune = func(cfg *raftstore.Config) { cfg.TrailingLogs = 1 }
	return p
}

// duringSnapshot calls script when a follower has begun to receive a snapshot.
func duringSnapshot(t *testing.T, script func(w *sim.World, follower *sim.Host)) {
	sim.Run(t, 1, sim.Usual, withShortLog, func(w *sim.World) {
		w.Settle()
		follower := w.Follower()
		w.FallBehind(follower, 2*time.Second)
		if !w.AwaitOn(follower, "write snapshot", 3*time.Second) {
			w.Failf("%s got no snapshot", follower)
		}
		script(w, follower)
		w.CheckServing(sim.ServeLimit, w.Hosts()...)
	})
}

func TestAMajorityServesIfTheLeaderVanishesDuringASnapshot(t *testing.T) {
	duringSnapshot(t, func(w *sim.World, _ *sim.Host) {
		leader := w.LeadingHost()
		defer w.Stop(sim.PowerLoss, leader)()
		w.CheckServing(sim.ServeLimit, w.Others(leader)...)
	})
}

func TestASnapshotIsRepeatedAsSoonAsTheDiskHasRoom(t *testing.T) {
	duringSnapshot(t, func(w *sim.World, follower *sim.Host) { w.Inject("full-disk", follower, 22*time.Second) })
}

func TestALeaderReplacesASnapshotThatItCannotRead(t *testing.T) {
	for name, spoil := range map[string]func(dir string) error{
		"damaged": func(dir string) error { return os.Truncate(filepath.Join(dir, "state.bin"), 100) },
		"deleted": os.RemoveAll,
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, 1, sim.Usual, withShortLog, func(w *sim.World) {
				w.Settle()
				w.FallBehind(w.Follower(), 2*time.Second)
				dirs, _ := filepath.Glob(filepath.Join(w.LeadingHost().DataDir(), "snapshots", "*")) // the pattern is valid
				if len(dirs) != 1 || spoil(dirs[0]) != nil {
					w.Failf("cannot spoil the snapshot among %v", dirs)
				}
				w.CheckServing(sim.ServeLimit, w.Hosts()...)
			})
		})
	}
}

func TestACompactionKeepsWhatFollowsASnapshotThatIsBeingInstalled(t *testing.T) {
	duringSnapshot(t, func(w *sim.World, follower *sim.Host) {
		var faults sync.WaitGroup
		defer faults.Wait()
		faults.Go(func() { w.Inject("hung-disk", follower, time.Second) })
		for range 3 {
			w.CheckServing(sim.ServeLimit, w.LeadingHost())
		}
		w.Inject("snapshot", w.LeadingHost(), 0)
		installed := 0
		for w.AwaitOn(follower, "Installed remote snapshot", 3*time.Second) {
			installed++
		}
		if installed != 1 {
			w.Failf("%s has installed %d snapshots, want 1", follower, installed)
		}
	})
}

func TestANodeServesSoonAfterAnInterruptedFirstStart(t *testing.T) {
	scenario(t, "first-start", func(w *sim.World) {
		for range 4 {
			w.Inject("first-start", w.Follower(), 100*time.Millisecond)
			w.CheckServing(sim.ServeLimit, w.Hosts()...)
			w.Settle()
		}
	})
}

func TestALeaderGivesUpItsVoteAndGetsItBackFromARecovery(t *testing.T) {
	scenario(t, "recovery", func(w *sim.World) {
		h := w.LeadingHost()
		w.Demote(h)
		w.Settle()
		w.Inject("recovery", h, 100*time.Millisecond)
		w.Settle()
		w.Inject("kill", h, time.Second) // only another leader would take the vote away again
		w.Sleep(time.Second)
	})
}

func TestACandidateThatHasLostFollowsTheWinner(t *testing.T) {
	five := sim.Usual
	five.Nodes = 5
	sim.Run(t, 1, five, withDefaults, func(w *sim.World) {
		w.Settle()
		var faults sync.WaitGroup
		faults.Go(func() { w.Inject("kill", w.LeadingHost(), time.Second) })
		loser := w.Await(w.T.Context(), "entering candidate state", nil)
		w.Inject("hung-disk", loser, 4*time.Second)
		faults.Wait()
		w.Sleep(time.Second)
		defer w.Stop(sim.Kill, w.Others(loser, w.LeadingHost())[:2]...)()
		w.CheckServing(time.Second, loser)
	})
}
