package planner

import (
	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// MinNeed is a lower bound for what any waiting driver needs. With it, a full cluster doesn't have to search its whole
// queue for each offer. The zero value is always valid.
type MinNeed struct{ size room.Size }

// noDriver is the bound while no driver is waiting.
var noDriver = MinNeed{room.Size{MilliCores: room.Unlimited, MemMiB: room.Unlimited}}

// With returns the bound after adding a waiting driver.
func (m MinNeed) With(d *fsm.Driver) MinNeed { return MinNeed{m.size.Min(SizeOfDriver(d))} }

// FitsNowhere reports whether the offers are certainly too small for every waiting driver. It compares the bound with
// the largest amount of each resource that any agent offers.
func (m MinNeed) FitsNowhere(offers []mesos.Offer) bool {
	var largest room.Size
	byAgent := make(map[string]room.Size)
	for i := 0; i < len(offers) && !largest.Contains(m.size); i++ {
		id := offers[i].AgentID.Value
		byAgent[id] = byAgent[id].Plus(room.OfResources(offers[i].Resources))
		largest = largest.Max(byAgent[id])
	}
	return !largest.Contains(m.size)
}
