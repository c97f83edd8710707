package board

import (
	"cmp"
	"context"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// This file has the board's background loop, which keeps the plan current between rounds and grants, and commits the
// claims and preemptions of guarantees. It also builds the snapshot from which every plan is made, and makes the
// separate plans that explain why drivers wait.

const (
	// planInterval is how often the background loop checks whether a plan is due, unless plans are slow.
	planInterval = 500 * time.Millisecond
	// maxPlanInterval bounds that interval however slow plans are, so that several fit in the time for which an offer counts.
	maxPlanInterval = planner.OfferTTL / 3
	// minPlanPause is the minimum time between two iterations of the loop, however often it is woken.
	minPlanPause = 50 * time.Millisecond
	// explanationTTL is how long a plan for explanations is reused while nothing but the time changes.
	explanationTTL = time.Second
)

// run is the background loop. It makes a plan whenever one is due, and commits what the latest plan enforces, which may
// also be that of a round or a grant. It returns when ctx is done.
func (b *Board) run(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var pauseEnd time.Time
	for {
		select {
		case <-timer.C:
		case <-b.wake:
		case <-ctx.Done():
			return
		}
		if !retry.Sleep(ctx, time.Until(pauseEnd)) {
			return
		}
		b.pace(ctx, "plans")
		select {
		case <-b.wake: // this iteration covers a pending signal
		default:
		}
		began := time.Now()
		if b.isPlanDue() {
			b.pollMaster()
			b.step(func() { b.replan(nil, true /* remind */) })
		}
		took := time.Since(began)
		b.commit(ctx)
		// A plan of 10 ms is repeated after 500 ms, one of 100 ms after 2 s, and one of 1 s after 5 s.
		interval := min(max(planInterval, planCostFactor*took), maxPlanInterval)
		timer.Reset(interval)
		// Even if it is woken all the time, the loop leaves at least half of the time to rounds and grants.
		pauseEnd = time.Now().Add(max(minPlanPause, took))
	}
}

// planSoon marks the latest plan as out of date, and wakes the background loop. It must be called with mu held.
func (b *Board) planSoon() {
	b.stale = true
	b.signal()
}

// signal wakes the background loop. It does not block.
func (b *Board) signal() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// snapshot returns the input for a plan, and updates connectedSince. It must be called with mu held, and the result
// must be used without; see withMembers.
func (b *Board) snapshot() planner.Snapshot {
	s := b.withMembers(b.baseSnapshot(b.syncedView()))
	b.agents.EndMaintenance(s.WallTime)
	s.Agents = b.agents.Snapshot()
	s.Master = b.master.latest
	s.Uncommitted = b.uncommitted(s.View)
	s.Cache = b.cache
	if b.UnreconciledSeq != nil {
		s.UnreconciledSeq = b.UnreconciledSeq()
	}
	s.UnknownTasks = b.UnknownTasks != nil && b.UnknownTasks()
	connected := isConnected(s.View)
	b.setConnected(connected, s.Now)
	s.ConnectedSince = cmp.Or(b.connectedSince, s.Now)
	// Without the master's list, the agents count as known once their offers have had time to arrive.
	offersOnly := b.Master == nil || b.master.listFailed
	s.AgentsKnown = connected && (b.isListed() || (offersOnly && s.Now.Sub(b.connectedSince) >= planner.OfferTTL))
	return s
}

// setConnected records whether any framework is subscribed at the log time now. It must be called with mu held.
func (b *Board) setConnected(connected bool, now time.Time) {
	if !connected {
		b.connectedSince = time.Time{}
	} else if b.connectedSince.IsZero() {
		b.connectedSince = now
	}
}

// baseSnapshot returns the part of a snapshot that says who holds and claims what. It lacks the members' roles; see withMembers.
// It must be called with mu held, and the result may be used with or without mu.
func (b *Board) baseSnapshot(v *fsm.View) planner.Snapshot {
	s := planner.Snapshot{
		Rules: b.Rules, View: v, Now: b.LogTime(), WallTime: b.Clock(), Driver: b.Driver,
	}
	if b.plan != nil {
		s.PreviousJobs, s.LastHeld = b.plan.Jobs, b.plan.LastHeld
	}
	return s
}

// withMembers adds the descriptions of the members to a snapshot. It must be called with mu held. The result must be used
// without mu, because Board.describe takes it.
func (b *Board) withMembers(s planner.Snapshot) planner.Snapshot {
	if b.isHosting() {
		s.App = b.describe
	}
	return s
}

// isConnected reports whether any of the cluster's frameworks is subscribed to Mesos.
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

// commit commits the claims and preemptions of the latest plan, if it has any to enforce. Only the background loop
// calls it, outside a step.
//
// Invariant: a plan is committed only if its view includes the previous commit. An older plan would not know the
// victims that were chosen then, and could choose a second set for the same job.
func (b *Board) commit(ctx context.Context) {
	b.mu.Lock()
	plan, w := b.plan, b.writer
	due := plan != nil && plan.Enforce != nil && plan.Index() >= b.committedIndex
	b.mu.Unlock()
	if !due {
		return
	}
	if err := w.Do(ctx, fsmpb.NumberEnforceGuarantees, plan.Enforce); err != nil && ctx.Err() == nil {
		b.Logger.Warn("cannot commit the claims of guaranteed queues; will retry", "error", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	// Whether or not the write has succeeded, this plan is not tried again. The next one decides anew.
	b.committedIndex = max(b.State.View().Index(), plan.Index()+1)
	b.stale = true
}

// explanationCache is the latest plan for explanations, with the inputs that tell whether it is still current.
type explanationCache struct {
	plan, basePlan *planner.Plan // basePlan was the board's latest plan when plan was made
	agents         *planner.AgentSnapshot
	madeAt         time.Time // in log time
}

// PlanForExplanation returns the current state, the agents, and a function that returns a plan for both, from which the
// dispatcher explains why drivers wait. That plan is only made when the function is called, is shared with other
// callers for up to explanationTTL, and has no effect on launches.
func (b *Board) PlanForExplanation() (v *fsm.View, agents *planner.AgentSnapshot, plan func() *planner.Plan) {
	b.mu.Lock()
	defer b.mu.Unlock()
	s, basePlan := b.snapshot(), b.plan
	// With AgentsKnown false, the plan leaves the committed claims where they are.
	s.IgnoreOfferTTL, s.AgentsKnown = true, false
	s.Uncommitted = planner.Uncommitted{} // users are shown only what is committed
	return s.View, s.Agents, func() *planner.Plan {
		b.explainMu.Lock()
		defer b.explainMu.Unlock()
		e := &b.explanation
		sameInput := e.plan != nil && e.basePlan == basePlan && e.agents == s.Agents && e.plan.Index() == s.View.Index()
		if !sameInput || s.Now.Sub(e.madeAt) >= explanationTTL {
			*e = explanationCache{planner.Make(s), basePlan, s.Agents, s.Now}
		}
		return e.plan
	}
}
