package sim

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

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
