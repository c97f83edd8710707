package planner

import (
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
)

// This file makes plans count the launches that are decided, but not in the state yet. A final grant is read as if it
// were committed: withGrant and visitLive add it to its application, and readGrants takes it off the agents. A
// tentative grant is treated differently; see chargeTentative.

// Grant is what an application has decided to launch. Until the state shows those launches, plans treat them as if it
// did.
//
// Invariant: a launch is counted exactly once. The state machine raises App.NextNumber beyond the launch's number in
// the same entry that adds the launch to the state. So a launch whose number is below NextNumber is in the state, and
// any other is only in the grant.
type Grant struct {
	Launches  []*fsmpb.ExecutorLaunch // launches of executors or fine-grained tasks, by ascending number
	Executors []*fsm.AgentExecutor    // the Mesos executors that those tasks start
	// Tentative means that a fine-grained driver has yet to choose its tasks, and may use all of the room or none.
	Tentative bool
}

// Uncommitted is the launches that have been decided, but that one particular state does not show yet. It is immutable.
// The zero value has none.
type Uncommitted struct {
	final, tentative map[string]Grant // by application
	// finalUsage is what the final grants add to each account. usage also has the tentative grants and the drivers.
	finalUsage, usage map[fsm.Account]fsm.Usage
}

// UncommittedIn returns the part of grants and drivers that the state v does not show yet. grants is by application,
// and drivers is DriverDecisions.Unclaimed.
func UncommittedIn(v *fsm.View, grants map[string]Grant, drivers []*fsm.Driver) Uncommitted {
	u := Uncommitted{
		final: map[string]Grant{}, tentative: map[string]Grant{},
		finalUsage: map[fsm.Account]fsm.Usage{}, usage: map[fsm.Account]fsm.Usage{},
	}
	for id, g := range grants {
		a, found := v.App(id)
		if !found || g.IsCommitted(a) {
			continue
		}
		g.Launches = slices.DeleteFunc(slices.Clone(g.Launches), func(l *fsmpb.ExecutorLaunch) bool { return l.Number < a.NextNumber })
		g.Executors = slices.DeleteFunc(slices.Clone(g.Executors), func(x *fsm.AgentExecutor) bool { return a.OnAgent(x.AgentId) != nil })
		addTo(u.usage, a.Accounts(), g.size().Usage())
		if g.Tentative {
			u.tentative[id] = g
		} else {
			u.final[id] = g
			addTo(u.finalUsage, a.Accounts(), g.size().Usage())
		}
	}
	for _, d := range drivers {
		if current, found := v.Driver(d.ID); found && current.NextAttempt == d.NextAttempt { // its launch has not been applied
			addTo(u.usage, d.Accounts(), d.Usage())
		}
	}
	return u
}

// addTo adds a usage to the sum of each account.
func addTo(sums map[fsm.Account]fsm.Usage, accounts []fsm.Account, more fsm.Usage) {
	for _, a := range accounts {
		sums[a] = sums[a].Plus(more)
	}
}

// IsCommitted reports whether an application's record reflects the whole grant.
func (g Grant) IsCommitted(a *fsm.App) bool {
	return len(g.Launches) == 0 || g.Launches[len(g.Launches)-1].Number < a.NextNumber
}

// size returns the total size of everything in the grant.
func (g Grant) size() (sum room.Size) {
	for _, size := range g.rooms {
		sum = sum.Plus(size)
	}
	return sum
}

// rooms visits the agent and the size of everything in a grant.
func (g Grant) rooms(yield func(string, room.Size) bool) {
	for _, l := range g.Launches {
		if !yield(l.AgentId, SizeOfExecutor(recordOf(l))) {
			return
		}
	}
	for _, x := range g.Executors {
		if !yield(x.AgentId, SizeOfAgentExecutor(x)) {
			return
		}
	}
}

// recordOf returns the record that a launch will add to the state, with only the fields that plans read.
func recordOf(l *fsmpb.ExecutorLaunch) *fsm.Executor {
	return &fsm.Executor{
		Number: l.Number, State: fsm.ExecutorLaunching, Profile: l.Profile, AgentID: l.AgentId, Host: l.Host,
		Cores: l.Cores, CPUs: l.Cpus, MemMiB: l.MemMib, GPUs: l.Gpus,
	}
}

// withGrant returns an application as it will be once its final grant, if any, is committed.
func (s *Snapshot) withGrant(a *fsm.App) *fsm.App {
	g, found := s.Uncommitted.final[a.ID]
	if !found {
		return a
	}
	next := *a
	next.NextNumber = g.Launches[len(g.Launches)-1].Number + 1
	next.AgentExecutors = slices.Concat(a.AgentExecutors, g.Executors)
	slices.SortFunc(next.AgentExecutors, func(x, y *fsm.AgentExecutor) int { return strings.Compare(x.AgentId, y.AgentId) })
	return &next
}

// visitLive visits the executors or tasks of an application that have not ended, and then those of its final grant,
// until visit returns false.
func (s *Snapshot) visitLive(app string, visit func(*fsm.Executor) bool) {
	g, found := s.Uncommitted.final[app]
	if !found {
		s.View.Live(app, visit)
		return
	}
	more := true
	s.View.Live(app, func(e *fsm.Executor) bool {
		more = visit(e)
		return more
	})
	for _, l := range g.Launches {
		e := recordOf(l)
		e.AppID, e.LaunchedMs = app, s.WallTime.UnixMilli()
		more = more && visit(e)
	}
}

// readGrants takes the final grants off the free room of the agents, which otherwise only follows the state.
func (p *planning) readGrants() {
	for _, g := range p.Uncommitted.final {
		for agent, size := range g.rooms {
			if led := p.ledgerOf(agent); led != nil {
				led.granted = led.granted.Plus(size)
			}
		}
	}
}

// Charge deducts a new grant from what the plan allows others under Mesos quotas and outside the firm guarantees, so
// that several grants can share a plan. role is as for Allowance. The limits of accounts need no such help, because
// Allowance reads their totals from the state and from Uncommitted. Charge must not be called at the same time as
// Allowance.
func (p *Plan) Charge(role string, g Grant) {
	claimed := p.claimIndex()
	claimed.charged = claimed.charged.Plus(g.size())
	claimed.outsideFirm = claimed.outsideFirm.Excess(p.planning.nonPreemptibleIn(g, role))
}

// nonPreemptibleIn returns how much of a grant no firm guarantee could take back, apart from a first executor.
func (p *planning) nonPreemptibleIn(g Grant, role string) (sum room.Size) {
	for _, l := range g.Launches {
		if p.isUnreclaimable(l.AgentId, role) {
			sum = sum.Plus(SizeOfExecutor(recordOf(l)))
		}
	}
	for _, x := range g.Executors {
		sum = sum.Plus(SizeOfAgentExecutor(x))
	}
	return sum
}

// chargeTentative takes the tentative grants off the agents, the quotas and the limits. A fine-grained application
// has such a grant while it shows its offers to its driver.
//
// Invariant: no launch counts on the room of a tentative grant, but the claims of guarantees and of running jobs ignore
// the grant. They were made before it, so it leaves their room alone. If they moved out of its way, a driver that keeps
// declining would restart their delays forever.
func (p *planning) chargeTentative() { p.adjustTentative(1) }

// unchargeTentative undoes chargeTentative.
func (p *planning) unchargeTentative() { p.adjustTentative(-1) }

// adjustTentative adds sign times the size of each tentative grant to what its agents, quotas and limits have in use.
func (p *planning) adjustTentative(sign int64) {
	for id, g := range p.Uncommitted.tentative {
		a, _ := p.View.App(id)
		byAgent, sum := make(map[string]room.Size), g.size()
		for agent, size := range g.rooms {
			byAgent[agent] = byAgent[agent].Plus(size)
		}
		if j := p.tentativeJobs[id]; j != nil { // the part that the job has claimed is counted already
			for _, r := range j.Rooms {
				byAgent[r.Agent], sum = byAgent[r.Agent].Excess(r.Size), sum.Excess(r.Size)
			}
		}
		for agent, size := range byAgent {
			if led := p.ledgerOf(agent); led != nil {
				led.granted = led.granted.Plus(size.Times(sign))
			}
		}
		sum = sum.Times(sign)
		for _, led := range p.quotasOf(p.appHolding(a).role) {
			led.assigned, led.launching = led.assigned.Plus(sum), led.launching.Plus(sum)
		}
		for _, account := range a.Accounts() {
			if l := p.limitOf(account); l != nil {
				l.used = l.used.Plus(sum.Usage())
			}
		}
	}
}

// withTentative returns the result of predicate while the tentative grants are charged. It is for decisions to launch
// in the stages before StageQueued, which otherwise ignore those grants.
func (p *planning) withTentative(predicate func() bool) bool {
	p.chargeTentative()
	defer p.unchargeTentative()
	return predicate()
}

// addTentativeNonPreemptible adds to each queue the work of tentative grants that could not be preempted. An
// application's first launch is left out, because it has a claim instead.
func (p *planning) addTentativeNonPreemptible(byQueue map[string]room.Size) {
	for id, g := range p.Uncommitted.tentative {
		if a, _ := p.View.App(id); len(a.AgentExecutors) > 0 {
			h := p.appHolding(a)
			byQueue[h.queue] = byQueue[h.queue].Plus(p.nonPreemptibleIn(g, h.role))
		}
	}
}
