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
}

// Grants are by application.
type Grants map[string]Grant

// OpenIn returns the grants without the launches that a state shows already.
func (all Grants) OpenIn(v *fsm.View) Grants {
	open := make(Grants, len(all))
	for id, g := range all {
		a, found := v.App(id)
		if !found {
			continue
		}
		first := slices.IndexFunc(g.Launches, func(l *fsmpb.ExecutorLaunch) bool { return l.Number >= a.NextNumber })
		if first >= 0 {
			started := func(x *fsm.AgentExecutor) bool { return a.OnAgent(x.AgentId) != nil }
			open[id] = Grant{g.Launches[first:], slices.DeleteFunc(slices.Clone(g.Executors), started)}
		}
	}
	return open
}

// usage returns what an account holds in a state, together with the open grants.
func (all Grants) usage(v *fsm.View, account fsm.Account) fsm.Usage {
	sum := v.Usage(account)
	for id, g := range all {
		if a, _ := v.App(id); !slices.Contains(a.Accounts(), account) {
			continue
		}
		for _, size := range g.rooms {
			sum = sum.Plus(size.Usage())
		}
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
	g, found := s.Grants[a.ID]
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
	g, found := s.Grants[app]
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
		e.AppID, e.LaunchedMs = app, s.Clock.UnixMilli()
		more = more && visit(e)
	}
}

// readGrants takes the grants off the free room of the agents, which only follows the state.
func (p *planning) readGrants() {
	for _, g := range p.Grants {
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
	for agent, size := range g.rooms {
		left.charged = left.charged.Plus(size)
		if p.planning.firm != nil && p.planning.cannotTakeBack(agent, role) {
			left.outside = left.outside.Beyond(size)
		}
	}
	for _, x := range g.Executors {
		left.outside = left.outside.Beyond(SizeOfAgentExecutor(x))
	}
}
