package planner

import (
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"
)

// Grant is what an application has decided to launch. Until the state shows that, plans treat it as if it did.
//
// Invariant: a launch is counted exactly once. Apply raises App.NextNumber beyond its number in the same entry that adds it to the
// state, so the number tells on which side it is.
type Grant struct {
	Launches  []*fsmpb.ExecutorLaunch // of executors or fine-grained tasks, by number
	Executors []*fsm.AgentExecutor    // the Mesos executors that those tasks start
	// Tentative means that a fine-grained driver has yet to choose its tasks, and may use none of the room; see tentative.go.
	Tentative bool
}

// Uncommitted is what has been decided, and is not in a state yet. It is immutable. The zero value is nothing.
type Uncommitted struct {
	final, tentative map[string]Grant // by application
	// By account: what the final grants add to it, and what everything does.
	finalUsage, usage map[fsm.Account]fsm.Usage
}

// UncommittedIn returns what a state does not show yet of the grants, which are by application, and of Launches.Unclaimed.
func UncommittedIn(v *fsm.View, grants map[string]Grant, drivers []*fsm.Driver) Uncommitted {
	u := Uncommitted{map[string]Grant{}, map[string]Grant{}, map[fsm.Account]fsm.Usage{}, map[fsm.Account]fsm.Usage{}}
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
		if now, found := v.Driver(d.ID); found && now.NextAttempt == d.NextAttempt {
			addTo(u.usage, d.Accounts(), d.Usage())
		}
	}
	return u
}

func addTo(sums map[fsm.Account]fsm.Usage, accounts []fsm.Account, more fsm.Usage) {
	for _, a := range accounts {
		sums[a] = sums[a].Plus(more)
	}
}

// IsCommitted reports whether an application's record reflects the whole grant.
func (g Grant) IsCommitted(a *fsm.App) bool {
	return len(g.Launches) == 0 || g.Launches[len(g.Launches)-1].Number < a.NextNumber
}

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

// recordOf returns as much as plans read of the record that a launch will add.
func recordOf(l *fsmpb.ExecutorLaunch) *fsm.Executor {
	return &fsm.Executor{
		Number: l.Number, State: fsm.ExecutorLaunching, Profile: l.Profile, AgentID: l.AgentId, Host: l.Host,
		Cores: l.Cores, CPUs: l.Cpus, MemMiB: l.MemMib, GPUs: l.Gpus,
	}
}

// withGrant returns an application as it will be once its grant is committed.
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

// live visits the executors or tasks of an application that have not ended, and then those of its grant.
func (s *Snapshot) live(app string, visit func(*fsm.Executor) bool) {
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

// readGrants takes the grants off the free room of the agents, which only follows the state.
func (p *planning) readGrants() {
	for _, g := range p.Uncommitted.final {
		for agent, size := range g.rooms {
			if in := p.agentByID(agent); in != nil {
				in.granted = in.granted.Plus(size)
			}
		}
	}
}

// Charge deducts a new grant from what the plan allows others under Mesos quotas and outside the firm guarantees. The limits of
// accounts need no such help, because the state keeps their totals. It must not be called at the same time as Allowance.
func (p *Plan) Charge(role string, g Grant) {
	left := p.claimed()
	left.charged = left.charged.Plus(g.size())
	left.outside = left.outside.Excess(p.planning.fixedIn(g, role))
}

// fixedIn returns how much of a grant no firm guarantee could take back, apart from a first executor.
func (p *planning) fixedIn(g Grant, role string) (sum room.Size) {
	for _, l := range g.Launches {
		if p.cannotTakeBack(l.AgentId, role) {
			sum = sum.Plus(SizeOfExecutor(recordOf(l)))
		}
	}
	for _, x := range g.Executors {
		sum = sum.Plus(SizeOfAgentExecutor(x))
	}
	return sum
}

// A fine-grained session shows its offers to its driver, which may take all of them or none. Meanwhile, it has a tentative grant.
//
// Invariant: no launch counts on that room, but the claims of guarantees and of running jobs ignore the grant. They were made before
// it, so it leaves their room alone. If they followed it, a session that keeps declining would restart their delays for ever.

// chargeTentative takes the tentative grants off the agents, the quotas and the limits, or gives them back if sign is -1.
func (p *planning) chargeTentative(sign int64) {
	for id, g := range p.Uncommitted.tentative {
		a, _ := p.View.App(id)
		byAgent, sum := make(map[string]room.Size), g.size()
		for agent, size := range g.rooms {
			byAgent[agent] = byAgent[agent].Plus(size)
		}
		if j := p.sessions[id]; j != nil { // its claim is counted already
			for _, r := range j.Rooms {
				byAgent[r.Agent], sum = byAgent[r.Agent].Excess(r.Size), sum.Excess(r.Size)
			}
		}
		for agent, size := range byAgent {
			if in := p.agentByID(agent); in != nil {
				in.granted = in.granted.Plus(size.Times(sign))
			}
		}
		sum = sum.Times(sign)
		for _, in := range p.quotasOf(p.ofApp(a).role) {
			in.reserved, in.started = in.reserved.Plus(sum), in.started.Plus(sum)
		}
		for _, account := range a.Accounts() {
			if l := p.limitOf(account); l != nil {
				l.used = l.used.Plus(sum.Usage())
			}
		}
	}
}

// besideTentative returns the result of a test that must hold for a launch.
func (p *planning) besideTentative(test func() bool) bool {
	p.chargeTentative(1)
	defer p.chargeTentative(-1)
	return test()
}

// addTentativeFixed adds, by queue, what the tentative grants may hold for good. A session's first launch has a claim instead.
func (p *planning) addTentativeFixed(fixed map[string]room.Size) {
	for id, g := range p.Uncommitted.tentative {
		if a, _ := p.View.App(id); len(a.AgentExecutors) > 0 {
			h := p.ofApp(a)
			fixed[h.queue] = fixed[h.queue].Plus(p.fixedIn(g, h.role))
		}
	}
}
