package dispatcher

import (
	"context"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
)

// planning is a plan that another goroutine is making, from a view and offers that do not change. The plan may
// be out of date when it is done: stillOffered drops its launches on rescinded offers, and Apply refuses those of
// drivers that no longer wait.
type planning struct {
	done chan struct{}
	plan *planner.Plan // set before done is closed

	// Only the session's goroutine uses these.
	changes  []fsm.Change // since the plan was begun; their effect depends on it
	obsolete bool         // its offers belong to an earlier subscription
}

// beginPlan starts to make a plan in the background. The session takes a step when it is done.
func (p *driverPolicy) beginPlan(ctx context.Context, offers []mesos.Offer, now time.Time) {
	round := planner.Round{Offers: offers, Hold: p.last.Hold, MaxLaunches: launchesPerPlan}
	p.last.at, p.last.stale, p.last.revived = now, false, false
	next := &planning{done: make(chan struct{})}
	p.planning = next
	go func() {
		next.plan = p.leader.board.BeginRound(ctx, round)
		close(next.done)
		p.leader.engine.Wake()
	}()
}

// awaitsPlan reports whether a plan is still being made. If one is done, it becomes the latest plan.
func (p *driverPolicy) awaitsPlan() bool {
	next := p.planning
	if next == nil {
		return false
	}
	select {
	case <-next.done:
	default:
		return true
	}
	p.planning = nil
	// An obsolete plan uses the offers of an earlier subscription, so stillOffered would drop its launches too.
	if next.obsolete {
		p.leader.board.EndRound()
	} else {
		p.adopt(next.plan)
	}
	for i := range next.changes {
		p.amend(&next.changes[i])
	}
	return false
}

// adopt makes a plan the latest one, and declines the offers that it does not use.
func (p *driverPolicy) adopt(plan *planner.Plan) {
	reserved := p.last.NumBlocked
	var claimants []string
	for _, c := range plan.Claims {
		if c.Driver != "" && c.Stage != planner.StageRunning && !c.Launched {
			claimants = append(claimants, c.Driver)
		}
	}
	if len(claimants) < len(p.last.claimants) && plan.NumUnplaced > 0 { // offers were declined for the sake of a claim
		p.revive()
	}
	p.last.DriverDecisions, p.last.claimants = plan.DriverDecisions, claimants
	p.last.fresh = true
	if p.last.NumBlocked > 0 {
		p.session.ReviveIn(planner.OfferTTL / 3)
	} else if p.last.NumUnplaced > 0 { // the agents on which they fit may not be among these offers
		p.last.NumBlocked = min(reserved, p.last.NumUnplaced)
	}
	p.leader.hold.Store(new(plan.Hold))
	p.countUnplaced(p.last.NumUnplaced)
	p.decline("no driver fits", p.last.Declines)
}
