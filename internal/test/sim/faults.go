package sim

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
)

// Fault is a kind of failure, or an operator's action. One that is not a procedure is called a basic fault.
type Fault struct {
	Name string
	// Procedure means that the fault needs a healthy cluster to begin with, and that no other procedure may run
	// concurrently.
	Procedure bool
	// Exclusive means that no basic fault may run concurrently either, because the check depends on nodes reaching each
	// other.
	Exclusive bool
	// LosesData means that the fault may undo acknowledged commands, by design.
	LosesData bool
	// Inject injects the fault, and returns once it is healed.
	Inject func(Injection)
}

// Injection is one occurrence of a Fault.
type Injection struct {
	*World
	Victim   *Host         // the host to hit; some faults choose their own
	Duration time.Duration // how long the fault lasts
	RNG      RNG           // for the fault's own choices
}

// SleepThenHeal waits for the injection's duration, and then calls heal.
func (inj Injection) SleepThenHeal(heal func()) {
	inj.Sleep(inj.Duration)
	heal()
}

// basicFaults can hit any host at any time, and in any combination. Seeds pick faults by their position, so a change to
// this list changes the faults of every seed.
var basicFaults = []Fault{
	{Name: "shutdown", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Stop(Shutdown, inj.Victim)) }},
	{Name: "kill", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Stop(Kill, inj.Victim)) }},
	{Name: "power", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Stop(PowerLoss, inj.Victim)) }},
	{Name: "blackout", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Stop(PowerLoss, inj.Hosts()...)) }},
	{Name: "crash-loop", Inject: crashLoop},
	{Name: "freeze", Inject: freeze},
	{Name: "transfer", Inject: transfer},
	{Name: "snapshot", Inject: func(inj Injection) { inj.snapshot(inj.Victim) }},

	{Name: "isolate", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Isolate(inj.Victim)) }},
	{Name: "split", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Isolate(inj.Victim, inj.pickOtherHost())) }},
	{Name: "cable", Inject: func(inj Injection) {
		inj.SleepThenHeal(inj.partition([]*Host{inj.Victim}, []*Host{inj.pickOtherHost()}))
	}},
	{Name: "deaf", Inject: func(inj Injection) { inj.SleepThenHeal(inj.impairIncoming(cut)) }},
	{Name: "mute", Inject: func(inj Injection) { inj.SleepThenHeal(inj.impairOutgoing(cut)) }},
	{Name: "switch", Inject: func(inj Injection) { inj.SleepThenHeal(inj.impair(inj.Hosts(), inj.Hosts(), cut)) }},
	{Name: "reset", Inject: func(inj Injection) { inj.Net.Reset(inj.Victim.ID) }},
	{Name: "delay", Inject: func(inj Injection) { inj.SleepThenHeal(delayPackets(inj)) }},
	{Name: "stragglers", Inject: isolateWithLateResponses},

	{Name: "slow-disk", Inject: slowDisk},
	{Name: "hung-disk", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Victim.breakDisk(setHung)) }},
	{Name: "full-disk", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Victim.breakDisk(setFull)) }},
	{Name: "failed-syncs", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Victim.breakDisk(setFlaky)) }},
}

// pickOtherHost returns a random host other than the victim.
func (inj Injection) pickOtherHost() *Host { return Pick(inj.RNG, inj.Others(inj.Victim)...) }

// crashLoop crashes a node several times in a row, each time during one of its first syncs.
func crashLoop(inj Injection) {
	for range 6 {
		for range 1 + inj.RNG.IntN(12) {
			inj.AwaitEventOn(inj.Victim, "^sync", 2*restartDelay)
		}
		restart := inj.Stop(Pick(inj.RNG, Kill, PowerLoss, PowerLoss), inj.Victim)
		restart()
	}
}

// cut is the impairment that drops all packets.
var cut = simnet.Link{Cuts: 1}

// impair adds an impairment to the links from each host in from to each host in to. Impairments add up and heal
// subtracts them again, so overlapping faults can be healed in any order.
func (w *World) impair(from, to []*Host, impairment simnet.Link) (heal func()) {
	add := func(sign int) {
		for _, a := range from {
			for _, b := range to {
				w.Net.UpdateLink(a.ID, b.ID, func(l *simnet.Link) {
					l.Cuts += sign * impairment.Cuts
					l.MTUBlackholes += sign * impairment.MTUBlackholes
					l.Jitter += time.Duration(sign) * impairment.Jitter
				})
			}
		}
	}
	add(1)
	return func() { add(-1) }
}

// impairIncoming impairs the links from all hosts to the victim.
func (inj Injection) impairIncoming(impairment simnet.Link) (heal func()) {
	return inj.impair(inj.Hosts(), []*Host{inj.Victim}, impairment)
}

// impairOutgoing impairs the links from the victim to all hosts.
func (inj Injection) impairOutgoing(impairment simnet.Link) (heal func()) {
	return inj.impair([]*Host{inj.Victim}, inj.Hosts(), impairment)
}

// partition cuts the links between two groups of hosts, in both directions.
func (w *World) partition(some, others []*Host) (heal func()) {
	return healBoth(w.impair(some, others, cut), w.impair(others, some, cut))
}

// healBoth combines the heal functions of two faults.
func healBoth(first, second func()) func() {
	return func() {
		first()
		second()
	}
}

// Isolate drops the packets between a group of hosts and all others.
func (w *World) Isolate(group ...*Host) (heal func()) { return w.partition(group, w.Others(group...)) }

// delayPackets delays each packet to or from the victim by a random time.
func delayPackets(inj Injection) (heal func()) {
	slow := simnet.Link{Jitter: inj.RNG.LogUniform(5*time.Millisecond, 500*time.Millisecond)}
	return healBoth(inj.impairOutgoing(slow), inj.impairIncoming(slow))
}

// isolateWithLateResponses isolates the victim, together with the non-voters, while responses to it are still in
// flight. Each response that arrives makes a leader believe in its majority for a little longer.
func isolateWithLateResponses(inj Injection) {
	// A late echo can hide an outage of just over 3 s from the victim, which then keeps its connections. TCP retransmits after
	// 3.0 s and again after 6.3 s, so its calls wait for up to 3.3 s after the outage.
	inj.SetServeTimeout(ServeTimeout + time.Second)
	group := append(inj.nonVoters(), inj.Victim)
	heal := inj.impair(inj.Others(group...), group, simnet.Link{Jitter: 700 * time.Millisecond})
	inj.Sleep(60 * time.Millisecond)
	heal()
	defer inj.Isolate(group...)()
	inj.Sleep(max(inj.Duration, time.Second))
}

// freeze stops a node's input and output. Its timers go on, because virtual time is the same for all goroutines.
func freeze(inj Injection) {
	if p := inj.Victim.Process(); p != nil {
		p.Net.Freeze(inj.Duration)
		inj.SleepThenHeal(inj.Victim.breakDisk(setHung))
	}
}

func setHung(c *simdisk.Condition, on bool)  { c.Hung = on }
func setFull(c *simdisk.Condition, on bool)  { c.Full = on }
func setFlaky(c *simdisk.Condition, on bool) { c.Flaky = on }

// breakDisk turns a condition of the disk on, with one of setHung, setFull and setFlaky. heal turns it off.
func (h *Host) breakDisk(set func(c *simdisk.Condition, on bool)) (heal func()) {
	h.Disk.UpdateCondition(func(c *simdisk.Condition) { set(c, true) })
	return func() { h.Disk.UpdateCondition(func(c *simdisk.Condition) { set(c, false) }) }
}

// slowDown adds between extra and twice that to the duration of each sync.
func (h *Host) slowDown(extra time.Duration) (heal func()) {
	h.Disk.UpdateCondition(func(c *simdisk.Condition) { c.Latency += extra })
	return func() { h.Disk.UpdateCondition(func(c *simdisk.Condition) { c.Latency -= extra }) }
}

// fillLog makes appends to the log fail with ENOSPC, while votes can still be saved.
func (h *Host) fillLog() (heal func()) {
	h.logFull.Store(true)
	return func() { h.logFull.Store(false) }
}

// slowDisk adds a random latency to the syncs of the victim's disk.
func slowDisk(inj Injection) {
	inj.SleepThenHeal(inj.Victim.slowDown(inj.RNG.LogUniform(10*time.Millisecond, 400*time.Millisecond)))
}

// transfer asks the victim for a leadership transfer, either to any node or to a random other one.
func transfer(inj Injection) {
	inj.transfer(inj.Victim, Pick(inj.RNG, "", inj.pickOtherHost().ID), inj.Duration)
}

// transfer asks the node on via to transfer leadership to the node with the ID to, or to any node if to is empty.
func (w *World) transfer(via *Host, to string, timeout time.Duration) {
	_ = w.OperatorCall(via, "transfer to "+cmp.Or(to, "any node"), timeout, func(ctx context.Context, p *Process) error { // it may fail
		return p.Store.Transfer(ctx, to)
	})
}

// snapshot makes the node on h save a snapshot, and discards the archive.
func (w *World) snapshot(h *Host) {
	_ = w.OperatorCall(h, "snapshot", 2*time.Second, func(ctx context.Context, p *Process) error { // it may fail
		return p.Store.SaveSnapshot(ctx, io.Discard)
	})
}
