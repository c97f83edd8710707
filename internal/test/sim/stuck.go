package sim

import "github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simdisk"

// This file has the faults that leave a node running and connected, but keep some of its calls from returning.

// The places in which a Program must call Process.WaitIfBlocked, if it has StuckFaults or persistent rounds.
const (
	InApply  = "apply"
	InLogger = "the logger"
)

// StuckFaults are basic faults for Program.Faults. They are not among basicFaults, because the seeds of storetest.Simulate
// must keep their faults.
var StuckFaults = []Fault{
	{Name: "frozen-files", Inject: func(inj Injection) { inj.SleepThenHeal(freezeFiles(inj)) }},
	{Name: "blocked-apply", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Victim.Block(InApply)) }},
	{Name: "blocked-logger", Inject: func(inj Injection) { inj.SleepThenHeal(inj.Victim.Block(InLogger)) }},
}

// MaxGrace is enough calls to files for a node to store and apply a command.
const MaxGrace = 12

// FreezeFiles lets grace more calls to the host's files return, and makes all later ones wait until heal is called. Only syncs
// take time, so without a grace, the first call to hang would almost always be a write to the log.
func (h *Host) FreezeFiles(grace int) (heal func()) {
	return h.breakDisk(func(c *simdisk.Condition, on bool) { c.Frozen, c.Grace = on, grace })
}

func freezeFiles(inj Injection) (heal func()) { return inj.Victim.FreezeFiles(inj.RNG.IntN(MaxGrace)) }

// Block makes the host's processes wait in a place until heal is called; see Process.WaitIfBlocked.
func (h *Host) Block(place string) (heal func()) {
	healed := make(chan struct{})
	h.blocks.Store(healed, place)
	return func() {
		h.blocks.Delete(healed)
		close(healed)
	}
}

// WaitIfBlocked waits while a place is blocked on the process's host. Only a kill ends the wait early; a shutdown does not.
func (p *Process) WaitIfBlocked(place string) {
	for healed, blocked := range p.Host.blocks.Range {
		if blocked == place {
			select {
			case <-healed.(chan struct{}):
			case <-p.killed:
			}
		}
	}
}
