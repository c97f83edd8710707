package planner

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file tells whether waiting jobs could ever have room, for the deadlock report. An IdleCluster is the cluster
// without any work. A DeadlockModel puts the holdings of some waiting applications back into it, and checks whether a
// waiter would have room beside them. It uses the same agents, holdings, quotas and test of an agent as a plan.

// IdleCluster is the cluster as it would be once all work has ended, ours and that of other frameworks. It is immutable.
type IdleCluster struct{ snapshot Snapshot }

// NewIdleCluster completes the agents of a snapshot with the master's response, and empties them. The result has no
// agents unless the response lists them all: offers don't show the full ones, and a new master may still be waiting for
// some.
func NewIdleCluster(s Snapshot, resp MasterResponse) *IdleCluster {
	resp.Before, resp.After = &s, &s
	master, tracker := NewMasterState(s.Role, resp), s.Agents.Tracker()
	idle := &AgentTracker{driverScope: s.Agents.DriverScope}
	recovering := slices.ContainsFunc(resp.Agents, func(a mesosapi.Agent) bool { return a.State == mesosapi.Recovering })
	if !recovering && tracker.ObserveMaster(master, &s, s.Now) {
		for _, listed := range tracker.agents {
			a := listed.withOnlyHeld(nil)
			// An agent is not known to be kept for GPUs if something else explains the lack of offers.
			a.offeredToAll = a.offeredToAll || listed.unreserved.free.MilliCores == 0 || master.HasQuotas()
			a.inactive = a.inactive || (listed.isWithheld() && listed.Resources == nil)
			idle.put(a)
		}
	}
	// Only configured quotas remain. Leftover quotas depend on what is running now.
	limits := &MasterState{quotas: slices.DeleteFunc(master.quotas, func(q quota) bool { return q.leftover })}
	return &IdleCluster{Snapshot{
		Rules: s.Rules, Now: s.Now, WallTime: s.WallTime, Driver: s.Driver, Agents: idle.Snapshot(), Master: limits, IgnoreOfferTTL: true,
	}}
}

// Waiter is an application that waits for room, together with its driver.
type Waiter struct {
	App      *fsm.App
	Executor Need      // the minimum that its next executor needs; the role is its name in Mesos
	Task     room.Size // in fine-grained mode, what a task needs in addition
}

// DeadlockModel tells whether a job could ever have room. It is a cluster in which all work has ended, except that of
// the waiters that have been added. It is not safe for concurrent use.
type DeadlockModel struct {
	search  search
	byJob   map[string][]*holding            // the holdings of all jobs, added or not, by holding.job
	onAgent map[*ledger]map[string]room.Size // what the added waiters hold on each agent, by role
	used    map[fsm.Account]room.Size        // what they hold in each account
	// candidates has the agents that may have room for each shape. The others have none until a waiter is removed there.
	candidates map[waiterShape]AgentSet
}

// waiterShape is equal for waiters that fit the same agents.
type waiterShape struct {
	room.Size
	OfferScope
	constraints string
}

// DeadlockModel returns a model of the cluster without any waiters. v tells what a waiter holds once it is added.
func (c *IdleCluster) DeadlockModel(v *fsm.View) *DeadlockModel {
	snapshot := c.snapshot
	snapshot.View = v
	p := &planning{Snapshot: &snapshot, ledgers: make([]*ledger, len(snapshot.Agents.All))}
	for _, q := range p.Master.quotas {
		p.quotas = append(p.quotas, &ledger{quota: &q})
	}
	m := &DeadlockModel{
		search:     search{planning: p, job: new(job)}, // a job without exclusions, because those expire
		candidates: make(map[waiterShape]AgentSet),
		byJob:      make(map[string][]*holding), onAgent: make(map[*ledger]map[string]room.Size), used: make(map[fsm.Account]room.Size),
	}
	for h := range holdingsIn(&snapshot) {
		if !h.terminating {
			m.byJob[h.job] = append(m.byJob[h.job], h)
		}
	}
	return m
}

// holdingsOf returns the holdings of a waiter's application and of its driver.
func (m *DeadlockModel) holdingsOf(w *Waiter) []*holding {
	return m.byJob[cmp.Or(driverOf(m.search.View, w.App), w.App.ID)]
}

// roleOf returns the name of the Mesos role in which a waiter has one of its holdings.
func (m *DeadlockModel) roleOf(w *Waiter, h *holding) string {
	if h.kind == kindDriver {
		return m.search.Role
	}
	return w.Executor.Role
}

// AddWaiter puts the holdings of a waiter into the model, on the assumption that it keeps them.
func (m *DeadlockModel) AddWaiter(w *Waiter) { m.applyWaiter(w, 1) }

// RemoveWaiter undoes AddWaiter.
func (m *DeadlockModel) RemoveWaiter(w *Waiter) { m.applyWaiter(w, -1) }

// applyWaiter adds the holdings of a waiter to its accounts, quotas and agents if sign is 1, and removes them if sign
// is -1.
func (m *DeadlockModel) applyWaiter(w *Waiter, sign int64) {
	for _, h := range m.holdingsOf(w) {
		size, role := h.Times(sign), m.roleOf(w, h)
		for _, a := range w.App.Accounts() {
			m.used[a] = m.used[a].Plus(size)
		}
		for _, led := range m.search.quotas {
			if roleCovers(led.quota.role, role) {
				led.ours = led.ours.Plus(size)
			}
		}
		if led := m.search.ledgerOf(h.agent); led != nil {
			if m.onAgent[led] == nil {
				m.onAgent[led] = make(map[string]room.Size)
			}
			m.onAgent[led][role] = m.onAgent[led][role].Plus(size)
			led.agent = led.agent.withOnlyHeld(m.onAgent[led])
			m.search.reindex(led)
			for _, agents := range m.candidates {
				agents.Add(led.pos)
			}
		}
	}
}

// Occupies reports whether a waiter holds any room in the place where a wait lacks it: in that account, under that
// quota, or on the agents.
func (m *DeadlockModel) Occupies(w *Waiter, wait Wait) bool {
	if wait.Cause == AccountLimit && !slices.Contains(w.App.Accounts(), wait.Account) {
		return false
	}
	return slices.ContainsFunc(m.holdingsOf(w), func(h *holding) bool {
		return wait.Cause != MesosQuota || roleCovers(wait.Role, m.roleOf(w, h))
	})
}

// NextNeed returns the minimum that a waiter needs to go on, and whether an agent has room for that. If the model has
// no agents, they are unknown, and are assumed to have room.
func (m *DeadlockModel) NextNeed(w *Waiter) (size room.Size, fits bool) {
	unknown := m.search.Agents.Inventory().Schedulable.Len() == 0
	l := launch{Need: w.Executor}
	l.Size = w.Task
	for _, x := range w.App.AgentExecutors { // a task needs no new executor there
		if led := m.search.ledgerOf(x.AgentId); unknown || (led != nil && m.search.evaluate(led, &l, true /* relaxed */).agent != nil) {
			return l.Size, true
		}
	}
	l.Size = w.Task.Plus(w.Executor.Size)
	return l.Size, unknown || m.fits(&l)
}

// fits reports whether any agent has room for a launch. Ports don't count, because they are freed too.
func (m *DeadlockModel) fits(l *launch) bool {
	shape := waiterShape{l.Size, l.OfferScope, l.Constraints.String()}
	if m.candidates[shape] == nil {
		m.candidates[shape] = m.search.maxRoom().AtLeast(FirstAgents(len(m.search.ledgers)), l.Size)
	}
	agents := m.candidates[shape]
	for i := range agents.All() {
		led := m.search.ledgerAt(i)
		matches := led.agent.Free(l.OfferScope).Contains(l.Size) && l.Constraints.Match(led.agent.Attributes)
		if matches && m.search.evaluate(led, l, true /* relaxed */).agent != nil {
			return true
		}
		agents.Remove(i)
	}
	return false
}

// WaitOf returns where a waiter has no room. The cause is FirstExecutor for the agents, and NoWait if it has room.
func (m *DeadlockModel) WaitOf(w *Waiter) Wait {
	var limits []Wait
	for _, a := range w.App.Accounts() {
		limits = append(limits, Wait{
			Cause: AccountLimit, Account: a, Quota: m.search.View.QuotaOf(a), Used: m.used[a].Usage(),
		})
	}
	for _, led := range m.search.quotasOf(w.Executor.Role) {
		limits = append(limits, led.quota.toWait(led.ours))
	}
	size, fits := m.NextNeed(w)
	for _, l := range limits {
		l.Needs = size.Usage()
		if l.Used.Exceeds(l.Quota, l.Needs) != "" {
			return l
		}
	}
	if !fits {
		return Wait{Cause: FirstExecutor}
	}
	return Wait{}
}

// withOnlyHeld returns a copy of the agent as it would be if each role held only this much. The state does not say
// which work holds a reservation, so each role is assumed to fill its own reservation first, and to leave as much as it
// can to the others.
func (a *Agent) withOnlyHeld(byRole map[string]room.Size) *Agent {
	remaining := func(s roleShare) roleShare {
		s.free = s.capacity
		for role, held := range byRole {
			theirs, common := a.shareOf(OfferScope{Role: role, AcceptsGPUs: true}), a.unreserved.capacity
			if roleCovers(s.role, theirs.role) || roleCovers(theirs.role, s.role) {
				common = s.capacity
			}
			// common is the capacity for which the role competes with s. Only what it holds beyond the rest costs s room.
			exclusive := theirs.capacity.Excess(common)
			s.free = s.free.Excess(held.Excess(exclusive))
		}
		return s
	}
	next := *a
	next.unreserved, next.reserved = remaining(a.unreserved), nil
	for _, s := range a.reserved {
		next.reserved = append(next.reserved, remaining(s))
	}
	return &next
}
