package node

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
)

// The search is a reduction, as in the classic algorithm for deadlock detection. It starts from a model of the cluster
// in which only the stalled applications hold room. An application that gets an executor in this model can finish, so
// it is removed and its room is freed. Those that remain when no more can be removed are deadlocked.

// findDeadlocks returns the deadlocks among stalled applications, the certain ones first. A deadlock is certain if it
// involves only applications without any executors, and probable if it depends on some that have executors and may
// still be working. If the agents are unknown, findDeadlocks reports only deadlocks under limits.
func findDeadlocks(v *fsm.View, stalled []*party, idle *planner.IdleCluster) (found []api.Deadlock) {
	// Find the parties whose executor would not fit even if they were alone in the cluster.
	alone := idle.DeadlockModel(v)
	all := withDrivers(v, stalled)
	for _, p := range all {
		alone.AddWaiter(p.Waiter)
		_, fits := alone.NextNeed(p.Waiter)
		alone.RemoveWaiter(p.Waiter)
		p.unschedulable = !fits
	}
	// An unschedulable party that has executors already has all that it can get, so it is working rather than waiting.
	all = slices.DeleteFunc(all, func(p *party) bool { return p.partial && p.unschedulable })

	reported := make(map[*party]bool)
	certain := reduce(idle.DeadlockModel(v), slices.DeleteFunc(slices.Clone(all), isPartial))
	for _, group := range certain.groups() {
		found = append(found, certain.describe(group, false /* probable */))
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
		// A probable deadlock needs at least two parties with executors, each of which may be waiting for the other's.
		if len(slices.DeleteFunc(slices.Clone(group), isStarved)) > 1 {
			found = append(found, probable.describe(group, true /* probable */))
		}
	}
	return found
}

// reducedState is the cluster after all work that can end has ended. Its parties are those that still wait.
type reducedState struct {
	*planner.DeadlockModel
	parties []*party
}

// reduce adds the parties to an empty model, and then repeatedly removes those that can get an executor, until none is
// left that can.
func reduce(empty *planner.DeadlockModel, parties []*party) *reducedState {
	s := &reducedState{empty, slices.Clone(parties)}
	for _, p := range parties {
		s.AddWaiter(p.Waiter)
	}
	for {
		before := len(s.parties)
		s.parties = slices.DeleteFunc(s.parties, s.tryFinish)
		if len(s.parties) == before {
			return s
		}
	}
}

// tryFinish removes p from the model and returns true if p can get an executor. Otherwise, it records in p.wait where
// the room is missing.
func (s *reducedState) tryFinish(p *party) bool {
	p.wait = s.WaitOf(p.Waiter)
	if p.wait.Cause != planner.NoWait {
		return false
	}
	s.RemoveWaiter(p.Waiter)
	return true
}

// groups returns the deadlocked parties, grouped by cause. It omits unschedulable parties, and client-mode applications
// whose executors exceed a limit under which nothing is held.
func (s *reducedState) groups() (groups [][]*party) {
	index := make(map[cause]int)
	for _, p := range s.parties {
		c := p.cause()
		underUnusedLimit := c != cause{} && p.wait.Used == fsm.Usage{}
		if p.unschedulable || underUnusedLimit {
			continue
		}
		if _, known := index[c]; !known {
			index[c] = len(groups)
			groups = append(groups, nil)
		}
		groups[index[c]] = append(groups[index[c]], p)
	}
	return groups
}

// unblocks reports whether ending victim would free the room that another party of the group waits for. It leaves the
// model unchanged.
func (s *reducedState) unblocks(victim *party, group []*party) bool {
	s.RemoveWaiter(victim.Waiter)
	defer s.AddWaiter(victim.Waiter)
	return slices.ContainsFunc(group, func(p *party) bool {
		after := s.WaitOf(p.Waiter)
		return p != victim && (after.Cause != p.wait.Cause || after.Account != p.wait.Account)
	})
}
