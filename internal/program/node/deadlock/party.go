package deadlock

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
)

// party is a stalled application together with its driver.
type party struct {
	Stalled
	driver *fsm.Driver // nil in client mode

	// unschedulable means that its executor would fit no agent even if the others were gone. It holds its room for
	// ever, but is not deadlocked itself.
	unschedulable bool
	wait          planner.Wait
}

// cause is where the room is missing: under a limit of an account or a Mesos role or, if zero, on the agents.
type cause struct {
	account fsm.Account
	role    string
	limit   fsm.Limit
}

func (p *party) cause() cause {
	return cause{p.wait.Account, p.wait.Role, p.wait.Used.Exceeds(p.wait.Quota, p.wait.Needs)}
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
			parties = append(parties, &party{Stalled: s, driver: d})
		}
	}
	return parties
}

func (p *party) String() string {
	if p.driver != nil {
		return p.driver.ID
	}
	return "application " + p.App.ID
}
