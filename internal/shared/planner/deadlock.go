package planner

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/index"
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

// Waiter is an application that waits for room, together with its driver.
type Waiter struct {
	App      *fsm.App
	Executor Need      // the least that its next executor needs; the role is its name in Mesos
	Task     room.Size // in fine-grained mode, what a task needs in addition
}

// DeadlockModel tells whether a job could ever have room: it is a cluster in which all work has ended, except that of
// the waiters that stay. It is not safe for concurrent use.
type DeadlockModel struct {
	search  search
	byJob   map[string][]*holding
	onAgent map[*pool]map[string]room.Size // by role
	used    map[fsm.Account]room.Size
	untried map[waiterShape]index.Set // the agents that may have room; the others have none until a waiter ends there
}

// waiterShape is equal for waiters that fit the same agents.
type waiterShape struct {
	room.Size
	OfferScope
	constraints string
}

// DeadlockModel returns one in which nobody stays yet.
func (i *IdleCluster) DeadlockModel(v *fsm.View) *DeadlockModel {
	snapshot := i.snapshot
	snapshot.View = v
	p := &planning{Snapshot: &snapshot, agents: make([]*pool, len(snapshot.Agents.All))}
	for _, q := range p.Master.quotas {
		p.quotas = append(p.quotas, &pool{quota: &q})
	}
	s := &DeadlockModel{
		search:  search{planning: p, job: new(job)}, // exclusions expire
		untried: make(map[waiterShape]index.Set),
		byJob:   make(map[string][]*holding), onAgent: make(map[*pool]map[string]room.Size), used: make(map[fsm.Account]room.Size),
	}
	for h := range holdingsIn(&snapshot) {
		if !h.leaving {
			s.byJob[h.job] = append(s.byJob[h.job], h)
		}
	}
	return s
}

func (s *DeadlockModel) holdingsOf(w *Waiter) []*holding {
	return s.byJob[cmp.Or(driverOf(s.search.View, w.App), w.App.ID)]
}

func (s *DeadlockModel) roleOf(w *Waiter, h *holding) string {
	if h.kind == aDriver {
		return s.search.Role
	}
	return w.Executor.Role
}

// AddWaiter assumes that a waiter keeps what it holds.
func (s *DeadlockModel) AddWaiter(w *Waiter) { s.count(w, 1) }

// RemoveWaiter undoes Stay.
func (s *DeadlockModel) RemoveWaiter(w *Waiter) { s.count(w, -1) }

func (s *DeadlockModel) count(w *Waiter, sign int64) {
	for _, h := range s.holdingsOf(w) {
		size, role := h.Times(sign), s.roleOf(w, h)
		for _, a := range w.App.Accounts() {
			s.used[a] = s.used[a].Plus(size)
		}
		for _, in := range s.search.quotas {
			if covers(in.quota.role, role) {
				in.ours = in.ours.Plus(size)
			}
		}
		if in := s.search.agentByID(h.agent); in != nil {
			if s.onAgent[in] == nil {
				s.onAgent[in] = make(map[string]room.Size)
			}
			s.onAgent[in][role] = s.onAgent[in][role].Plus(size)
			in.agent = in.agent.withOnly(s.onAgent[in])
			s.search.reindex(in)
			for _, agents := range s.untried {
				agents.Add(in.place)
			}
		}
	}
}

// Occupies reports whether a waiter holds any room in the place of a wait.
func (s *DeadlockModel) Occupies(w *Waiter, place Wait) bool {
	if place.Cause == AccountLimit && !slices.Contains(w.App.Accounts(), place.Account) {
		return false
	}
	return slices.ContainsFunc(s.holdingsOf(w), func(h *holding) bool {
		return place.Cause != MesosQuota || covers(place.Role, s.roleOf(w, h))
	})
}

// NextNeed returns the least that a waiter needs to go on, and whether an agent has room for that. Unknown agents may.
func (s *DeadlockModel) NextNeed(w *Waiter) (size room.Size, fits bool) {
	unknown := s.search.Agents.Inventory().Schedulable.Len() == 0
	l := launch{Need: w.Executor}
	l.Size = w.Task
	for _, x := range w.App.AgentExecutors { // a task needs no new executor there
		if in := s.search.agentByID(x.AgentId); unknown || (in != nil && s.search.try(in, &l, true).agent != nil) {
			return l.Size, true
		}
	}
	l.Size = w.Task.Plus(w.Executor.Size)
	return l.Size, unknown || s.fits(&l)
}

// fits reports whether any agent has room for a launch. Ports don't count, because they are freed too.
func (s *DeadlockModel) fits(l *launch) bool {
	shape := waiterShape{l.Size, l.OfferScope, l.Constraints.String()}
	if s.untried[shape] == nil {
		s.untried[shape] = s.search.roomy().AtLeast(index.FirstN(len(s.search.agents)), l.Size)
	}
	agents := s.untried[shape]
	for i := range agents.All() {
		in := s.search.agentAt(i)
		if in.agent.Free(l.OfferScope).Contains(l.Size) && l.Constraints.Match(in.agent.Attributes) && s.search.try(in, l, true).agent != nil {
			return true
		}
		agents.Remove(i)
	}
	return false
}

// WaitOf returns where a waiter has no room. The cause is FirstExecutor for the agents, and NoWait if it has room.
func (s *DeadlockModel) WaitOf(w *Waiter) Wait {
	var limits []Wait
	for _, a := range w.App.Accounts() {
		limits = append(limits, Wait{Cause: AccountLimit, Account: a, Quota: s.search.View.QuotaOf(a), Used: s.used[a].Usage()})
	}
	for _, in := range s.search.quotasOf(w.Executor.Role) {
		limits = append(limits, in.quota.wait(in.ours))
	}
	size, fits := s.NextNeed(w)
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
