package sim

import (
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
)

// procedures take several steps. Accidents can hit any of them.
var procedures = []Fault{
	{Name: "members", Procedure: true, Inject: changeMembers},
	{Name: "failed-change", Procedure: true, Inject: failedChange},
	{Name: "missed-change", Procedure: true, Inject: missedChange},
	{Name: "new-disk", Procedure: true, Inject: newDisk},
	{Name: "first-start", Procedure: true, Inject: firstStart},
	{Name: "stranded", Procedure: true, Inject: stranded},
	{Name: "bad-sector", Procedure: true, Inject: badSector},
	{Name: "undone-repair", Procedure: true, Inject: undoneRepair},
	{Name: "recovery", Procedure: true, LosesData: true, Inject: recovery},
	{Name: "overwritten", Procedure: true, Inject: overwritten},
	{Name: "unwritten", Procedure: true, Inject: unwritten},
	{Name: "deposed", Procedure: true, Inject: deposed},
	{Name: "lagging", Procedure: true, Inject: lagging},
}

// overwritten leaves the leader with entries that the next leader replaces, and strikes while it deletes them.
func overwritten(s Injection) {
	s.Victim = s.LeadingHost()
	heal := s.Isolate(s.Victim)
	_ = s.Call(s.Victim, "a request", time.Second, s.program.Probe) // it cannot be committed
	s.Sleep(time.Second)
	healRest := s.separate([]*Host{s.Victim}, []*Host{s.LeadingHost()})
	heal()
	s.Sleep(2 * time.Second) // the followers see how far its log has got
	healRest()
	if !s.AwaitEventOn(s.Victim, "clearing log suffix", 5*time.Second) {
		return
	}
	if s.RNG.OneIn(2) {
		s.AwaitEventOn(s.Victim, "write append", time.Second)
	} else {
		s.Sleep(time.Duration(s.RNG.IntN(15)) * s.setup.SyncTime)
	}
	s.run(Pick(s.RNG, "kill", "power", "power", "full-disk", "failed-syncs"))
}

// deposed has one leader after another replaced before it knows, while answers to it are still on their way.
func deposed(s Injection) {
	for range 4 {
		s.Victim = s.LeadingHost()
		successor := s.another()
		s.Logf("%s is deposed by %s", s.Victim, successor)
		heal := s.impair(s.Others(successor), []*Host{s.Victim}, simnet.Link{Jitter: 300 * time.Millisecond})
		s.Sleep(50 * time.Millisecond)
		var handover sync.WaitGroup
		handover.Go(func() { s.transfer(s.Victim, successor.ID, time.Second) })
		s.AwaitEventOn(successor, "entering candidate state", time.Second)
		reconnect := s.Isolate(s.Victim)
		heal()
		s.Sleep(time.Second / 2)
		reconnect()
		handover.Wait()
		s.Sleep(time.Second)
	}
}

// FallBehind keeps a node down for a while, and restarts it once the others have compacted their logs.
func (w *World) FallBehind(h *Host, d time.Duration) {
	defer w.Stop(Kill, h)()
	w.Sleep(d)
	for _, other := range w.Others(h) {
		w.snapshot(other)
	}
}

// lagging strikes while a node gets a snapshot.
func lagging(s Injection) {
	s.FallBehind(s.Victim, time.Second+s.Duration)
	if !s.AwaitEventOn(s.Victim, Pick(s.RNG, "write snapshot", "copied to local snapshot", "Installed remote snapshot"), 3*time.Second) {
		return
	}
	s.Sleep(time.Duration(s.RNG.IntN(4)) * s.setup.SyncTime)
	if s.RNG.OneIn(3) {
		s.Victim = s.LeadingHost()
	}
	s.run(Pick(s.RNG, "reset", "mute", "power", "full-disk"))
}

// unwritten strikes leaders that have sent entries which their own disks lack.
func unwritten(s Injection) {
	for range 6 {
		s.Victim = s.LeadingHost()
		strikeUnwritten(s)
		s.Sleep(2 * time.Second)
	}
}

// strikeUnwritten lets only a bare majority get the entries, with the leader. Then the power fails, and the leader comes
// back with those that have missed them. So whatever was committed without the leader's disk is lost.
func strikeUnwritten(s Injection) {
	others := s.Others(s.Victim)
	informed, ignorant := others[:(len(others)+1)/2], others[(len(others)+1)/2:]
	heal := s.Isolate(ignorant...)
	mend := s.holdUpLog()
	if s.RNG.OneIn(2) { // raft then sends without its pipeline
		s.Net.Reset(s.Victim.ID)
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	if s.RNG.OneIn(3) && slices.ContainsFunc(s.catalog, func(f Fault) bool { return f.Name == "flood" }) {
		requests.Go(func() { s.Inject("flood", s.Victim, time.Second) }) // a full entry does not wait for the previous one
	}
	for range 3 {
		requests.Go(func() { _ = s.Call(s.Victim, "a request", time.Second, s.program.Probe) }) // it may fail
	}
	s.Sleep(Pick(s.RNG, 100*time.Millisecond, 1200*time.Millisecond, 3*time.Second)) // for a commit, a poll or an election
	switch s.RNG.IntN(4) {
	case 0: // the write ends after all
	case 1: // the others remember what the leader has reported
		defer s.Stop(PowerLoss, s.Victim)()
	default:
		restart := s.Stop(PowerLoss, s.Victim)
		defer s.Stop(PowerLoss, informed...)()
		defer s.Sleep(3 * time.Second)
		defer restart()
	}
	mend()
	heal()
}

// holdUpLog makes the victim's appends slow, hang or fail.
func (s Injection) holdUpLog() (mend func()) {
	h := s.Victim
	how := Pick(s.RNG, "slow", "hung", "full", "full, except for votes", "full, except for votes")
	s.Logf("the disk of %s is %s", h, how)
	switch how {
	case "slow":
		return h.slowDown(time.Second / 4)
	case "hung":
		return h.breakDisk(hung)
	case "full":
		return h.breakDisk(full)
	}
	return h.fillLog()
}
