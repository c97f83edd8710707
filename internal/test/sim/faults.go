package sim

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
)

// Fault is something that goes wrong, or that an operator does.
type Fault struct {
	Name string
	// Procedure means that it needs a sound cluster to begin with, and that no other procedure may run beside it.
	Procedure bool
	// Exclusive means that no accident may run beside it either, because its promise depends on nodes reaching each other.
	Exclusive bool
	// LosesData means that it may undo acknowledged commands, by design.
	LosesData bool
	// Inject returns once the fault has ended.
	Inject func(Injection)
}

// Injection is one occurrence of a Fault.
type Injection struct {
	*World
	Victim   *Host
	Duration time.Duration
	RNG      RNG
}

// SleepThenHeal lets the strike's time pass, and then ends the fault.
func (s Injection) SleepThenHeal(end func()) {
	s.Sleep(s.Duration)
	end()
}

// accidents can hit any host at any time, and in any combination.
var accidents = []Fault{
	{Name: "shutdown", Inject: func(s Injection) { s.SleepThenHeal(s.Stop(Shutdown, s.Victim)) }},
	{Name: "kill", Inject: func(s Injection) { s.SleepThenHeal(s.Stop(Kill, s.Victim)) }},
	{Name: "power", Inject: func(s Injection) { s.SleepThenHeal(s.Stop(PowerLoss, s.Victim)) }},
	{Name: "blackout", Inject: func(s Injection) { s.SleepThenHeal(s.Stop(PowerLoss, s.Hosts()...)) }},
	{Name: "crash-loop", Inject: crashLoop},
	{Name: "freeze", Inject: freeze},
	{Name: "transfer", Inject: transfer},
	{Name: "snapshot", Inject: func(s Injection) { s.snapshot(s.Victim) }},

	{Name: "isolate", Inject: func(s Injection) { s.SleepThenHeal(s.Isolate(s.Victim)) }},
	{Name: "split", Inject: func(s Injection) { s.SleepThenHeal(s.Isolate(s.Victim, s.another())) }},
	{Name: "cable", Inject: func(s Injection) { s.SleepThenHeal(s.separate([]*Host{s.Victim}, []*Host{s.another()})) }},
	{Name: "deaf", Inject: func(s Injection) { s.SleepThenHeal(s.incoming(cut)) }},
	{Name: "mute", Inject: func(s Injection) { s.SleepThenHeal(s.outgoing(cut)) }},
	{Name: "switch", Inject: func(s Injection) { s.SleepThenHeal(s.impair(s.Hosts(), s.Hosts(), cut)) }},
	{Name: "reset", Inject: func(s Injection) { s.Net.Reset(s.Victim.ID) }},
	{Name: "delay", Inject: func(s Injection) { s.SleepThenHeal(delay(s)) }},
	{Name: "stragglers", Inject: stragglers},

	{Name: "slow-disk", Inject: slowDisk},
	{Name: "hung-disk", Inject: func(s Injection) { s.SleepThenHeal(s.Victim.breakDisk(hung)) }},
	{Name: "full-disk", Inject: func(s Injection) { s.SleepThenHeal(s.Victim.breakDisk(full)) }},
	{Name: "failed-syncs", Inject: func(s Injection) { s.SleepThenHeal(s.Victim.breakDisk(flaky)) }},
}

func (s Injection) another() *Host { return Pick(s.RNG, s.Others(s.Victim)...) }

// crashLoop ends a node several times in a row, each time during one of its first syncs.
func crashLoop(s Injection) {
	for range 6 {
		for range 1 + s.RNG.IntN(12) {
			s.AwaitEventOn(s.Victim, "^sync", 2*restartDelay)
		}
		restart := s.Stop(Pick(s.RNG, Kill, PowerLoss, PowerLoss), s.Victim)
		restart()
	}
}

var cut = simnet.Link{Cuts: 1}

// impair makes the paths from some hosts to others worse.
func (w *World) impair(from, to []*Host, by simnet.Link) (heal func()) {
	add := func(sign int) {
		for _, a := range from {
			for _, b := range to {
				w.Net.UpdateLink(a.ID, b.ID, func(l *simnet.Link) {
					l.Cuts += sign * by.Cuts
					l.MTUBlackholes += sign * by.MTUBlackholes
					l.Jitter += time.Duration(sign) * by.Jitter
				})
			}
		}
	}
	add(1)
	return func() { add(-1) }
}

func (s Injection) incoming(by simnet.Link) (heal func()) {
	return s.impair(s.Hosts(), []*Host{s.Victim}, by)
}
func (s Injection) outgoing(by simnet.Link) (heal func()) {
	return s.impair([]*Host{s.Victim}, s.Hosts(), by)
}

func (w *World) separate(some, others []*Host) (heal func()) {
	return both(w.impair(some, others, cut), w.impair(others, some, cut))
}

func both(first, second func()) func() {
	return func() {
		first()
		second()
	}
}

// Isolate drops the packets between a group of hosts and all others.
func (w *World) Isolate(group ...*Host) (heal func()) { return w.separate(group, w.Others(group...)) }

func delay(s Injection) (heal func()) {
	slow := simnet.Link{Jitter: s.RNG.LogUniform(5*time.Millisecond, 500*time.Millisecond)}
	return both(s.outgoing(slow), s.incoming(slow))
}

// stragglers isolates a node, with the non-voters, while answers to it are still on their way. Each one that arrives
// makes a leader believe in its majority for a little longer.
func stragglers(s Injection) {
	// A late echo can hide an outage of just over 3 s from the victim, which then keeps its connections. TCP retransmits after
	// 3.0 s and again after 6.3 s, so its calls wait for up to 3.3 s after the outage.
	s.SetServeTimeout(ServeTimeout + time.Second)
	group := append(s.nonVoters(), s.Victim)
	heal := s.impair(s.Others(group...), group, simnet.Link{Jitter: 700 * time.Millisecond})
	s.Sleep(60 * time.Millisecond)
	heal()
	defer s.Isolate(group...)()
	s.Sleep(max(s.Duration, time.Second))
}

// freeze stops a node's input and output. Its timers go on, because virtual time is the same for all goroutines.
func freeze(s Injection) {
	if p := s.Victim.Process(); p != nil {
		p.Net.Freeze(s.Duration)
		s.SleepThenHeal(s.Victim.breakDisk(hung))
	}
}

func hung(c *simdisk.Condition, on bool)  { c.Hung = on }
func full(c *simdisk.Condition, on bool)  { c.Full = on }
func flaky(c *simdisk.Condition, on bool) { c.Flaky = on }

func (h *Host) breakDisk(set func(c *simdisk.Condition, on bool)) (mend func()) {
	h.Disk.UpdateCondition(func(c *simdisk.Condition) { set(c, true) })
	return func() { h.Disk.UpdateCondition(func(c *simdisk.Condition) { set(c, false) }) }
}

// slowDown makes each sync take between extra and twice that longer.
func (h *Host) slowDown(extra time.Duration) (mend func()) {
	h.Disk.UpdateCondition(func(c *simdisk.Condition) { c.Latency += extra })
	return func() { h.Disk.UpdateCondition(func(c *simdisk.Condition) { c.Latency -= extra }) }
}

// fillLog makes appends fail, but not votes.
func (h *Host) fillLog() (mend func()) {
	h.logFull.Store(true)
	return func() { h.logFull.Store(false) }
}

func slowDisk(s Injection) {
	s.SleepThenHeal(s.Victim.slowDown(s.RNG.LogUniform(10*time.Millisecond, 400*time.Millisecond)))
}

func transfer(s Injection) { s.transfer(s.Victim, Pick(s.RNG, "", s.another().ID), s.Duration) }

func (w *World) transfer(through *Host, to string, limit time.Duration) {
	_ = w.OperatorCall(through, "transfer to "+cmp.Or(to, "any node"), limit, func(ctx context.Context, p *Process) error { // it may fail
		return p.Store.Transfer(ctx, to)
	})
}

func (w *World) snapshot(h *Host) {
	_ = w.OperatorCall(h, "snapshot", 2*time.Second, func(ctx context.Context, p *Process) error { // it may fail
		return p.Store.SaveSnapshot(ctx, io.Discard)
	})
}
