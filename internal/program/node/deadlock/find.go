package deadlock

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
)

// Find returns the deadlocks among stalled applications, the certain ones first. If the agents are unknown, it
// finds only those under limits.
func Find(v *fsm.View, stalled []Stalled, idle *planner.IdleCluster) (found []api.Deadlock) {
	alone := idle.DeadlockModel(v)
	all := partiesOf(v, stalled)
	for _, p := range all {
		alone.AddWaiter(p.Waiter)
		_, fits := alone.NextNeed(p.Waiter)
		alone.RemoveWaiter(p.Waiter)
		p.unschedulable = !fits
	}
	all = slices.DeleteFunc(all, func(p *party) bool { return p.Partial && p.unschedulable }) // it works with all that it can get

	reported := make(map[*party]bool)
	certain := reduce(idle.DeadlockModel(v), slices.DeleteFunc(slices.Clone(all), isPartial))
	for _, group := range certain.groups() {
		found = append(found, certain.describe(group, false))
		for _, p := range group {
			reported[p] = true
		}
	}
	if !slices.ContainsFunc(all, isPartial) {
		return found
	}
	probable := reduce(idle.DeadlockModel(v), all)
	for _, group := range probable.groups() {
		group = slices.DeleteFunc(group, func(p *party) bool { return reported[p] })
		if len(slices.DeleteFunc(slices.Clone(group), isStarved)) > 1 { // one alone has nobody's executors to wait for
			found = append(found, probable.describe(group, true))
		}
	}
	return found
}

func isPartial(p *party) bool { return p.Partial }
func isStarved(p *party) bool { return !p.Partial }

// reducedState is the cluster after all work has ended that can end.
type reducedState struct {
	*planner.DeadlockModel
	parties []*party
}

// reduce lets each party finish that gets an executor once all other work has ended, until none is left that
// can.
func reduce(empty *planner.DeadlockModel, parties []*party) *reducedState {
	s := &reducedState{empty, slices.Clone(parties)}
	for _, p := range parties {
		s.AddWaiter(p.Waiter)
	}
	for {
		before := len(s.parties)
		s.parties = slices.DeleteFunc(s.parties, s.finish)
		if len(s.parties) == before {
			return s
		}
	}
}

// finish ends a party if it gets an executor, and otherwise notes why it waits.
func (s *reducedState) finish(p *party) bool {
	p.wait = s.WaitOf(p.Waiter)
	if p.wait.Cause != planner.NoWait {
		return false
	}
	s.RemoveWaiter(p.Waiter)
	return true
}

// groups returns the deadlocked parties by cause. It omits applications in client mode whose executors
// exceed a limit under which nothing is held.
func (s *reducedState) groups() (groups [][]*party) {
	index := make(map[cause]int)
	for _, p := range s.parties {
		c := p.cause()
		if p.unschedulable || (c != cause{} && p.wait.Used == fsm.Usage{}) {
			continue
		}
		if _, known := index[c]; !known {
			index[c], groups = len(groups), append(groups, nil)
		}
		groups[index[c]] = append(groups[index[c]], p)
	}
	return groups
}

// unblocks reports whether the end of one party makes the room that another one of a group waits for.
func (s *reducedState) unblocks(gone *party, group []*party) bool {
	s.RemoveWaiter(gone.Waiter)
	defer s.AddWaiter(gone.Waiter)
	return slices.ContainsFunc(group, func(p *party) bool {
		then := s.WaitOf(p.Waiter)
		return p != gone && (then.Cause != p.wait.Cause || then.Account != p.wait.Account)
	})
}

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
