package board

import (
	"context"
	"time"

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
