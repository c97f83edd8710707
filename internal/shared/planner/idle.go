package planner

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

// IdleCluster is the cluster as it would be once all work has ended, ours and that of other frameworks. It is immutable.
type IdleCluster struct{ snapshot Snapshot }

// NewIdleCluster completes the agents of a snapshot with the master's answer, and empties them. It has no agents unless the
// answer lists them all: offers don't show the full ones, and a new master may still be waiting for some.
func NewIdleCluster(s Snapshot, answer MasterResponse) *IdleCluster {
	answer.Before, answer.After = &s, &s
	master, known := NewMasterState(s.Role, answer), s.Agents.Tracker()
	idle := &AgentTracker{drivers: s.Agents.DriverScope}
	recovering := slices.ContainsFunc(answer.Agents, func(a operator.Agent) bool { return a.State == operator.Recovering })
	if !recovering && known.ObserveMaster(master, &s, s.Now) {
		for _, listed := range known.agents {
			a := listed.withOnly(nil)
			// An agent is not known to be kept for GPUs if something else explains the lack of offers.
			a.offeredToAll = a.offeredToAll || listed.open.free.MilliCores == 0 || master.HasQuotas()
			a.inactive = a.inactive || (listed.isWithheld() && listed.Resources == nil)
			idle.put(a)
		}
	}
	limits := &MasterState{quotas: slices.DeleteFunc(master.quotas, func(q quota) bool { return q.leftover })}
	return &IdleCluster{Snapshot{
		Rules: s.Rules, Now: s.Now, WallTime: s.WallTime, Driver: s.Driver, Agents: idle.Snapshot(), Master: limits, IgnoreOfferTTL: true,
	}}
}

// withOnly returns the agent as it would be if roles held only this much. The state does not say which work holds a
// reservation, so each role is assumed to leave as much as it can to the others.
func (a *Agent) withOnly(byRole map[string]room.Size) *Agent {
	left := func(s share) share {
		s.free = s.size
		for role, held := range byRole {
			theirs, common := a.shareOf(OfferScope{role, true}), a.open.size
			if covers(s.role, theirs.role) || covers(theirs.role, s.role) {
				common = s.size
			}
			s.free = s.free.Excess(held.Excess(theirs.size.Excess(common)))
		}
		return s
	}
	next := *a
	next.open, next.reserved = left(a.open), nil
	for _, s := range a.reserved {
		next.reserved = append(next.reserved, left(s))
	}
	return &next
}
