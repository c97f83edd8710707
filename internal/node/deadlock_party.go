package node

import (
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
)

// party is a stalled application together with its driver. An application is stalled if it has waited for a while, during
// which none of its executors or tasks was launched or ended.
type party struct {
	*planner.Waiter
	partial bool        // the application has some executors, and so may be working
	driver  *fsm.Driver // set by withDrivers; nil in client mode

	// unschedulable means that the party's executor would fit on no agent even if the other parties were gone. Such a
	// party holds its room forever, but is not deadlocked itself.
	unschedulable bool
	wait          planner.Wait // set by tryFinish
}

// isPartial reports whether p has some of its executors.
func isPartial(p *party) bool { return p.partial }

// isStarved reports whether p has no executors.
func isStarved(p *party) bool { return !p.partial }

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

// withDrivers pairs the stalled applications with their drivers. It leaves out an application whose driver is ending or
// has another application.
func withDrivers(v *fsm.View, stalled []*party) (parties []*party) {
	apps := make(map[string]int) // the number of running applications, by the task ID of their driver
	for a := range v.Apps {
		if !a.Stopped {
			apps[a.Owner.GetTaskId()]++
		}
	}
	for _, p := range stalled {
		d, attempt := v.DriverOfFramework(p.App.Framework.ID)
		if d == nil || (d.State == fsm.DriverRunning && attempt == d.Current() && apps[attempt.TaskID] <= 1) {
			p.driver = d
			parties = append(parties, p)
		}
	}
	return parties
}
