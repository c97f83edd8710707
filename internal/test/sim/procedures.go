package sim

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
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
