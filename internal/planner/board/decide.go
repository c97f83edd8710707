package board

import (
	"context"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/syncutil"
)

// This file has the step that decides launches, for drivers and applications alike:
//
//  1. Make a plan from the state and from the launches that are decided, but not committed yet.
//  2. Choose the launches that the plan allows.
//  3. Record them on the board, before the next step begins.
//
// Invariant: each step sees the launches of all earlier steps, committed or not, so no two count on the same room.
// The one exception is a round that launches nothing for roundTimeout: its uncommitted launches then no longer count.
// The launches are committed after the step, so nobody waits for another's disk or driver.
//
// A round launches drivers:
//
//  1. The dispatcher passes its offers to BeginRound, which returns a plan that says which drivers to launch on them.
//  2. The dispatcher commits the intents, and accepts the offers. Meanwhile only another round replaces the plan
//     (roundDeadline), because the plan is the record of these launches. It has a claim for each driver that needs
//     an executor, and lists the others in Unclaimed if they count toward a limit.
//  3. The dispatcher calls EndRound. The launches are in the state by then, where the next plan finds them.
//
// A grant launches the executors or tasks of one application:
//
//  1. The application calls BeginGrant, and chooses its launches within the allowance that the plan gives it. The
//     board records them in grants, and later plans and allowances count them as if they were in the state.
//  2. In fine-grained mode, that grant is tentative. NarrowGrant replaces it once the driver has chosen its tasks.
//  3. The application commits the intents, accepts its offers, and calls EndGrant, which removes the grant.
//
// Two locks are involved. stepMu is taken before mu, never after:
//
//   - stepMu makes steps sequential, and guards budgetZeroAt. It is held for a whole step, including planner.Make and
//     the application's choice, but never during a commit or a call to Mesos.
//   - mu guards the data: the plan, the grants, the agents and the members. A step takes it briefly to read its
//     input, and again to store its result. It is released during planner.Make, which calls back into Board.describe.
//     Offers and changes can be recorded meanwhile.
//
// EndRound, NarrowGrant and EndGrant take only mu. They can only reduce what is counted as uncommitted, so a step
// that runs at the same time at worst leaves some room unused.

const (
	// roundTimeout is how long a round's plan stays in force without EndRound while none of its drivers is launched, as
	// when Mesos is out of reach. Each committed launch of a driver restarts it. It is measured in log time.
	roundTimeout = 5 * time.Second

	// planCostFactor is how many seconds must pass for each second that is spent on planning. It keeps the plans for
	// grants to 1/20 of the real time (see replanWithinBudget), and spaces out the periodic plans (see Board.run).
	planCostFactor = 20
	// maxPlanCredit is the most credit that the plans for grants can save up. It pays for a burst of
	// maxPlanCredit/planCostFactor = 100 ms of planning, plus what accrues meanwhile, and one plan that overdraws.
	maxPlanCredit = 2 * time.Second
)

// step runs decide while no other step is under way. Every launch on this leader waits for it, so decide must not wait
// for the log or the network.
func (b *Board) step(decide func()) {
	b.stepMu.Lock()
	defer b.stepMu.Unlock()
	decide()
}

// BeginRound decides which drivers to launch on the dispatcher's offers, and returns the plan that says so. It always
// makes a new plan, and may first wait for the Mesos master (see awaitMaster). The caller must call EndRound once the
// launches are in the state, or never will be.
func (b *Board) BeginRound(ctx context.Context, r planner.Round) (plan *planner.Plan) {
	b.pace(ctx, "rounds")
	b.awaitMaster(ctx)
	b.pace(ctx, "rounds")
	defer syncutil.Busy(ctx, "the planner")()
	b.step(func() { plan = b.replan(&r, true /* remind */) })
	return plan
}

// EndRound ends the current round, if there is one, so that its plan may be replaced. It wakes the background loop if a
// plan has become due meanwhile.
func (b *Board) EndRound() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.roundDeadline = time.Time{}
	b.setUnclaimed(nil)
	if b.stale || (b.plan != nil && b.plan.TimeDependent) {
		b.signal()
	}
}

// BeginGrant decides the launches of an application. It calls choose once, within a step, with what the plan allows the
// application, and records the result as the member's grant. choose must be quick, and must not start another step. The
// caller must call EndGrant once the launches are in the state, or never will be.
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
			// The next step may reuse this plan, which was made without the grant.
			b.plan.Charge(m.app.Role, g)
			b.grants[m.id] = g
			b.pending = nil
			m.grantRound = b.numRounds
		}
	})
}

// NarrowGrant replaces the member's tentative grant by g, the part of it that its driver has chosen. It does nothing if
// g is empty, or if the member has no grant.
func (m *Member) NarrowGrant(g planner.Grant) {
	if m == nil || len(g.Launches) == 0 {
		return
	}
	b := m.board
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, found := b.grants[m.id]; found {
		b.grants[m.id] = g
		b.pending = nil
	}
}

// EndGrant removes the member's grant, if it has one. If the state has less than was granted, EndGrant wakes whoever
// the rest may have held back.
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
	b.pending = nil
	a, found := b.State.App(m.id)
	if !found {
		return
	}
	abandoned := !g.IsCommitted(a)
	if a.FineGrained || abandoned { // a fine-grained driver may have used only a part of its tentative grant
		b.wakeWaiting(a.Accounts())
	}
	if abandoned && !g.Tentative { // plans have counted the launches as holdings
		b.planSoon()
	}
	if abandoned && m.grantRound != b.numRounds { // a round has seen the grant, and may have left drivers waiting for it
		b.notifyClaimsChanged()
	}
}

// replan makes a plan, stores it as the latest one, and returns it. round is nil unless the plan is to launch drivers.
// Without a round, replan returns the plan of the current round for as long as that is in force. It must be called in a
// step, without mu.
//
// Members are woken if the claims have changed. With remind, they are also woken if they have not yet used the room
// that is free for them. remind must be false in a member's own step, because each reminder would bring new offers, and
// so another step.
func (b *Board) replan(round *planner.Round, remind bool) *planner.Plan {
	b.mu.Lock()
	previous := b.plan
	if round == nil && previous != nil && b.LogTime().Before(b.roundDeadline) {
		b.mu.Unlock()
		return previous
	}
	// The offers of an offer hold may be old, but the dispatcher still has them, so their room must not expire.
	if round != nil && round.Hold.AgentID != "" {
		onOtherAgent := func(o mesos.Offer) bool { return o.AgentID.Value != round.Hold.AgentID }
		b.agents.ObserveOffers(b.driverScope(), slices.DeleteFunc(slices.Clone(round.Offers), onOtherAgent), b.LogTime())
	}
	s := b.snapshot()
	s.Round = round
	// Only a plan with remind clears stale. So after a grant's plan, the background loop still plans, and reminds the members.
	b.stale = b.stale && !remind
	if round != nil {
		b.numRounds++
	}
	b.mu.Unlock()

	plan := planner.Make(s)

	b.mu.Lock()
	defer b.mu.Unlock()
	// If the host has stopped meanwhile, the plan may lack the claims of the members that have left.
	if s.App != nil && !b.isHosting() {
		plan.Enforce = nil
	}
	b.plan = plan
	b.setUnclaimed(plan.Unclaimed)
	if round != nil {
		b.recordRound(plan)
	}
	changed := previous == nil || !plan.HasSameClaims(previous) || plan.WantsOffers != previous.WantsOffers
	if changed || remind {
		b.wakeMembers()
	}
	if changed && round == nil && previous != nil {
		b.notifyClaimsChanged()
	}
	// Wake the background loop to commit plan.Enforce, or to fetch the agents before the next round needs them.
	if round != nil && (plan.Enforce != nil || (plan.WantsAgents && !b.isListed())) {
		b.signal()
	}
	return plan
}

// recordRound records the offer hold of a round's plan, and keeps the plan in force if it launches any driver. It must
// be called with mu held.
func (b *Board) recordRound(plan *planner.Plan) {
	b.agents.HeldAgent = ""
	if plan.Hold.Until.After(b.LogTime()) {
		b.agents.HeldAgent, b.heldRoom = plan.Hold.AgentID, plan.HeldRoom
	}
	b.roundDeadline = time.Time{}
	if len(plan.Accepts) > 0 {
		b.roundDeadline = b.LogTime().Add(roundTimeout)
	}
}

// isPlanDue reports whether the latest plan may be out of date, and no round keeps it in force. It takes mu.
func (b *Board) isPlanDue() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.consumeChanges(0)
	outdated := b.stale || b.plan == nil || b.plan.TimeDependent
	// Nothing tells the board when a running job begins to want more.
	due := outdated || b.State.Policy().FairShares ||
		(b.State.HasQuotas() && (b.State.Counts().Waiting > 0 || planner.HasGuarantees(b.State.View())))
	return due && !b.LogTime().Before(b.roundDeadline)
}

// notifyClaimsChanged tells the dispatcher that a new round may have another result than its last one.
func (b *Board) notifyClaimsChanged() {
	if b.OnClaimsChanged != nil {
		b.OnClaimsChanged()
	}
}

// replanWithinBudget makes a plan for a grant if one is due, unless such plans have taken too much time lately. The
// step then reuses the latest plan. A job whose claim would be new may be overtaken as a result, but no room is given
// away twice, because each allowance deducts the grants. It must be called in a step, without mu.
//
// The budget is a token bucket, whose credit is a duration of real time. The credit grows by one second per second, up
// to maxPlanCredit. A plan may start unless the credit is negative, and costs planCostFactor times its own duration.
// Instead of the credit, the board stores the time at which that is zero, so credit = now - budgetZeroAt.
//
// For example, if grants arrive without a pause and each plan takes 30 ms, and so costs 600 ms (all numbers in ms):
//
//	began   credit   balance = credit - cost   budgetZeroAt = began - balance
//	    0     2000      1400                     -1400
//	   30     1430       830                      -800
//	   60      860       260                      -200
//	   90      290      -310                       400
//	  120     -280    (no plan: the steps until 400 reuse the last one)
//	  400        0      -600                      1000
//
// From then on there is one plan every 600 ms, which takes 30/600 = 1/20 of the time.
func (b *Board) replanWithinBudget() {
	began := time.Now()
	credit := min(began.Sub(b.budgetZeroAt), maxPlanCredit)
	if credit < 0 || !b.isPlanDue() {
		return
	}
	b.replan(nil, false /* remind */)
	cost := planCostFactor * time.Since(began)
	balance := credit - cost // as of began
	b.budgetZeroAt = began.Add(-balance)
}

// setUnclaimed replaces the drivers of the current round that count toward a limit without a claim. It must be called
// with mu held.
func (b *Board) setUnclaimed(drivers []*fsm.Driver) {
	hadUnclaimed := len(b.unclaimed) > 0
	b.unclaimed = drivers
	b.pending = nil
	if hadUnclaimed { // some of the previous ones may not have been launched, which frees room under their limits
		b.wakeAllWaiting()
	}
}

// uncommitted returns the part of the grants and of the unclaimed drivers that v does not show yet. It must be called
// with mu held.
func (b *Board) uncommitted(v *fsm.View) planner.Uncommitted {
	if b.pending == nil || b.pendingIndex != v.Index() {
		b.pending, b.pendingIndex = new(planner.UncommittedIn(v, b.grants, b.unclaimed)), v.Index()
	}
	return *b.pending
}
