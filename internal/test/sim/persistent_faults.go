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

// A sickness is a fault of one host that lasts until it is cured.
type sickness struct {
	name  string
	begin func(Injection) (cure func())
}

// slowest is the latency of a disk whose syncs take up to 2.8 s.
const slowest = 1400 * time.Millisecond

var narrow = simnet.Link{MTUBlackholes: 1}

var sicknesses = []sickness{
	{"dead", func(s Injection) func() { return s.Stop(Kill, s.Victim) }},
	{"powerless", func(s Injection) func() { return s.Stop(PowerLoss, s.Victim) }},
	{"isolated", func(s Injection) func() { return s.Isolate(s.Victim) }},
	{"deaf", func(s Injection) func() { return s.incoming(cut) }},
	{"mute", func(s Injection) func() { return s.outgoing(cut) }},
	{"jittery", delay},
	{"unable to send large packets", func(s Injection) func() { return s.outgoing(narrow) }},
	{"unable to receive large packets", func(s Injection) func() { return s.incoming(narrow) }},
	{"unable to exchange large packets", func(s Injection) func() { return both(s.outgoing(narrow), s.incoming(narrow)) }},
	{"on a hung disk", func(s Injection) func() { return s.Victim.breakDisk(hung) }},
	{"on a full disk", func(s Injection) func() { return s.Victim.breakDisk(full) }},
	{"on a disk that has room only for votes", func(s Injection) func() { return s.Victim.fillLog() }},
	{"on a flaky disk", func(s Injection) func() { return s.Victim.breakDisk(flaky) }},
	{"on a slow disk", func(s Injection) func() { return s.Victim.slowDown(s.RNG.LogUniform(slowest/10, slowest)) }},
	{"on a disk that gets ever slower", creep},
}

// partialCuts are for one host at a time. With two, no leader might reach all voters, and nothing would tell who is sick.
var partialCuts = []sickness{
	{"cut off from one host", func(s Injection) func() { return s.separate([]*Host{s.Victim}, []*Host{s.another()}) }},
	{"bridged by one host", func(s Injection) func() { return s.separate([]*Host{s.Victim}, s.Others(s.Victim, s.another())) }},
}

// creep slows a disk down so gradually that no sync stands out.
func creep(s Injection) (mend func()) {
	mend = func() {}
	for extra := slowest / 32; extra <= slowest; extra *= 2 {
		mend()
		mend = s.Victim.slowDown(extra)
		for range 2 {
			_ = s.Call(s.Victim, "a request", 2*slowest, s.program.Probe) // it only has to make the disk sync
		}
	}
	return mend
}

// Padding returns what Program.Serve must add to its command: a few kilobytes while a host drops large packets.
func (w *World) Padding() string {
	if w.narrowed.Load() {
		return strings.Repeat("b", 2*simnet.MTU)
	}
	return ""
}

// lastingRound keeps a minority sick, and lets short accidents hit the others. Those must serve before the sick are cured.
func (w *World) lastingRound(d RNG) {
	var events sync.WaitGroup
	before := w.members()
	after, first := w.unsettle(d, &events)
	var sick []*Host
	cure, brisk := func() {}, true
	for _, h := range []*Host{first, w.strike(d).Victim, w.strike(d).Victim} {
		more := append(slices.Clone(sick), h)
		if slices.Contains(sick, h) || !before.haveMajorityWithout(more) || !after.haveMajorityWithout(more) {
			continue
		}
		s, how := Injection{World: w, Victim: h, RNG: d.Fork()}, Pick(d, sicknesses...)
		if len(sick) == 0 {
			how, cure = Pick(d, slices.Concat(sicknesses, partialCuts)...), s.fade()
		}
		w.Logf("%s stays %s", h, how.name)
		brisk = brisk && how.name != "jittery"
		w.narrowed.Store(w.narrowed.Load() || strings.HasSuffix(how.name, "large packets"))
		sick, cure = more, both(cure, how.begin(s))
	}
	if d.OneIn(4) || (len(after) != len(before) && d.OneIn(2)) {
		w.Logf("the others restart, and so forget who has led")
		w.Stop(Kill, w.Others(sick...)...)()
	}
	for range Pick(d, 0, 0, 1, 2, 4) {
		d := d.Fork()
		events.Go(func() { w.shortAccident(d, sick) })
	}
	events.Wait()
	sound := slices.DeleteFunc(w.Others(sick...), func(h *Host) bool { return !before[h.ID] || !after[h.ID] })
	if brisk {
		w.checkBrisk(sound)
	} else {
		w.CheckServing(compoundLimit, sound...)
	}
	cure()
	w.Logf("%v are cured", sick)
	w.CheckServing(compoundLimit, slices.DeleteFunc(w.Hosts(), (*Host).Leaving)...)
	w.narrowed.Store(false)
}

// unsettle may begin an election, a handover or a change of members, and then returns at a delicate moment of it. It
// returns the members that the operator wants, and the host that is to fall sick first.
func (w *World) unsettle(d RNG, events *sync.WaitGroup) (after members, first *Host) {
	s := w.strike(d.Fork())
	after, first = w.members(), w.LeadingHost()
	moment := Pick(d, "entering candidate state", "election won", "raftstore: leading", `sync .*votes\.db`)
	var begin func()
	switch d.IntN(5) {
	case 0:
		return after, first
	case 1, 2:
		s.Victim, s.Duration = first, min(s.Duration, time.Second)
		begin = func() { s.run(Pick(s.RNG, "transfer", "transfer", "shutdown", "kill", "isolate")) }
	default:
		h, role := s.pickChange()
		after = after.with(h, role)
		moment = Pick(d, "updating configuration", "updating configuration", "updating configuration", "write append", "promoting it")
		begin = func() { _ = w.AssignRole(s.Victim, h, role) } // it may fail
	}
	events.Go(func() {
		w.Sleep(time.Millisecond)
		begin()
	})
	ctx, cancel := w.WithTimeout(time.Second)
	defer cancel()
	if h := w.AwaitEvent(ctx, moment, nil); h != nil && !d.OneIn(4) {
		first = h
	}
	w.Sleep(time.Duration(Pick(d, 0, 0, 0, 1, 2, 4)) * w.setup.SyncTime)
	return after, first
}

// fade may let the victim's last messages before its sickness reach only one host, preferably one that is being removed.
func (s Injection) fade() (heal func()) {
	if !s.RNG.OneIn(3) {
		return func() {}
	}
	last := s.another()
	if i := slices.IndexFunc(s.Hosts(), (*Host).Leaving); i >= 0 {
		last = s.Hosts()[i]
	}
	s.Logf("%s reaches only %s", s.Victim, last)
	defer s.Sleep(4 * (s.setup.SyncTime + s.setup.Latency))
	return s.impair([]*Host{s.Victim}, s.Others(last), cut)
}

// shortAccident strikes a host that is not sick, soon or at a delicate moment.
func (w *World) shortAccident(d RNG, sick []*Host) {
	ctx, cancel := w.WithTimeout(d.LogUniform(10*time.Millisecond, 5*time.Second))
	defer cancel()
	h := w.AwaitEvent(ctx, Pick(d, moments...), nil)
	if h == nil || slices.Contains(sick, h) {
		h = Pick(d, w.Others(sick...)...)
	}
	s := Injection{World: w, Victim: h, Duration: d.LogUniform(20*time.Millisecond, 2*time.Second), RNG: d}
	s.run(Pick(d, "kill", w.pickFault(d, false).Name, w.pickFault(d, false).Name))
}

// checkBrisk is CheckServing at the speed of sound disks: three requests in a row must take less than a second.
func (w *World) checkBrisk(hosts []*Host) {
	w.checkEach(compoundLimit, "to serve at normal speed", hosts, func(ctx context.Context, p *Process) error {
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
