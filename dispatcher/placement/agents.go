package placement

import (
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/operator"
)

// Agents remembers what each agent last offered. A leader declines unused offers at once, but needs them later to
// explain why a driver waits. Agents is not safe for concurrent use; share the snapshot from Known instead. The zero
// value knows no agents.
type Agents struct {
	tracker planner.AgentTracker
	cache   *driverplan.AgentCache // created by the first call of Known
	known   *Known                 // the latest snapshot
}

// NewAgents returns an Agents that initially knows only the agents that run the view's drivers. It starts with those
// because a full agent sends no offers to a new leader.
func NewAgents(v *fsm.View) *Agents {
	return &Agents{tracker: *planner.NewAgentTracker(v, planner.OfferScope{})}
}

// Offered records all offers that the leader holds.
func (m *Agents) Offered(offers []mesos.Offer) { m.OfferedAt(offers, time.UnixMilli(0)) }

// OfferedAt is like Offered, but also records the log time, so that explanations can say how old the offers are.
func (m *Agents) OfferedAt(offers []mesos.Offer, now time.Time) {
	m.tracker.ObserveOffers(planner.OfferScope{}, offers, now)
}

// EndMaintenance forgets the maintenance windows that are over. now is the time of day, not the log time.
func (m *Agents) EndMaintenance(now time.Time) { m.tracker.EndMaintenance(now) }

// Used records what remains of the offers after a plan.
func (m *Agents) Used(accepts []Accept) {
	for i := range accepts {
		m.tracker.ObserveRemainder(accepts[i].AgentID, accepts[i].remaining)
	}
}

// Lost forgets an agent, and returns its host if that was known.
func (m *Agents) Lost(id string) (host string) { return m.tracker.Forget(id) }

// Changed applies a change of the replicated state, such as a launch or the end of a task, so that the agents stay up
// to date between their offers.
func (m *Agents) Changed(c *fsm.Change) { m.tracker.ObserveChange(c, time.Time{}) }

// Explain says how many agents could run a driver now, and for each of the others the first
// requirement that it does not meet. hold is the current hold, if it is for another driver.
func (m *Agents) Explain(n *Need, hold Hold) api.Placement {
	return m.ExplainAt(n, hold, time.UnixMilli(0))
}

// ExplainAt is like Explain, but takes the log time. It also says if the room that it found is known only from old
// offers.
func (m *Agents) ExplainAt(n *Need, hold Hold, now time.Time) api.Placement {
	return m.Known().Explain(NewNeed(n.Requirements), hold, now) // the caller need not have set Shape
}

// Known is a snapshot of what a leader knows of the agents. It is safe for concurrent use.
//
// Its indexes and explanations are computed when they are first needed, and are shared with later snapshots for as long
// as they are true.
type Known struct{ agents *driverplan.Agents }

// Known returns a snapshot of the agents. It copies a pointer for each agent at most.
func (m *Agents) Known() *Known {
	if m.cache == nil {
		m.cache = new(driverplan.AgentCache)
	}
	if agents := m.cache.ForSnapshot(m.tracker.Snapshot()); m.known == nil || m.known.agents != agents {
		m.known = &Known{agents}
	}
	return m.known
}

// Explain is Agents.ExplainAt for a snapshot. The results are cached by Need.Shape, which must be set.
func (k *Known) Explain(n *Need, hold Hold, now time.Time) api.Placement {
	return k.agents.Explain(n.agentNeed(), planner.Hold(hold), now)
}

// Len returns the number of agents, except those that go down for maintenance.
func (k *Known) Len() int { return k.agents.Inventory().Schedulable.Len() }

// Never reports whether no agent could ever run a driver. It equals the Never field of Explain's result, at a fraction
// of the cost.
func (k *Known) Never(n *Need) bool { return k.agents.Never(n.agentNeed()) }

// Roles is what Mesos has said about its roles. It is immutable. nil means that nothing is known.
//
// Mesos cuts every offer down to what is left of a role's quota, and offers that remainder on one agent after another.
// So a quota is counted like any other limit, and the room on the agents is then taken from the master's list.
type Roles struct {
	driverRole string
	master     *planner.MasterState
}

// NewRoles returns the roles of a master that has just listed them. own is the role of the drivers, and need is as in
// Situation. agents are only needed if that role has a quota, or if another role has a guarantee.
func NewRoles(own string, list []operator.Role, agents []operator.Agent, v *fsm.View, need func(*fsm.Driver) (*Need, error)) *Roles {
	if v == nil {
		v = fsm.New().View()
	}
	s := &planner.Snapshot{View: v, WallTime: time.UnixMilli(v.TimeMs()), Driver: plannerNeeds(need)}
	return &Roles{own, planner.NewMasterState(own, planner.MasterResponse{Roles: list, Agents: agents, Before: s, After: s})}
}

// HasQuotas reports whether the cores or the memory of any role are limited.
func (r *Roles) HasQuotas() bool { return r != nil && r.master.HasQuotas() }
