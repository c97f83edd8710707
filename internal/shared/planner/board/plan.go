package board

import (
	"context"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
)

const (
	// planEvery is how often a plan is made while anybody claims room, or a queue has a guarantee.
	planEvery = 500 * time.Millisecond
	// planFactor makes that longer on a large cluster: it is at least this multiple of the time that a plan takes.
	planFactor = 20
	// leastPause is the time between two plans that are wanted at once, unless they take longer than that.
	leastPause = 50 * time.Millisecond
	// explainedFor is how long a plan for explanations is reused while nothing but the time changes.
	explainedFor = time.Second
)

func (b *Board) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-b.wake:
		case <-ctx.Done():
			return
		}
		b.pace(ctx, "plans")
		select {
		case <-b.wake: // this plan covers it
		default:
		}
		began := time.Now()
		if b.isDue() {
			b.askMaster()
			b.step(func() { b.replan(nil, true) })
		}
		took := time.Since(began)
		b.commit(ctx)
		timer.Reset(min(max(planEvery, planFactor*took), planner.OfferTTL/3))
		retry.Sleep(ctx, max(leastPause, took))
	}
}

func (b *Board) isDue() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.follow(0)
	due := b.stale || b.plan == nil || b.plan.TimeDependent || b.NextInLine != nil || b.State.HasQuotas() && planner.HasGuarantees(b.State.View())
	return due && !b.LogTime().Before(b.launching)
}

// planSoon must be called with mu held.
func (b *Board) planSoon() {
	b.stale = true
	b.signal()
}

func (b *Board) signal() {
	select {
	case b.wake <- struct{}{}:
	default:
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

func (b *Board) replanned() {
	if b.OnClaimsChanged != nil {
		b.OnClaimsChanged()
	}
}

func (b *Board) beginLaunches(plan *planner.Plan) {
	if b.agents.HeldAgent = ""; plan.Hold.Until.After(b.LogTime()) {
		b.agents.HeldAgent, b.held = plan.Hold.AgentID, plan.HeldRoom
	}
	if b.launching = (time.Time{}); len(plan.Accepts) > 0 {
		b.launching = b.LogTime().Add(launchesWithin)
	}
}

// snapshot must be called with mu held.
func (b *Board) snapshot() planner.Snapshot {
	s := b.holdings(b.view())
	b.agents.EndMaintenance(s.WallTime)
	s.Agents, s.Master = b.agents.Snapshot(), b.master.latest
	s.Uncommitted = b.uncommitted(s.View)
	s.Cache = b.cache
	if b.UnreconciledSeq != nil {
		s.UnreconciledSeq = b.UnreconciledSeq()
	}
	if !isConnected(s.View) {
		b.connected, s.ConnectedSince = time.Time{}, s.Now
		return s
	}
	if b.connected.IsZero() {
		b.connected = s.Now
	}
	s.ConnectedSince = b.connected
	s.AgentsKnown = b.isListed() || (b.Master == nil || b.master.failed) && s.Now.Sub(b.connected) >= planner.OfferTTL
	return s
}

// holdings returns the part of a snapshot that says who holds and claims what. It must be called with mu held, and the
// result be used without.
func (b *Board) holdings(v *fsm.View) planner.Snapshot {
	s := planner.Snapshot{Rules: b.Rules, View: v, Now: b.LogTime(), WallTime: b.Clock(), Driver: b.Driver}
	if b.plan != nil {
		s.PreviousJobs = b.plan.Jobs
	}
	if b.hosts() {
		s.App = b.describe
	}
	return s
}

func isConnected(v *fsm.View) bool {
	if v.Framework().State == fsm.FrameworkSubscribed {
		return true
	}
	for a := range v.Apps {
		if a.Framework.State == fsm.FrameworkSubscribed {
			return true
		}
	}
	return false
}

// commit commits what the latest plan enforces, unless that plan has not seen the previous commit.
func (b *Board) commit(ctx context.Context) {
	b.mu.Lock()
	plan, w := b.plan, b.writer
	due := plan != nil && plan.Enforce != nil && plan.Index() >= b.committed
	b.mu.Unlock()
	if !due {
		return
	}
	if err := w.Do(ctx, fsm.NumberEnforceGuarantees, plan.Enforce); err != nil && ctx.Err() == nil {
		b.Logger.Warn("cannot commit the claims of guaranteed queues; will retry", "error", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.committed, b.stale = max(b.State.View().Index(), plan.Index()+1), true
}

// explained is the latest plan for explanations, and what it was made of.
type explained struct {
	plan, after *planner.Plan
	agents      *planner.AgentSnapshot
	at          time.Time
}

// PlanForExplanation returns the latest plan as it would be in the current state, and the agents that it is based on.
// The plan is only made when it is asked for.
func (b *Board) PlanForExplanation() (v *fsm.View, agents *planner.AgentSnapshot, plan func() *planner.Plan) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s, after := b.snapshot(), b.plan
	s.IgnoreOfferTTL, s.AgentsKnown = true, false
	s.Uncommitted = planner.Uncommitted{} // users are shown the state
	return s.View, s.Agents, func() *planner.Plan {
		b.explainMu.Lock()
		defer b.explainMu.Unlock()
		e := &b.explained
		if e.plan == nil || e.after != after || e.agents != s.Agents || e.plan.Index() != s.View.Index() || s.Now.Sub(e.at) >= explainedFor {
			*e = explained{planner.Make(s), after, s.Agents, s.Now}
		}
		return e.plan
	}
}
