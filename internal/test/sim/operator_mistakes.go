package sim

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// slips are an operator's mistakes that could leave two clusters, or a node without its files.
var slips = []Fault{
	{Name: "emptied", Procedure: true, Inject: emptied},
	{Name: "old-nodes", Procedure: true, Exclusive: true, LosesData: true, Inject: oldNodes},
	{Name: "sole-founder", Procedure: true, Exclusive: true, Inject: soleFounder},
}

// expectStop allows the host's node to stop with an error, or with nil no longer.
func (h *Host) expectStop(err error) { h.locked(func() { h.mayStopWith = err }) }

func (h *Host) expects(err error) (expected bool) {
	h.locked(func() { expected = errors.Is(err, h.mayStopWith) })
	return expected
}

// emptied deletes files of a running node, which must stop.
func emptied(s Injection) {
	h := s.Victim
	p := h.Process()
	if p == nil {
		return
	}
	h.locked(func() { h.holds++ })
	defer h.locked(func() { h.holds-- })
	h.expectStop(raftstore.ErrDataDirGone)
	defer h.expectStop(nil)
	h.loseData()
	name := Pick(s.RNG, "", "", "votes.db", "node.json")
	s.atOnce(func() { s.must(os.RemoveAll(filepath.Join(h.DataDir(), name))) })
	if s.Sleep(2*time.Second) && !p.Stopping() {
		s.Failf("%s goes on without its files", h)
	}
	newDisk(s)
}

// oldNodes recovers one node, and then lets the others return with their data. They must stop, and stay stopped without it.
func oldNodes(s Injection) {
	old := s.Others(s.Victim)
	s.SleepThenHeal(s.Isolate(s.Victim))
	restartOld := s.Stop(Pick(s.RNG, Kill, PowerLoss), old...)
	restart := s.Stop(Kill, s.Victim)
	for _, h := range s.Hosts() {
		h.locked(func() { h.founders, s.elections = nil, newElections() })
	}
	s.offline(s.Victim, "recovery", func() error { return s.program.Recover(s.Victim, []raftstore.Peer{s.Victim.Peer}) })
	restart()
	s.CheckServing(settleLimit, s.Victim)
	for _, h := range old {
		h.expectStop(raftstore.ErrReplaced)
		defer h.expectStop(nil)
	}
	restartOld()
	s.Sleep(2 * time.Second)
	heal := s.Isolate(s.Victim)
	s.Sleep(5 * time.Second)
	heal()
	for _, h := range old {
		if h.Process() != nil {
			s.Failf("%s runs although its cluster was replaced", h)
		}
	}
	restartOld = s.Stop(Kill, old...)
	for _, h := range old {
		h.replaceDisk()
	}
	restartOld()
	for _, h := range old {
		s.joinInTheEnd(s.Victim, h)
	}
	s.allow(voters(s.Hosts()))
}

// soleFounder replaces the disk of a node that lists only itself as a founder. It must rejoin.
func soleFounder(s Injection) {
	h := s.Victim
	restart := s.Stop(Kill, h)
	h.replaceDisk()
	h.locked(func() { h.founders = []raftstore.Peer{h.Peer} })
	s.SleepThenHeal(restart)
	if s.AwaitEventOn(h, "founded a cluster", 2*time.Second) {
		s.Failf("%s has founded a second cluster", h)
	}
	h.locked(func() { h.founders = nil })
}

// undoneRepair repairs a sound node by mistake, and puts its data back. The checks go on holding it to all that it has acknowledged.
func undoneRepair(s Injection) {
	h := s.Victim
	defer s.SleepThenHeal(s.Stop(Pick(s.RNG, Shutdown, Kill, PowerLoss), h))
	dir, undone := h.DataDir(), false
	earlier, _ := raftstore.SetAsideCopies(dir) // it fails after an accident, as below
	var damaged bool
	h.locked(func() { damaged, h.damaged = h.damaged, true }) // a power failure in between finds no votes
	defer h.locked(func() { h.damaged = damaged })
	s.offline(h, "mistaken repair", func() error { return raftstore.Repair(h.DataDir(), h.ID) })
	s.atOnce(func() {
		if dir != h.DataDir() { // unlike a real disk, the simulated one can lose both names of a file that is being moved
			return
		}
		copies, err := raftstore.SetAsideCopies(dir)
		if len(copies) != len(earlier)+1 {
			s.Failf("the repair of %s has kept no copy: %v, %v", h, copies, err)
			return
		}
		s.must(errors.Join(putBack(copies[len(earlier)], dir), h.Disk.Flush()))
		undone = true
	})
	if !undone {
		h.loseData()
	}
}

func putBack(from, to string) error {
	entries, err := os.ReadDir(from)
	for _, e := range entries {
		err = errors.Join(err, os.Rename(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())))
	}
	return errors.Join(err, os.Remove(from))
}
