package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
)

// A cluster that recovers once a fault is healed may still be stuck for as long as the fault lasts. The rounds in this
// file therefore keep a minority of the nodes faulty, and require the others to serve meanwhile.

// persistentFault is a fault of one host that lasts until its heal function is called.
type persistentFault struct {
	name   string
	inject func(Injection) (heal func())
}

// The latency that a persistent fault adds to a disk. A sync then takes up to twice as long. checkServingAtFullSpeed expects
// the leader to give way, which is promised only while its syncs take over 200 ms.
const minDiskLatency, maxDiskLatency = 210 * time.Millisecond, 1400 * time.Millisecond

// mtuBlackhole is the impairment that drops packets larger than simnet.MTU.
var mtuBlackhole = simnet.Link{MTUBlackholes: 1}

// persistentFaults can hit several hosts at once. persistentRound recognizes some of them by name.
var persistentFaults = []persistentFault{
	{"dead", func(inj Injection) func() { return inj.Stop(Kill, inj.Victim) }},
	{"powerless", func(inj Injection) func() { return inj.Stop(PowerLoss, inj.Victim) }},
	{"isolated", func(inj Injection) func() { return inj.Isolate(inj.Victim) }},
	{"deaf", func(inj Injection) func() { return inj.impairIncoming(cut) }},
	{"mute", func(inj Injection) func() { return inj.impairOutgoing(cut) }},
	{"jittery", delayPackets},
	{"unable to send large packets", func(inj Injection) func() { return inj.impairOutgoing(mtuBlackhole) }},
	{"unable to receive large packets", func(inj Injection) func() { return inj.impairIncoming(mtuBlackhole) }},
	{"unable to exchange large packets", func(inj Injection) func() {
		return healBoth(inj.impairOutgoing(mtuBlackhole), inj.impairIncoming(mtuBlackhole))
	}},
	{"on a hung disk", func(inj Injection) func() { return inj.Victim.breakDisk(setHung) }},
	{"on a full disk", func(inj Injection) func() { return inj.Victim.breakDisk(setFull) }},
	{"on a disk that has room only for votes", func(inj Injection) func() { return inj.Victim.fillLog() }},
	{"on a flaky disk", func(inj Injection) func() { return inj.Victim.breakDisk(setFlaky) }},
	{"on a slow disk", func(inj Injection) func() {
		return inj.Victim.slowDown(inj.RNG.LogUniform(minDiskLatency, maxDiskLatency))
	}},
	{"on a disk that gets ever slower", degradeDisk},
	{"on a frozen file system", freezeFiles},
	{"stuck in apply", func(inj Injection) func() { return inj.Victim.Block(InApply) }},
	{"unable to log", func(inj Injection) func() { return inj.Victim.Block(InLogger) }},
}

// partialCuts separate a host from only some of the others. They hit one host at a time: with two, no leader might
// reach all voters, and nothing would tell which nodes are the faulty ones.
var partialCuts = []persistentFault{
	{"cut off from one host", func(inj Injection) func() { return inj.partition([]*Host{inj.Victim}, []*Host{inj.pickOtherHost()}) }},
	{"bridged by one host", func(inj Injection) func() {
		return inj.partition([]*Host{inj.Victim}, inj.Others(inj.Victim, inj.pickOtherHost()))
	}},
}

// degradeDisk slows the victim's disk down so gradually that no single sync stands out.
func degradeDisk(inj Injection) (heal func()) {
	heal = func() {}
	for extra := maxDiskLatency / 32; extra <= maxDiskLatency; extra *= 2 {
		heal()
		heal = inj.Victim.slowDown(extra)
		for range 2 {
			_ = inj.Call(inj.Victim, "a request", 2*maxDiskLatency, inj.program.Probe) // it only has to make the disk sync
		}
	}
	return heal
}

// Padding returns what Program.Probe must add to its command. That is empty, except in a round in which a link drops
// large packets. It then makes the command too large for that link.
func (w *World) Padding() string {
	if w.needsPadding.Load() {
		return strings.Repeat("b", 2*simnet.MTU)
	}
	return ""
}

// persistentRound injects persistent faults into a minority of the nodes, and short faults into the others. It checks
// that the other voters serve before the persistent faults are healed, and that all nodes serve afterward.
func (w *World) persistentRound(rng RNG) {
	var background sync.WaitGroup
	before := w.members()
	after, first := w.startTransition(rng, &background)
	var faulty []*Host
	heal := func() {}
	expectFullSpeed := true
	// A host is skipped if its fault would cost either the old or the new voters their majority.
	for _, h := range []*Host{first, w.randomInjection(rng).Victim, w.randomInjection(rng).Victim} {
		withHost := append(slices.Clone(faulty), h)
		if slices.Contains(faulty, h) || !before.hasMajorityWithout(withHost) || !after.hasMajorityWithout(withHost) {
			continue
		}
		// Only the first faulty host may get one of the partialCuts.
		inj := Injection{World: w, Victim: h, RNG: rng.Fork()}
		fault := Pick(rng, persistentFaults...)
		if len(faulty) == 0 {
			fault = Pick(rng, slices.Concat(persistentFaults, partialCuts)...)
			heal = inj.limitLastMessages()
		}
		w.Logf("%s stays %s", h, fault.name)
		expectFullSpeed = expectFullSpeed && fault.name != "jittery"
		w.needsPadding.Store(w.needsPadding.Load() || strings.HasSuffix(fault.name, "large packets"))
		faulty = withHost
		heal = healBoth(heal, fault.inject(inj))
	}
	if rng.OneIn(4) || (len(after) != len(before) && rng.OneIn(2)) {
		w.Logf("the others restart, and so forget who has led")
		restart := w.Stop(Kill, w.Others(faulty...)...)
		restart()
	}
	for range Pick(rng, 0, 0, 1, 2, 4) {
		rng := rng.Fork()
		background.Go(func() { w.injectShortFault(rng, faulty) })
	}
	background.Wait()
	// Non-voters, and a node that joins or leaves, may be cut off from a leader that serves all voters.
	healthyVoters := slices.DeleteFunc(w.Others(faulty...), func(h *Host) bool { return !before[h.ID] || !after[h.ID] })
	if expectFullSpeed {
		w.checkServingAtFullSpeed(healthyVoters)
	} else {
		w.CheckServing(compoundServeTimeout, healthyVoters...)
	}
	heal()
	w.Logf("%v are cured", faulty)
	w.CheckServing(compoundServeTimeout, slices.DeleteFunc(w.Hosts(), (*Host).Leaving)...)
	w.needsPadding.Store(false)
}

// startTransition usually starts an election, a handover or a change of members on a goroutine of background, and
// returns at a critical event of it. after is the membership that the operator wants, and first is the host that is to
// get the first persistent fault.
func (w *World) startTransition(rng RNG, background *sync.WaitGroup) (after members, first *Host) {
	inj := w.randomInjection(rng.Fork())
	after, first = w.members(), w.LeadingHost()
	event := Pick(rng, "entering candidate state", "election won", "raftstore: leading", `sync .*votes\.db`)
	var begin func()
	switch rng.IntN(5) {
	case 0: // no transition
		return after, first
	case 1, 2: // an election or a handover
		inj.Victim, inj.Duration = first, min(inj.Duration, time.Second)
		begin = func() { inj.run(Pick(inj.RNG, "transfer", "transfer", "shutdown", "kill", "isolate")) }
	default: // a change of members
		h, role := inj.pickChange()
		after = after.with(h, role)
		event = Pick(rng, "updating configuration", "updating configuration", "updating configuration", "write append", "promoting it")
		begin = func() { _ = w.AssignRole(inj.Victim, h, role) } // it may fail
	}
	background.Go(func() {
		w.Sleep(time.Millisecond)
		begin()
	})
	ctx, cancel := w.WithTimeout(time.Second)
	defer cancel()
	if h := w.AwaitEvent(ctx, event, nil); h != nil && !rng.OneIn(4) {
		first = h
	}
	w.Sleep(time.Duration(Pick(rng, 0, 0, 0, 1, 2, 4)) * w.hardware.SyncTime)
	return after, first
}

// limitLastMessages sometimes lets the victim's last messages before its persistent fault reach only one host,
// preferably one that is being removed. The links stay cut until heal is called.
func (inj Injection) limitLastMessages() (heal func()) {
	if !inj.RNG.OneIn(3) {
		return func() {}
	}
	last := inj.pickOtherHost()
	if i := slices.IndexFunc(inj.Hosts(), (*Host).Leaving); i >= 0 {
		last = inj.Hosts()[i]
	}
	inj.Logf("%s reaches only %s", inj.Victim, last)
	defer inj.Sleep(4 * (inj.hardware.SyncTime + inj.hardware.Latency))
	return inj.impair([]*Host{inj.Victim}, inj.Others(last), cut)
}

// injectShortFault injects a basic fault into a host that is not among the faulty ones. It does so at a critical event,
// or after a random timeout if none comes.
func (w *World) injectShortFault(rng RNG, faulty []*Host) {
	ctx, cancel := w.WithTimeout(rng.LogUniform(10*time.Millisecond, 5*time.Second))
	defer cancel()
	h := w.AwaitEvent(ctx, Pick(rng, criticalEvents...), nil)
	if h == nil || slices.Contains(faulty, h) {
		h = Pick(rng, w.Others(faulty...)...)
	}
	inj := Injection{World: w, Victim: h, Duration: rng.LogUniform(20*time.Millisecond, 2*time.Second), RNG: rng}
	inj.run(Pick(rng, "kill", w.pickBasicFault(rng).Name, w.pickBasicFault(rng).Name))
}

// checkServingAtFullSpeed is like CheckServing, but requires the speed of healthy disks: three requests in a row must
// take less than a second. So a leader with a slow disk has to give way.
func (w *World) checkServingAtFullSpeed(hosts []*Host) {
	w.checkEach(compoundServeTimeout, "to serve at normal speed", hosts, func(ctx context.Context, p *Process) error {
		began := time.Now()
		for range 3 {
			if err := w.program.Probe(ctx, p); err != nil {
				return err
			}
		}
		if took := time.Since(began); took >= time.Second {
			return fmt.Errorf("three requests took %v", took)
		}
		return nil
	})
}
