package sim

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// operatorMistakes are the procedures in which an operator does something that could leave two clusters, or a node
// without its files.
var operatorMistakes = []Fault{
	{Name: "emptied", Procedure: true, Inject: deleteFiles},
	{Name: "old-nodes", Procedure: true, Exclusive: true, LosesData: true, Inject: returnOldNodes},
	{Name: "sole-founder", Procedure: true, Exclusive: true, Inject: restartAsSoleVoter},
}

// ExpectStop allows the host's node to stop with any of errs. A call without errors withdraws the permission.
func (h *Host) ExpectStop(errs ...error) { h.withLock(func() { h.expectedErrs = errs }) }

// isExpectedError reports whether ExpectStop has allowed err.
func (h *Host) isExpectedError(err error) (expected bool) {
	h.withLock(func() {
		expected = slices.ContainsFunc(h.expectedErrs, func(e error) bool { return errors.Is(err, e) })
	})
	return expected
}

// deleteFiles deletes the data directory of a running node, or one of its files. The node must notice that and stop.
func deleteFiles(inj Injection) {
	h := inj.Victim
	p := h.Process()
	if p == nil {
		return
	}
	h.withLock(func() { h.stopCount++ })
	defer h.withLock(func() { h.stopCount-- })
	h.ExpectStop(raftstore.ErrDataDirGone)
	defer h.ExpectStop()
	h.recordDataLoss()
	name := Pick(inj.RNG, "", "", "votes.db", "node.json")
	inj.whileQuiescent(func() { inj.must(os.RemoveAll(filepath.Join(h.DataDir(), name))) })
	if inj.Sleep(2*time.Second) && !p.Stopping() {
		inj.Failf("%s goes on without its files", h)
	}
	replaceVictimDisk(inj)
}

// returnOldNodes recovers the victim as a new cluster, and then restarts the other nodes with their old data. They must
// stop when they learn of the recovery, and stay stopped even while they cannot reach the victim. In the end, they
// rejoin with empty disks.
func returnOldNodes(inj Injection) {
	old := inj.Others(inj.Victim)
	inj.SleepThenHeal(inj.Isolate(inj.Victim))
	restartOld := inj.Stop(Pick(inj.RNG, Kill, PowerLoss), old...)
	restart := inj.Stop(Kill, inj.Victim)
	for _, h := range inj.Hosts() {
		h.withLock(func() {
			h.initialVoters = nil
			inj.elections = newElections()
		})
	}
	inj.retryOffline(inj.Victim, "recovery", func() error { return inj.program.Recover(inj.Victim, []raftstore.Peer{inj.Victim.Peer}) })
	restart()
	inj.CheckServing(healthyTimeout, inj.Victim)
	for _, h := range old {
		h.ExpectStop(raftstore.ErrReplaced)
		defer h.ExpectStop()
	}
	restartOld()
	inj.Sleep(2 * time.Second)
	heal := inj.Isolate(inj.Victim)
	inj.Sleep(5 * time.Second)
	heal()
	for _, h := range old {
		if h.Process() != nil {
			inj.Failf("%s runs although its cluster was replaced", h)
		}
	}
	restartOld = inj.Stop(Kill, old...)
	for _, h := range old {
		h.replaceDisk()
	}
	restartOld()
	for _, h := range old {
		inj.joinWithRetries(inj.Victim, h)
	}
	inj.allowMembers(allVoters(inj.Hosts()))
}

// restartAsSoleVoter restarts the victim with an empty disk, and with only itself as an initial voter. It must rejoin
// its cluster instead of bootstrapping a second one.
func restartAsSoleVoter(inj Injection) {
	h := inj.Victim
	restart := inj.Stop(Kill, h)
	h.replaceDisk()
	h.withLock(func() { h.initialVoters = []raftstore.Peer{h.Peer} })
	inj.SleepThenHeal(restart)
	if inj.AwaitEventOn(h, "founded a cluster", 2*time.Second) {
		inj.Failf("%s has founded a second cluster", h)
	}
	h.withLock(func() { h.initialVoters = nil })
}

// undoRepair repairs a healthy node by mistake, and moves the data that the repair has set aside back into place. The
// node has then lost nothing, so the checks go on holding it to all that it has acknowledged.
func undoRepair(inj Injection) {
	h := inj.Victim
	defer inj.SleepThenHeal(inj.Stop(Pick(inj.RNG, Shutdown, Kill, PowerLoss), h))
	dir := h.DataDir()
	undone := false
	earlier, _ := raftstore.SetAsideCopies(dir) // a concurrent crash can make it fail, which is handled below
	var damaged bool
	h.withLock(func() { damaged, h.damaged = h.damaged, true }) // a power failure in between finds no votes
	defer h.withLock(func() { h.damaged = damaged })
	inj.retryOffline(h, "mistaken repair", func() error { return raftstore.Repair(h.DataDir(), h.ID) })
	inj.whileQuiescent(func() {
		if dir != h.DataDir() { // unlike a real disk, the simulated one can lose both names of a file that is being moved
			return
		}
		copies, err := raftstore.SetAsideCopies(dir)
		if len(copies) != len(earlier)+1 {
			inj.Failf("the repair of %s has kept no copy: %v, %v", h, copies, err)
			return
		}
		inj.must(errors.Join(moveFiles(copies[len(earlier)], dir), h.Disk.Flush()))
		undone = true
	})
	if !undone {
		h.recordDataLoss()
	}
}

// moveFiles moves the contents of the directory from into the directory to, and removes from.
func moveFiles(from, to string) error {
	entries, err := os.ReadDir(from)
	for _, e := range entries {
		err = errors.Join(err, os.Rename(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())))
	}
	return errors.Join(err, os.RemoveAll(from)) // a rename leaves both names of a hard link, which a repair makes on a full disk
}
