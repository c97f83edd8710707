package deadlock

import (
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// party is a stalled application together with its driver.
type party struct {
	Stalled
	driver *fsm.Driver     // nil in client mode
	holds  map[string]Room // by agent
	usage  fsm.Usage
	shape  string // equal for parties whose next executors fit the same agents

	// unschedulable means that its executor would fit no agent even if the others were gone. It holds its room for
	// ever, but is not deadlocked itself.
	unschedulable bool
	cause         cause
	needs         fsm.Usage // the least that it needs under its limits
}

// cause is where the room is missing: under a limit of an account or, if zero, on the agents.
type cause struct {
	account fsm.Account
	limit   fsm.Limit
}

// partiesOf leaves out the applications whose drivers are ending, or have another application.
func partiesOf(v *fsm.View, stalled []Stalled) (parties []*party) {
	apps := make(map[string]int) // by the driver's task
	v.Apps(func(a *fsm.App) bool {
		if !a.Stopped {
			apps[a.Owner.GetTaskId()]++
		}
		return true
	})
	for _, s := range stalled {
		d, attempt := v.DriverOfFramework(s.App.Framework.ID)
		if d == nil || d.State == fsm.DriverRunning && attempt == d.Current() && apps[attempt.TaskID] <= 1 {
			parties = append(parties, newParty(v, s, d))
		}
	}
	return parties
}

func newParty(v *fsm.View, s Stalled, d *fsm.Driver) *party {
	p := &party{Stalled: s, driver: d, holds: make(map[string]Room), shape: s.shape()}
	hold := func(agent string, r Room) {
		p.holds[agent], p.usage = p.holds[agent].Plus(r), p.usage.Plus(r.usage())
	}
	if d != nil {
		hold(d.Current().AgentID, Room{Cores: d.Cores, MemMiB: float64(d.MemMiB)})
	}
	for _, x := range s.App.AgentExecutors {
		hold(x.AgentId, Room{Cores: x.Cpus, MemMiB: float64(x.MemMib)})
	}
	v.Live(s.App.ID, func(e *fsm.Executor) bool {
		hold(e.AgentID, Room{float64(e.Cores) + e.CPUs, float64(e.MemMiB), float64(e.GPUs)})
		return true
	})
	return p
}

// fresh returns a party that wants the same, but has nothing yet.
func (p *party) fresh() *party { return &party{Stalled: Stalled{App: &fsm.App{}, Want: p.Want}} }

func (p *party) String() string {
	if p.driver != nil {
		return p.driver.ID
	}
	return "application " + p.App.ID
}

// needsOn returns what the party needs on an agent to get going.
func (p *party) needsOn(agent string) Room {
	task := Room{Cores: p.TaskCPUs}
	if p.App.OnAgent(agent) != nil {
		return task
	}
	return task.Plus(p.Executor)
}

// fitsOn reports whether the party could use an agent on which this much stays taken.
func (p *party) fitsOn(a *Agent, taken Room) bool {
	return a != nil && a.openTo(p.Roles).minus(taken).holds(p.needsOn(a.ID)) && p.Constraints.Match(a.Attributes)
}

func (w Want) shape() string { return fmt.Sprint(w.Executor, w.TaskCPUs, w.Constraints, w.Roles) }

func (r Room) usage() fsm.Usage { return fsm.UsageOf(r.Cores, int64(r.MemMiB)) }
