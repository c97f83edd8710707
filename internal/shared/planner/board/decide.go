package board

import (
	"context"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
)

// This file has the one step that decides launches, for drivers and applications alike:
//
//  1. Make a plan from the state and the open grants.
//  2. Choose the launches that the plan allows.
//  3. Record them, before the next step begins.
//
// Invariant: each step sees the launches of all earlier ones, committed or not. So no two count on the same room. An application's
// launches are recorded as its grant. Those of drivers are part of their plan, which stays in force until they are in the state.

const (
	// launchesWithin is how long a plan stays in force while none of its drivers is launched, as when Mesos is out of reach.
	launchesWithin = 5 * time.Second
	// planBudgetOver is the period over which the plans for applications may take one planFactor-th of the time. Beyond that,
	// several steps share a plan. A job whose claim is new may then be overtaken, but no room is given away twice.
	planBudgetOver = 2 * time.Second
)

// step runs decide while no other step is under way. decide must be quick.
func (b *Board) step(decide func()) {
	b.stepMu.Lock()
	defer b.stepMu.Unlock()
	decide()
}

// BeginRound decides the launches of drivers. Call Launched once they are in the state, or never will be.
func (b *Board) BeginRound(ctx context.Context, r planner.Round) (plan *planner.Plan) {
	b.pace(ctx, "rounds")
	b.awaitMaster(ctx)
	b.pace(ctx, "rounds")
	b.step(func() { plan = b.replan(&r, true) })
	return plan
}

// EndRound ends a round.
func (b *Board) EndRound() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.launching = time.Time{}
	b.setUnclaimed(nil)
	if b.stale || (b.plan != nil && b.plan.TimeDependent) {
		b.signal()
	}
}

// BeginGrant decides the launches of an application: choose picks them, within what the plan allows, and must be quick. Call Launched
// once they are in the state, or never will be.
func (m *Member) BeginGrant(a *fsm.App, choose func(planner.Allowance) planner.Grant) {
	if m == nil {
		choose(planner.Allowance{})
		return
	}
	b := m.board
	b.step(func() {
		b.replanWithinBudget()
		g := choose(m.Allowance(a))
		b.mu.Lock()
		defer b.mu.Unlock()
		if len(g.Launches) > 0 && b.plan != nil {
			b.plan.Charge(m.app.Role, g)
			b.grants[m.id], b.open = g, nil
			m.grantedAt = b.rounds
		}
	})
}

// NarrowGrant replaces the member's tentative grant by the part of it that its driver has chosen.
func (m *Member) NarrowGrant(g planner.Grant) {
	if m == nil || len(g.Launches) == 0 {
		return
	}
	b := m.board
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, found := b.grants[m.id]; found {
		b.grants[m.id], b.open = g, nil
	}
}

// EndGrant ends the member's grant, and wakes whoever it may have held back in vain.
func (m *Member) EndGrant() {
	if m == nil {
		return
	}
	b := m.board
	b.mu.Lock()
	defer b.mu.Unlock()
	g, granted := b.grants[m.id]
	if !granted {
		return
	}
	delete(b.grants, m.id)
	b.open = nil
	a, found := b.State.App(m.id)
	if !found {
		return
	}
	if a.FineGrained || !g.IsCommitted(a) {
		b.wakeWaiting(a.Accounts())
	}
	if !g.IsCommitted(a) && !g.Tentative {
		b.planSoon()
	}
	if !g.IsCommitted(a) && m.grantedAt != b.rounds {
		b.replanned()
	}
}

// replan makes a plan, and makes it the latest one. It must be called in a step. Members are woken if the claims change, or if
// remind is set. It must not be set for a member's offers, because each reminder would bring new ones.
func (b *Board) replan(r *planner.Round, remind bool) *planner.Plan {
	var turns map[string]fsm.Usage
	if b.NextInLine != nil {
		turns = b.NextInLine()
	}
	b.mu.Lock()
	last := b.plan
	if r == nil && last != nil && b.LogTime().Before(b.launching) {
		b.mu.Unlock()
		return last
	}
	if r != nil && r.Hold.AgentID != "" { // its offers still count
		others := func(o mesos.Offer) bool { return o.AgentID.Value != r.Hold.AgentID }
		b.agents.ObserveOffers(b.drivers(), slices.DeleteFunc(slices.Clone(r.Offers), others), b.LogTime())
	}
	s := b.snapshot()
	s.Round, s.NextInLine = r, turns
	b.stale = b.stale && !remind
	if r != nil {
		b.rounds++
	}
	b.mu.Unlock()

	plan := planner.Make(s)

	b.mu.Lock()
	defer b.mu.Unlock()
	if s.App != nil && !b.hosts() { // it may lack the claims of the members that have just left
		plan.Enforce = nil
	}
	b.plan = plan
	b.setUnclaimed(plan.Unclaimed)
	if r != nil {
		b.beginLaunches(plan)
	}
	changed := last == nil || !plan.HasSameClaims(last) || plan.WantsOffers != last.WantsOffers
	if changed || remind {
		b.wakeMembers(changed)
	}
	if changed && r == nil && last != nil {
		b.replanned()
	}
	if r != nil && (plan.Enforce != nil || plan.WantsAgents && !b.isListed()) {
		b.signal()
	}
	return plan
}

func (b *Board) beginLaunches(plan *planner.Plan) {
	if b.agents.HeldAgent = ""; plan.Hold.Until.After(b.LogTime()) {
		b.agents.HeldAgent, b.held = plan.Hold.AgentID, plan.HeldRoom
	}
	if b.launching = (time.Time{}); len(plan.Accepts) > 0 {
		b.launching = b.LogTime().Add(launchesWithin)
	}
}

func (b *Board) isDue() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.follow(0)
	due := b.stale || b.plan == nil || b.plan.TimeDependent || b.NextInLine != nil || b.State.HasQuotas() && planner.HasGuarantees(b.State.View())
	return due && !b.LogTime().Before(b.launching)
}

func (b *Board) replanned() {
	if b.OnClaimsChanged != nil {
		b.OnClaimsChanged()
	}
}

// replanWithinBudget makes a plan if one is due, unless plans have taken too long lately. It must be called in a step.
func (b *Board) replanWithinBudget() {
	began := time.Now()
	saved := min(began.Sub(b.budgetSpentUntil), planBudgetOver)
	if saved >= 0 && b.isDue() {
		b.replan(nil, false)
		b.budgetSpentUntil = began.Add(planFactor*time.Since(began) - saved)
	}
}

// setUnclaimed must be called with mu held.
func (b *Board) setUnclaimed(drivers []*fsm.Driver) {
	ended := len(b.unclaimed) > 0
	b.unclaimed, b.open = drivers, nil
	if ended { // some may not have been launched
		b.wakeAllWaiting()
	}
}

// uncommitted returns what has been decided, and is not in a state. It must be called with mu held.
func (b *Board) uncommitted(v *fsm.View) planner.Uncommitted {
	if b.open == nil || b.openAt != v.Index() {
		b.open, b.openAt = new(planner.UncommittedIn(v, b.grants, b.unclaimed)), v.Index()
	}
	return *b.open
}
