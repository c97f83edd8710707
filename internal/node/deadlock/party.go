package deadlock

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
)

// party is a stalled application together with its driver.
type party struct {
	Stalled
	driver *fsm.Driver // nil in client mode

	// unschedulable means that the party's executor would fit on no agent even if the other parties were gone. Such a
	// party holds its room forever, but is not deadlocked itself.
	unschedulable bool
	wait          planner.Wait // set by tryFinish
}

// isPartial reports whether p has some of its executors.
func isPartial(p *party) bool { return p.Partial }

// isStarved reports whether p has no executors.

func isStarved(p *party) bool { return !p.Partial }

// cause identifies where room is missing: under a limit of an account, under the quota of a Mesos role or, if it is the
// zero value, on the agents.
type cause struct {
	account fsm.Account
	role    string
	limit   fsm.Limit
}

// cause returns where the room that p waits for is missing. tryFinish must have set p.wait.
func (p *party) cause() cause {
	return cause{p.wait.Account, p.wait.Role, p.wait.Used.Exceeds(p.wait.Quota, p.wait.Needs)}
}

// String names the party in messages.
func (p *party) String() string {
	if p.driver != nil {
		return p.driver.ID
	}
	return "application " + p.App.ID
}

// partiesOf pairs the stalled applications with their drivers. It leaves out an application whose driver is ending or
// has another application.
func partiesOf(v *fsm.View, stalled []Stalled) (parties []*party) {
	apps := make(map[string]int) // the number of running applications, by the task ID of their driver
	for a := range v.Apps {
		if !a.Stopped {
			apps[a.Owner.GetTaskId()]++
		}
	}
	for _, s := range stalled {
		d, attempt := v.DriverOfFramework(s.App.Framework.ID)
		if d == nil || (d.State == fsm.DriverRunning && attempt == d.Current() && apps[attempt.TaskID] <= 1) {
			parties = append(parties, &party{Stalled: s, driver: d})
		}
	}
	return parties
}
