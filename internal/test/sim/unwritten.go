package sim

import (
	"slices"
	"sync"
	"time"
)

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
