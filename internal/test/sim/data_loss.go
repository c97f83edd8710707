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

// loseData tells the checks that a stopped host is about to lose its data.
func (h *Host) loseData() {
	w := h.world
	h.locked(func() {
		h.intact, h.emptied = false, time.Now()
		delete(w.elections.voted, h)
		w.elections.forgotten[h] = w.sound.Term
	})
}

func (h *Host) replaceDisk() {
	h.loseData()
	h.world.atOnce(func() { h.world.must(h.Disk.Replace()) })
}

// CopyLog copies a file of a node's log. goBack puts the copy in its place, once the node has stopped.
func (h *Host) CopyLog(file string) (goBack func()) {
	data, err := os.ReadFile(filepath.Join(h.DataDir(), file))
	h.world.must(err)
	return func() {
		h.loseData()
		h.locked(func() { h.damaged = true })
		h.world.must(os.WriteFile(filepath.Join(h.DataDir(), file), data, 0o600))
	}
}

func newDisk(s Injection) {
	restart := s.Stop(PowerLoss, s.Victim)
	s.Victim.replaceDisk()
	s.SleepThenHeal(restart)
}

// firstStart interrupts a node while it creates its files.
func firstStart(s Injection) {
	newDisk(s)
	for _, file := range []string{`node\.json`, `votes\.db`, `wal|log\.db`} {
		for range 4 {
			for range Pick(s.RNG, 1, 2, 2, 2) { // bbolt writes between two syncs
				s.AwaitEventOn(s.Victim, "^sync .*("+file+")", 3*restartDelay)
			}
			restart := s.Stop(PowerLoss, s.Victim)
			restart()
		}
	}
	crashLoop(s)
}

// stranded gives a node a new disk, and cuts it off while it catches up. Its members are then those of the past. If the
// cluster can spare one, it is left with a node that has missed all of this, and asks for its vote.
func stranded(s Injection) {
	group := []*Host{s.Victim}
	heal := func() {}
	if len(s.Hosts())-len(s.nonVoters()) == 5 {
		group = append(group, s.another())
		heal = s.Isolate(group[1])
	}
	s.Duration += maxVoteAge
	newDisk(s)
	s.AwaitEventOn(s.Victim, Pick(s.RNG, "admitted to the cluster", "Installed remote snapshot"), 5*time.Second)
	s.Logf("%v are cut off", group)
	heal()
	s.SleepThenHeal(s.Isolate(group...))
}

// badSector damages a stopped node's files. Unless that is harmless, the node must refuse to start; see repairIfDamaged.
func badSector(s Injection) {
	h := s.Victim
	defer s.SleepThenHeal(s.Stop(Pick(s.RNG, Shutdown, Kill), h))
	only := Pick(s.RNG, ".wal", ".wal", ".db", "")
	h.locked(func() { h.damaged = true })
	done, err := h.Disk.CorruptSector(func(path string) bool { return strings.HasSuffix(path, only) })
	s.must(err)
	s.Logf("%s has %s", h, cmp.Or(done, "no sector to damage"))
}

// repairIfDamaged does what the error of a node with a bad sector advises, and reports whether err is such an error.
func (h *Host) repairIfDamaged(err error) (damaged bool) {
	h.locked(func() { damaged = h.damaged })
	if !damaged || !errors.As(err, new(*raftstore.DamagedError)) {
		return false
	}
	h.loseData()
	h.world.offline(h, "repair", func() error { return raftstore.Repair(h.DataDir(), h.ID) })
	return true
}

// offline repeats an operation on a stopped node for as long as accidents make it fail.
func (w *World) offline(h *Host, what string, operation func() error) {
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

// recovery loses all but one or two nodes for good, recovers those, and joins the others again with new disks.
func recovery(s Injection) {
	survivors := []*Host{s.Victim}
	if s.RNG.OneIn(3) {
		survivors = append(survivors, s.another())
	}
	lost := s.Others(survivors...)
	s.SleepThenHeal(s.Isolate(s.Victim)) // so that the survivors differ
	restart := s.Stop(Pick(s.RNG, Kill, PowerLoss), s.Hosts()...)
	s.Logf("only %v survive", survivors)
	for _, h := range lost {
		h.replaceDisk()
	}
	for _, h := range s.Hosts() {
		h.locked(func() { h.founders, s.elections = nil, newElections() })
	}
	var peers []raftstore.Peer
	for _, h := range survivors {
		peers = append(peers, h.Peer)
	}
	for _, h := range survivors {
		s.offline(h, "recovery", func() error { return s.program.Recover(h, peers) })
	}
	restart()
	for _, h := range lost {
		s.joinInTheEnd(s.Victim, h)
	}
	s.allow(voters(s.Hosts()))
	if s.RNG.OneIn(2) { // its snapshot has only the survivors as members
		s.AwaitHealthy()
		stranded(s)
	}
}

// Restore restores a backup through the victim. The operator often gives up halfway.
func (s Injection) Restore(archive io.Reader) error {
	limit := Pick(s.RNG, 10*time.Second, s.RNG.LogUniform(10*time.Microsecond, 100*time.Millisecond))
	return s.OperatorCall(s.Victim, "restore", limit, func(ctx context.Context, p *Process) error {
		return p.Store.RestoreSnapshot(ctx, archive)
	})
}
