package planner

import "github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner/room"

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
