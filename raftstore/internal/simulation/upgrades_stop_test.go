package simulation

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/outcome"
)

// In most of these scenarios, the leader stops during an upgrade, while another node has a fault that no poll has shown.

// idleBilling has no clients, so a node without power does not fall behind.
type idleBilling struct{ *billing }

func (idleBilling) RunWorkload(context.Context) {}

// stopScenario is a cluster that is about to get the release next.
type stopScenario struct {
	*billing
	next      *release
	leader    *sim.Host
	followers []*sim.Host
}

// runStopScenario calls script, and then finishes the upgrade. Unless the script calls takeOut, no wait is overridden.
func runStopScenario(t *testing.T, seed uint64, script func(s stopScenario)) {
	var b *billing
	program := func(w *sim.World) sim.Program {
		b = newBilling(w)
		return idleBilling{b}
	}
	sim.Run(t, seed, sim.DefaultHardware, program, func(w *sim.World) {
		b.rest()
		leader := b.LeadingHost()
		s := stopScenario{b, b.invent(w.NewRNG("upgrades"), b.latest(), wish{careful: true, reversible: true}), leader, b.Others(leader)}
		script(s)
		b.rest()
		for _, host := range b.Hosts() {
			if b.releaseOf(host) != s.next {
				b.install(s.next, sim.Shutdown, host)
				b.rest()
			}
		}
		b.endUpgrade()
	})
}

// awaitPoll sleeps until the nodes have just polled each other.
func (s stopScenario) awaitPoll() {
	s.Sleep(retry.UntilTick(liveness.EchoInterval) + 20*time.Millisecond)
}

// upgradeAfter restarts hosts with the next release, one at a time. Each then applies a purchase, which makes its state foreign.
func (s stopScenario) upgradeAfter(mode sim.StopMode, hosts ...*sim.Host) {
	for _, host := range hosts {
		s.install(s.next, mode, host)
		s.CheckServing(afterOverlappingFaults, host)
	}
}

// stopLeaderForLong stops the leader, and starts it with the next release much later.
func (s stopScenario) stopLeaderForLong() {
	restart := s.Stop(sim.Shutdown, s.leader)
	s.assign(s.next, s.leader)
	s.Sleep(12 * time.Second)
	restart()
}

func TestALeaderThatStopsPassesItsStateToNodesThatWereUpgradedSinceItsLastPoll(t *testing.T) {
	runStopScenario(t, 1, func(s stopScenario) {
		s.awaitPoll()
		s.upgradeAfter(sim.PowerLoss, s.followers...)
		s.stopLeaderForLong()
	})
}

func TestALeaderThatStopsPassesItsStateToNodesThatItIsReconnectingTo(t *testing.T) {
	runStopScenario(t, 1, func(s stopScenario) {
		s.awaitPoll()
		s.upgradeAfter(sim.Kill, s.followers...)
		s.Net.Reset(s.leader.ID)
		s.Sleep(sim.DefaultHardware.Latency * 3 / 2) // the leader has noticed, but has no new connections yet
		s.stopLeaderForLong()
	})
}

func TestALeaderThatStopsDoesNotRelyOnANodeThatHasJustLostPower(t *testing.T) {
	runStopScenario(t, 1, func(s stopScenario) {
		s.upgradeAfter(sim.Shutdown, s.followers[0])
		s.Sleep(20 * time.Second) // until the timers and messages of the purchases have ended
		s.awaitPoll()
		restart := s.Stop(sim.PowerLoss, s.followers[1])
		s.assign(s.next, s.followers[1])
		time.AfterFunc(2500*time.Millisecond, restart)
		s.stopLeaderForLong()
	})
}

func TestALeaderThatStopsPassesItsStateToASuccessorThatPauses(t *testing.T) {
	runStopScenario(t, 1, func(s stopScenario) {
		s.awaitPoll()
		s.upgradeAfter(sim.Kill, s.followers...)
		s.Sleep(150 * time.Millisecond)
		go s.Inject("freeze", s.followers[0], 500*time.Millisecond)
		s.Sleep(time.Millisecond)
		s.stopLeaderForLong()
	})
}

func TestANodeThatHasJustLostPowerHardlyDelaysAStop(t *testing.T) {
	runStopScenario(t, 1, func(s stopScenario) {
		s.awaitPoll()
		restart := s.Stop(sim.PowerLoss, s.followers[1])
		began := time.Now()
		restartLeader := s.Stop(sim.Shutdown, s.leader)
		if took := time.Since(began); took > liveness.EchoInterval/2 {
			s.Failf("the stop has taken %v", took)
		}
		restart()
		restartLeader()
	})
}

func TestAPowerFailureDoesNotBringBackAConsentThatHasEnded(t *testing.T) {
	runStopScenario(t, 1, func(s stopScenario) {
		host := s.followers[0]
		for range 6 { // a power failure keeps some of the changes that are not synced
			restart := s.Stop(sim.Shutdown, host)
			if err := raftstore.AcceptNewLogic(host.DataDir()); err != nil {
				s.Failf("the override has failed: %v", err)
			}
			restart()
			s.Sleep(3 * time.Second) // the node's build is in force, which ends the consent
			restart = s.Stop(sim.PowerLoss, host)
			if records, err := outcome.Open(host.DataDir(), slog.Default()); err != nil || records.Accepted() {
				s.Failf("the consent is back, or cannot be read: %v", err)
			}
			restart()
			s.rest()
		}
	})
}

func TestARefusalNamesTheBuildThatCanReplayASwitchWithoutACopy(t *testing.T) {
	var b *billing
	program := func(w *sim.World) sim.Program {
		b = newBilling(w)
		b.tune, b.keyFile = func(*raftstore.Config) {}, "" // with these settings and the clients, no node takes a snapshot
		return b
	}
	sim.Run(t, 1, sim.DefaultHardware, program, func(*sim.World) {
		b.rest()
		same, dearer := firstRelease(), firstRelease()
		same.name, dearer.name = "r1", "r2"
		dearer.tariffs[0].price++
		for _, host := range b.Hosts() {
			b.install(same, sim.Kill, host)
			b.rest()
		}
		host := b.Follower()
		restart := b.Stop(sim.Kill, host)
		err := raftstore.ExportSnapshot(host.DataDir(), "", "", b.machineOf(dearer), io.Discard)
		if !strings.Contains(fmt.Sprint(err), "the leader ran build r1") {
			b.Failf("the backup has returned %v, want a refusal that names r1", err)
		}
		restart()
		b.rest()
	})
}

func TestTheClusterServesOnceTheOnlyExactNodeStopsLosingTheLeadership(t *testing.T) {
	script := func(s stopScenario, isCutFromLeader bool) {
		jittery := s.followers[0]
		setLinks := func(jitter time.Duration, cuts int) {
			for _, host := range s.Others(jittery) {
				change := func(l *simnet.Link) {
					l.Jitter = jitter
					if isCutFromLeader && host == s.leader {
						l.Cuts = cuts
					}
				}
				s.Net.UpdateLink(host.ID, jittery.ID, change)
				s.Net.UpdateLink(jittery.ID, host.ID, change)
			}
		}
		s.upgradeAfter(sim.Shutdown, s.followers[1])
		setLinks(400*time.Millisecond, 0)
		restart := s.Stop(sim.Kill, s.leader)
		s.assign(s.next, s.leader)
		if isCutFromLeader {
			s.Sleep(time.Second) // the node sees the leader die, but never sees its next process
			setLinks(400*time.Millisecond, 1)
		}
		restart()
		s.Sleep(30 * time.Second)
		setLinks(0, 0)
	}
	for seed := range uint64(testutil.Sample(2, 8)) { // by luck, the node sometimes does keep the leadership
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			runStopScenario(t, seed, func(s stopScenario) { script(s, seed%2 == 1) })
		})
	}
}
