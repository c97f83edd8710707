package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// This file has the procedures in which a node loses its data or finds it damaged, and the repairs, recoveries and
// restores with which an operator responds.

// recordDataLoss tells the checks that the host is about to lose its data, so that they no longer hold it to its
// earlier votes.
func (h *Host) recordDataLoss() {
	w := h.world
	h.withLock(func() {
		h.intact, h.dataLostAt = false, time.Now()
		delete(w.elections.voted, h)
		w.elections.lostTerm[h] = w.lastHealthy.Term
	})
}

// replaceDisk gives a stopped host an empty disk.
func (h *Host) replaceDisk() {
	h.recordDataLoss()
	h.world.whileQuiescent(func() { h.world.must(h.Disk.Replace()) })
}

// SaveLogCopy copies a file of the node's log. rollBack overwrites the file with that copy, as an operator might by
// mistake. Call it only while the node is stopped.
func (h *Host) SaveLogCopy(file string) (rollBack func()) {
	data, err := os.ReadFile(filepath.Join(h.DataDir(), file))
	h.world.must(err)
	return func() {
		h.recordDataLoss()
		h.withLock(func() { h.damaged = true })
		h.world.must(os.WriteFile(filepath.Join(h.DataDir(), file), data, 0o600))
	}
}

// replaceVictimDisk powers the victim off, and restarts it with an empty disk.
func replaceVictimDisk(inj Injection) {
	restart := inj.Stop(PowerLoss, inj.Victim)
	inj.Victim.replaceDisk()
	inj.SleepThenHeal(restart)
}

// interruptFirstStart gives the victim an empty disk, and cuts its power again and again while it creates its files.
func interruptFirstStart(inj Injection) {
	replaceVictimDisk(inj)
	for _, file := range []string{`node\.json`, `votes\.db`, `wal|log\.db`} {
		for range 4 {
			for range Pick(inj.RNG, 1, 2, 2, 2) { // bbolt writes between two syncs
				inj.AwaitEventOn(inj.Victim, "^sync .*("+file+")", 3*restartDelay)
			}
			restart := inj.Stop(PowerLoss, inj.Victim)
			restart()
		}
	}
	crashLoop(inj)
}

// strandNode gives the victim an empty disk, and isolates it while it catches up, so that it knows an outdated
// membership. With five voters, it is isolated together with a node that has missed all of this, and that asks for its
// vote.
func strandNode(inj Injection) {
	group := []*Host{inj.Victim}
	heal := func() {}
	if len(inj.Hosts())-len(inj.nonVoters()) == 5 {
		group = append(group, inj.pickOtherHost())
		heal = inj.Isolate(group[1])
	}
	inj.Duration += maxVoteAge // so that checkVoter does not excuse the victim's votes as old ones
	replaceVictimDisk(inj)
	inj.AwaitEventOn(inj.Victim, Pick(inj.RNG, "admitted to the cluster", "Installed remote snapshot"), 5*time.Second)
	inj.Logf("%v are cut off", group)
	heal()
	inj.SleepThenHeal(inj.Isolate(group...))
}

// corruptSector corrupts a sector of a stopped node's files. Unless the damage is harmless, the node must refuse to
// start; see repairIfDamaged.
func corruptSector(inj Injection) {
	h := inj.Victim
	defer inj.SleepThenHeal(inj.Stop(Pick(inj.RNG, Shutdown, Kill), h))
	suffix := Pick(inj.RNG, ".wal", ".wal", ".db", "")
	h.withLock(func() { h.damaged = true })
	description, err := h.Disk.CorruptSector(func(path string) bool { return strings.HasSuffix(path, suffix) })
	inj.must(err)
	inj.Logf("%s has %s", h, cmp.Or(description, "no sector to damage"))
}

// repairIfDamaged reports whether err is the DamagedError of a node whose files a fault has damaged. If so, it first
// repairs the node, as the error advises.
func (h *Host) repairIfDamaged(err error) (damaged bool) {
	h.withLock(func() { damaged = h.damaged })
	if !damaged || !errors.As(err, new(*raftstore.DamagedError)) {
		return false
	}
	h.recordDataLoss()
	h.world.retryOffline(h, "repair", func() error { return raftstore.Repair(h.DataDir(), h.ID) })
	return true
}

// retryOffline runs an operation on the files of a stopped node, and retries it for as long as concurrent faults make
// it fail. The data directory moves with a crash, so a changed path means that the result may not have survived.
func (w *World) retryOffline(h *Host, what string, operation func() error) {
	w.WaitFor(2*time.Minute, what+" of "+h.ID, func() error {
		dir := h.DataDir()
		err := operation()
		w.trace.add(h.ID, fmt.Sprintf("%s: %v", what, cmp.Or[any](err, "done")))
		if err == nil && dir != h.DataDir() {
			return errors.New("the power has failed meanwhile")
		}
		return err
	})
}

// recoverCluster loses all but one or two nodes for good, recovers the survivors, and joins the others again with empty
// disks.
func recoverCluster(inj Injection) {
	survivors := []*Host{inj.Victim}
	if inj.RNG.OneIn(3) {
		survivors = append(survivors, inj.pickOtherHost())
	}
	lost := inj.Others(survivors...)
	inj.SleepThenHeal(inj.Isolate(inj.Victim)) // so that the survivors differ
	restart := inj.Stop(Pick(inj.RNG, Kill, PowerLoss), inj.Hosts()...)
	inj.Logf("only %v survive", survivors)
	for _, h := range lost {
		h.replaceDisk()
	}
	for _, h := range inj.Hosts() {
		h.withLock(func() {
			h.initialVoters = nil
			inj.elections = newElections()
		})
	}
	var peers []raftstore.Peer
	for _, h := range survivors {
		peers = append(peers, h.Peer)
	}
	for _, h := range survivors {
		inj.retryOffline(h, "recovery", func() error { return inj.program.Recover(h, peers) })
	}
	restart()
	for _, h := range lost {
		inj.joinWithRetries(inj.Victim, h)
	}
	inj.allowMembers(allVoters(inj.Hosts()))
	if inj.RNG.OneIn(2) { // a node that catches up gets a snapshot in which only the survivors are members
		inj.AwaitHealthy()
		strandNode(inj)
	}
}

// Restore restores a backup through the victim. Half of the calls have a timeout so short that the operator is likely
// to give up halfway.
func (inj Injection) Restore(archive io.Reader) error {
	timeout := Pick(inj.RNG, 10*time.Second, inj.RNG.LogUniform(10*time.Microsecond, 100*time.Millisecond))
	return inj.OperatorCall(inj.Victim, "restore", timeout, func(ctx context.Context, p *Process) error {
		return p.Store.RestoreSnapshot(ctx, archive)
	})
}
