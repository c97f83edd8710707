package sim

import (
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
)

// procedures are the faults that take several steps. Basic faults can hit any of these steps. Those that change the
// members are in members.go, and those that lose or damage data in data_loss.go and operator_mistakes.go.
var procedures = []Fault{
	{Name: "members", Procedure: true, Inject: changeMembers},
	{Name: "failed-change", Procedure: true, Inject: failDiskDuringChange},
	{Name: "missed-change", Procedure: true, Inject: changeWhileDown},
	{Name: "new-disk", Procedure: true, Inject: replaceVictimDisk},
	{Name: "first-start", Procedure: true, Inject: interruptFirstStart},
	{Name: "stranded", Procedure: true, Inject: strandNode},
	{Name: "bad-sector", Procedure: true, Inject: corruptSector},
	{Name: "undone-repair", Procedure: true, Inject: undoRepair},
	{Name: "recovery", Procedure: true, LosesData: true, Inject: recoverCluster},
	{Name: "overwritten", Procedure: true, Inject: overwriteLog},
	{Name: "unwritten", Procedure: true, Inject: failUnwrittenLeaders},
	{Name: "deposed", Procedure: true, Inject: deposeLeaders},
	{Name: "lagging", Procedure: true, Inject: interruptSnapshot},
}

// overwriteLog leaves the leader with uncommitted entries that the next leader replaces. It injects another fault while
// the old leader truncates its log.
func overwriteLog(inj Injection) {
	inj.Victim = inj.LeadingHost()
	heal := inj.Isolate(inj.Victim)
	_ = inj.Call(inj.Victim, "a request", time.Second, inj.program.Probe) // it cannot be committed
	inj.Sleep(time.Second)
	healRest := inj.partition([]*Host{inj.Victim}, []*Host{inj.LeadingHost()})
	heal()
	inj.Sleep(2 * time.Second) // the followers see how far its log has got
	healRest()
	if !inj.AwaitEventOn(inj.Victim, "clearing log suffix", 5*time.Second) {
		return
	}
	if inj.RNG.OneIn(2) {
		inj.AwaitEventOn(inj.Victim, "write append", time.Second)
	} else {
		inj.Sleep(time.Duration(inj.RNG.IntN(15)) * inj.hardware.SyncTime)
	}
	inj.run(Pick(inj.RNG, "kill", "power", "power", "full-disk", "failed-syncs"))
}

// deposeLeaders replaces one leader after another. Each is isolated just as its successor campaigns, while delayed
// responses that confirm its leadership are still in flight.
func deposeLeaders(inj Injection) {
	for range 4 {
		inj.Victim = inj.LeadingHost()
		successor := inj.pickOtherHost()
		inj.Logf("%s is deposed by %s", inj.Victim, successor)
		heal := inj.impair(inj.Others(successor), []*Host{inj.Victim}, simnet.Link{Jitter: 300 * time.Millisecond})
		inj.Sleep(50 * time.Millisecond)
		var handover sync.WaitGroup
		handover.Go(func() { inj.transfer(inj.Victim, successor.ID, time.Second) })
		inj.AwaitEventOn(successor, "entering candidate state", time.Second)
		reconnect := inj.Isolate(inj.Victim)
		heal()
		inj.Sleep(time.Second / 2)
		reconnect()
		handover.Wait()
		inj.Sleep(time.Second)
	}
}

// FallBehind keeps the node on h down for d, and restarts it once the others have taken snapshots to compact their
// logs.
func (w *World) FallBehind(h *Host, d time.Duration) {
	defer w.Stop(Kill, h)()
	w.Sleep(d)
	for _, other := range w.Others(h) {
		w.snapshot(other)
	}
}

// interruptSnapshot makes the victim fall behind, and injects another fault while it installs the leader's snapshot.
func interruptSnapshot(inj Injection) {
	inj.FallBehind(inj.Victim, time.Second+inj.Duration)
	if !inj.AwaitEventOn(inj.Victim, Pick(inj.RNG, "write snapshot", "copied to local snapshot", "Installed remote snapshot"), 3*time.Second) {
		return
	}
	inj.Sleep(time.Duration(inj.RNG.IntN(4)) * inj.hardware.SyncTime)
	if inj.RNG.OneIn(3) {
		inj.Victim = inj.LeadingHost()
	}
	inj.run(Pick(inj.RNG, "reset", "mute", "power", "full-disk"))
}

// failUnwrittenLeaders repeats failUnwrittenLeader on whichever node leads.
func failUnwrittenLeaders(inj Injection) {
	for range 6 {
		inj.Victim = inj.LeadingHost()
		failUnwrittenLeader(inj)
		inj.Sleep(2 * time.Second)
	}
}

// failUnwrittenLeader tests pending writes, with which a leader sends entries before its own disk has them. It holds up
// the leader's log, and lets the entries reach only as many followers as make a bare majority with the leader. In half
// of the cases, all these nodes then lose power, and the leader restarts among the followers that have missed the
// entries. Any entry that was committed without being on the leader's disk is then lost, which the program's checks
// detect.
func failUnwrittenLeader(inj Injection) {
	others := inj.Others(inj.Victim)
	reached, unreached := others[:(len(others)+1)/2], others[(len(others)+1)/2:]
	healNetwork := inj.Isolate(unreached...)
	healDisk := inj.impairLog()
	if inj.RNG.OneIn(2) { // raft then sends without its pipeline
		inj.Net.Reset(inj.Victim.ID)
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	if inj.RNG.OneIn(3) && slices.ContainsFunc(inj.catalog, func(f Fault) bool { return f.Name == "flood" }) {
		requests.Go(func() { inj.Inject("flood", inj.Victim, time.Second) }) // a full entry does not wait for the previous one
	}
	for range 3 {
		requests.Go(func() { _ = inj.Call(inj.Victim, "a request", time.Second, inj.program.Probe) }) // it may fail
	}
	inj.Sleep(Pick(inj.RNG, 100*time.Millisecond, 1200*time.Millisecond, 3*time.Second)) // for a commit, a poll or an election
	switch inj.RNG.IntN(4) {
	case 0: // the write ends after all
	case 1: // the others remember what the leader has reported
		defer inj.Stop(PowerLoss, inj.Victim)()
	default: // deferred calls run in reverse: the leader restarts 3 s before the followers that have the entries
		restart := inj.Stop(PowerLoss, inj.Victim)
		defer inj.Stop(PowerLoss, reached...)()
		defer inj.Sleep(3 * time.Second)
		defer restart()
	}
	healDisk()
	healNetwork()
}

// impairLog makes the victim's appends slow, hang or fail.
func (inj Injection) impairLog() (heal func()) {
	h := inj.Victim
	how := Pick(inj.RNG, "slow", "hung", "full", "full, except for votes", "full, except for votes")
	inj.Logf("the disk of %s is %s", h, how)
	switch how {
	case "slow":
		return h.slowDown(time.Second / 4)
	case "hung":
		return h.breakDisk(setHung)
	case "full":
		return h.breakDisk(setFull)
	}
	return h.fillLog()
}
