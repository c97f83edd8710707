package dispatcher

import (
	"context"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// This file has the dispatcher's framework.Policy, which decides when to plan and carries out the plans. The planner
// itself is in internal/planner. Place takes a round through three stages:
//
//   - planIfNeeded starts a plan on another goroutine, unless it is clear that nothing could be launched.
//   - pollPlan adopts the finished plan, declines the offers that it leaves unused, and catches up with the changes
//     that arrived meanwhile.
//   - executeBatch commits and launches the plan in batches (see driver_launch.go).
//
// Place returns while the plan is being made and after each batch, so a long queue delays no status update or kill.

const (
	// maxLaunchesPerPlan limits the launches planned from one view of the state, so that a more urgent driver
	// submitted in the meantime does not wait long.
	maxLaunchesPerPlan = 4096
	// replanInterval is how often a full plan is made even though no driver fits any offer, because a driver may be
	// able to claim room.
	replanInterval = time.Second
	// maxMaintenanceRefusal limits how long an agent in maintenance is refused, because Mesos does not lift a refusal
	// when the window ends or is canceled. Applications refuse such agents for as long.
	maxMaintenanceRefusal = 5 * time.Second
	// maxRejectsPerStep limits the drivers rejected in one step, because each takes a log entry.
	maxRejectsPerStep = 16
	// maxReasonBytes limits the stored reason of a rejection.
	maxReasonBytes = 4 << 10
)

// driverPolicy implements framework.Policy: it matches waiting drivers with offers. Each session of the engine has its
// own. The engine never calls its methods concurrently, so it needs no lock.
type driverPolicy struct {
	leader  *Leader
	session *framework.Session

	last           decision     // the latest plan, as far as it has not been carried out
	pending        *pendingPlan // nil unless a plan is being made
	lost           lostAgents   // not in the journal yet
	observedOffers int          // Session.OffersReceived when the offers were last passed to the board
}

// decision is the latest plan, minus the accepts and rejects that have been carried out. applyChange keeps its MinNeed
// and ReplanAt up to date with the drivers that have been queued since.
type decision struct {
	planner.DriverDecisions
	claimants      []string  // ids of the drivers that wait with a claim
	plannedAt      time.Time // when the plan was begun, in log time
	offersReceived int       // Session.OffersReceived when the offers were last considered
	stale          bool      // the queue must be rescanned, even without a new offer
	revived        bool      // offers have become useful for a reason that the plan does not know
	justAdopted    bool      // Place has not acted on the plan yet
}

// unfinished reports whether the plan has launches or rejections left to carry out.
func (d *decision) unfinished() bool { return len(d.Accepts)+len(d.Rejects) > 0 }

// StatusCommitted records that Mesos has reported on a task, which schedules may be waiting for. The effect of the
// status on its driver arrives separately, through Changed.
func (p *driverPolicy) StatusCommitted(st *mesos.TaskStatus, res *fsmpb.StatusResult) {
	p.leader.unreconciledRuns.markReconciled(st.TaskID.Value)
	p.leader.spared.observe(st.TaskID.Value, fsm.TaskState(st.GetState()), res)
}

// HandleFailure forgets a lost agent, and queues it for the journal. Its drivers need nothing here, because Mesos
// reports each of their tasks separately.
func (p *driverPolicy) HandleFailure(e scheduler.EventFailure) {
	if e.ExecutorID == "" {
		p.lost.add(p.leader.svc, e.AgentID, p.leader.board.ForgetAgent(e.AgentID))
	}
}

// Drain changes nothing: drivers cannot move, so they run until they end, or until the
// operator takes the agent down. Supervised ones are then started elsewhere.
func (*driverPolicy) Drain(context.Context, map[string]time.Time) (bool, error) { return false, nil }

// Close waits for a plan that is still being made, and discards it. The drivers are left to the next session, which may
// be another node's.
func (p *driverPolicy) Close() {
	if p.pending != nil {
		<-p.pending.done
	}
	p.lost.flush(p.leader.svc)
	p.leader.metrics.unplaced.Set(0)
	// The board also ends a round by itself, after a timeout.
	p.leader.board.EndRound()
}

// Subscribed discards the latest plan except for its offer hold, and any plan that is being made, because a new
// subscription starts without offers. It also starts the wait for the statuses of scheduled runs.
func (p *driverPolicy) Subscribed(context.Context) error {
	// Safety does not depend on this: dropRescinded would drop the remaining launches too.
	p.last = decision{DriverDecisions: planner.DriverDecisions{Hold: p.last.Hold}, stale: true}
	p.leader.board.EndRound()
	if p.pending != nil {
		p.pending.obsolete = true
	}
	p.leader.spared.update(func(s *sparedTasks) { s.ids, s.complete = make(map[string]bool), false })
	p.leader.unreconciledRuns.reset(p.leader.svc.state.View(), p.leader.svc.cfg.Clock().Add(runStatusTimeout))
	return nil
}

// Rescan discards what the policy has derived from changes, because it may have missed some. It schedules a scan of the
// whole queue, and a search for undiagnosed failures.
func (p *driverPolicy) Rescan() {
	p.last.stale = true
	p.leader.needs.reset() // cached drivers may have finished unnoticed
	p.revive()
	p.reviewSpared()
	p.leader.requestFailureSearch()
}

// Changed updates the plan for a change of the state, such as a new driver to place, and queues a failed attempt for
// diagnosis. While a plan is being made, the change is kept until that plan is adopted.
func (p *driverPolicy) Changed(ctx context.Context, c *fsm.Change) error {
	p.lost.flush(p.leader.svc)
	p.leader.requestAgentReview(c)
	if isResume(c) { // a driver that has waited for too long must end before a plan can launch it
		if _, err := p.leader.expireDue(ctx, p.session.Writer()); err != nil {
			return err
		}
	}
	if c.Driver != nil && (c.Event == fsm.EventRetry || c.Event == fsm.EventFailed || c.Event == fsm.EventDropped) {
		p.leader.queueFailure(c.TaskID)
	}
	if p.pollPlan() {
		p.pending.changes = append(p.pending.changes, *c)
	} else {
		p.applyChange(c)
	}
	return nil
}

// applyChange brings the latest plan up to date with a change, without scanning the queue. It asks for offers if a
// driver has become due, and marks the plan as stale if room may have become available to waiting drivers.
func (p *driverPolicy) applyChange(c *fsm.Change) {
	p.observeRoomChange(c)
	switch d := c.Driver; {
	case isResume(c):
		p.Rescan()
	case d == nil:
	case d.State == fsm.DriverQueued || d.State == fsm.DriverRetrying:
		p.last.MinNeed = p.last.MinNeed.With(d)
		if due := time.UnixMilli(d.Due()); !due.After(p.now()) {
			p.revive()
		} else if p.last.ReplanAt.IsZero() || due.Before(p.last.ReplanAt) {
			p.last.ReplanAt = due
		}
	case d.State.Terminal():
		p.leader.needs.forget(d.ID)
		// The room that the driver had claimed is free for others. Leader.claimsChanged has the same effect, but only
		// once the board has noticed.
		if slices.Contains(p.last.claimants, d.ID) {
			p.last.stale = true
			p.revive()
		}
	}
}

// observeRoomChange reacts to changes that may release drivers that a limit or a claim has held back: work that has
// ended, an executor that was launched, a changed quota, and a resumed agent.
func (p *driverPolicy) observeRoomChange(c *fsm.Change) {
	launched := c.Executor != nil && c.Event == fsm.EventLaunch
	driverEnded := c.Driver != nil && fsm.DriverState(c.From).Active() && !c.Driver.State.Active()
	executorEnded := c.Executor != nil && c.Executor.State.Terminal()
	freed := driverEnded || executorEnded || c.Kind == fsm.ChangeApp
	if launched || freed {
		p.leader.board.CatchUp()
	}
	switch {
	case c.Kind == fsm.ChangeQuota, c.Event == fsmpb.JournalAgentResumed, (freed || launched) && p.last.NumOverLimit > 0:
		p.last.stale = true
		p.revive()
	case (freed || launched) && p.last.NumBlocked > 0: // room is no longer set aside for an executor once it is launched
		p.revive()
	}
}

// revive asks for the offers that Mesos withholds, even if the latest plan has placed every driver that it knew.
func (p *driverPolicy) revive() {
	p.last.revived = true
	p.session.Revive()
}

// now returns the log time, in which drivers' waits are measured.
func (p *driverPolicy) now() time.Time { return p.leader.svc.cfg.LogTime() }

// Place advances the current round by one stage, and returns the demand for offers. Plans are made in the background,
// and each call commits at most one batch, so that status updates and kills are not delayed.
func (p *driverPolicy) Place(ctx context.Context) (framework.Demand, error) {
	p.lost.flush(p.leader.svc)
	p.refreshSpared()
	if p.session.KnowsAllTasks() && p.leader.unreconciledSeq.Load() != 0 {
		// The drivers from before this leadership may be launched from here on. First expire those that are past a
		// time limit, so that no plan launches them.
		seq := p.leader.unreconciledSeq.Swap(0)
		if _, err := p.leader.expireDue(ctx, p.session.Writer()); err != nil {
			p.leader.unreconciledSeq.Store(seq)
			return framework.DemandNone, err
		}
		p.last.stale = true
		p.revive()
	}
	if p.pollPlan() {
		return framework.DemandPending, nil
	}
	if !p.last.justAdopted && !p.last.unfinished() {
		return p.planIfNeeded(ctx), nil
	}
	p.last.justAdopted = false
	if err := p.executeBatch(ctx); err != nil {
		return framework.DemandNone, err
	}
	p.session.WakeIn(0) // for the next batch, or for whatever has happened since the plan was begun
	if p.last.unfinished() {
		return framework.DemandNow, nil
	}
	p.leader.board.EndRound()
	p.last.stale = p.last.stale || p.last.More
	if p.last.stale || p.last.revived || p.last.NumUnplaced > 0 {
		return framework.DemandNow, nil
	}
	return framework.DemandLater, nil
}

// executeBatch carries out the next part of the latest plan: up to maxRejectsPerStep rejections, and then one log entry
// of launches.
func (p *driverPolicy) executeBatch(ctx context.Context) error {
	n := min(len(p.last.Rejects), maxRejectsPerStep)
	for _, r := range p.last.Rejects[:n] {
		if err := p.reject(ctx, r.DriverID, r.Reason); err != nil {
			return err
		}
	}
	p.last.Rejects = p.last.Rejects[n:]
	return p.launchBatch(ctx)
}

// planIfNeeded begins a new plan and returns DemandPending, unless it is clear that a plan could launch nothing: no
// driver waits, nothing has changed since the latest plan, or every offer is too small. A plan may scan the whole
// queue, so these shortcuts keep a full cluster with a long queue cheap.
func (p *driverPolicy) planIfNeeded(ctx context.Context) framework.Demand {
	svc, now := p.leader.svc, p.now()
	offers, received := p.session.Offers(), p.session.OffersReceived()
	if received != p.observedOffers {
		p.observedOffers = received
		p.leader.board.ObserveOffers(offers)
		p.leader.refresher.notifyOffers()
	}
	refresh := p.leader.refresher.requested.Swap(false)
	if refresh {
		p.revive()
	}
	counts := svc.state.Counts()
	waiting := counts.Waiting + counts.Retrying
	p.setUnplaced(min(p.last.NumUnplaced, waiting)) // some may have been killed since the last plan
	if waiting == 0 {
		p.decline("no driver waits", framework.OfferIDs(offers))
		// Ask for offers all the same if they are needed to learn which agents exist; see Leader.explain.
		if received == 0 || refresh || p.leader.board.WantsOffers() {
			return framework.DemandNow
		}
		return framework.DemandNone
	}
	if p.leader.claimsChanged.Swap(false) {
		p.last.stale = true
		p.revive()
	}
	if wait := p.last.ReplanAt.Sub(now); wait > 0 {
		p.session.WakeIn(wait)
	} else if !p.last.ReplanAt.IsZero() {
		p.last.stale = true
		p.revive()
	}
	if received == p.last.offersReceived && !p.last.stale {
		// There are no offers, or only offers from held agents. The queue may be long, so don't scan it for
		// every submission.
		return framework.DemandNow
	}
	p.last.offersReceived = received
	offers = p.declineMaintenance(offers)
	planIsCurrent := !p.last.stale && p.last.Hold.DriverID == "" && now.Sub(p.last.plannedAt) < replanInterval
	if planIsCurrent && p.last.MinNeed.FitsNowhere(offers) {
		p.decline("no driver fits", framework.OfferIDs(offers))
		return framework.DemandNow
	}
	p.beginPlan(ctx, offers, now)
	return framework.DemandPending
}

// setUnplaced records the number of due drivers that got no room, in the plan and in the metrics.
func (p *driverPolicy) setUnplaced(n int) {
	p.last.NumUnplaced = n
	p.leader.metrics.unplaced.Set(float64(n))
}

// declineMaintenance declines offers from agents with scheduled maintenance, which a driver would not survive, and
// returns the rest.
func (p *driverPolicy) declineMaintenance(offers []mesos.Offer) []mesos.Offer {
	inMaintenance := func(o mesos.Offer) bool { return o.Unavailability != nil }
	if !slices.ContainsFunc(offers, inMaintenance) {
		return offers
	}
	unusable := slices.DeleteFunc(slices.Clone(offers), func(o mesos.Offer) bool { return !inMaintenance(o) })
	refusalTimeout := min(p.leader.svc.cfg.RejectOffer, maxMaintenanceRefusal)
	p.declineFor(refusalTimeout, "agent goes down for maintenance", framework.OfferIDs(unusable))
	return p.session.Offers()
}

// decline declines offers for Config.RejectOffer.
func (p *driverPolicy) decline(reason string, ids []string) {
	p.declineFor(p.leader.svc.cfg.RejectOffer, reason, ids)
}

// declineFor declines offers, and asks Mesos to withhold their resources for refuse. reason is a label of a metric, so
// it must be a constant.
func (p *driverPolicy) declineFor(refuse time.Duration, reason string, ids []string) {
	p.session.Decline(refuse, ids...)
	p.leader.metrics.Declines.WithLabelValues(reason).Add(float64(len(ids)))
}

// reject ends a driver that can never be launched. The reason is redacted, because it may quote the submission.
func (p *driverPolicy) reject(ctx context.Context, id, reason string) error {
	if d, found := p.leader.svc.state.Driver(id); found {
		reason = p.leader.svc.redact(d.Spec, reason)
	}
	p.leader.logger.Warn("driver can never be launched", "driver", id, "reason", reason)
	cmd := &fsmpb.RejectDriver{DriverId: id, Reason: fsmpb.Clip(reason, maxReasonBytes)}
	_, err := p.session.Writer().Write(ctx, fsmpb.NumberRejectDriver, cmd)
	return err
}

// pendingPlan is a plan that another goroutine is making, from a view and offers that do not change. The plan may be
// out of date when it is done. That is safe, because dropRescinded drops its launches on rescinded offers, and the
// state machine refuses the launches of drivers that no longer wait.
type pendingPlan struct {
	done chan struct{}
	plan *planner.Plan // set before done is closed

	// Only the session's goroutine uses these.
	changes  []fsm.Change // since the plan was begun; applied once the plan is done
	obsolete bool         // the plan's offers belong to an earlier subscription
}

// beginPlan starts a round on the board, on a new goroutine that wakes the engine when the plan is done.
func (p *driverPolicy) beginPlan(ctx context.Context, offers []mesos.Offer, now time.Time) {
	round := planner.Round{Offers: offers, Hold: p.last.Hold, MaxLaunches: maxLaunchesPerPlan}
	p.last.plannedAt = now
	p.last.stale, p.last.revived = false, false
	next := &pendingPlan{done: make(chan struct{})}
	p.pending = next
	go func() {
		next.plan = p.leader.board.BeginRound(ctx, round)
		close(next.done)
		p.leader.engine.Wake()
	}()
}

// pollPlan adopts the pending plan if it is done, and then applies the changes that have arrived meanwhile. It never
// blocks, and reports whether a plan is still being made.
func (p *driverPolicy) pollPlan() (stillPlanning bool) {
	next := p.pending
	if next == nil {
		return false
	}
	select {
	case <-next.done:
	default:
		return true
	}
	p.pending = nil
	// An obsolete plan uses the offers of an earlier subscription, so dropRescinded would drop all its launches.
	if next.obsolete {
		p.leader.board.EndRound()
	} else {
		p.adoptPlan(next.plan)
	}
	for i := range next.changes {
		p.applyChange(&next.changes[i])
	}
	return false
}

// adoptPlan makes a plan the latest one, and declines the offers that it does not use.
func (p *driverPolicy) adoptPlan(plan *planner.Plan) {
	prevBlocked := p.last.NumBlocked
	var claimants []string
	for _, c := range plan.Claims {
		if c.Driver != "" && c.Stage != planner.StageRunning && !c.Launched {
			claimants = append(claimants, c.Driver)
		}
	}
	// A claim has ended. Offers that were declined for its sake may suit the drivers that still wait.
	if len(claimants) < len(p.last.claimants) && plan.NumUnplaced > 0 {
		p.revive()
	}
	p.last.DriverDecisions, p.last.claimants = plan.DriverDecisions, claimants
	p.last.justAdopted = true
	if p.last.NumBlocked > 0 {
		// A declined offer counts as room for executors only for OfferTTL, so have it renewed well before then.
		p.session.ReviveIn(planner.OfferTTL / 3)
	} else if p.last.NumUnplaced > 0 { // the agents on which they fit may not be among these offers
		p.last.NumBlocked = min(prevBlocked, p.last.NumUnplaced)
	}
	p.leader.hold.Store(new(plan.Hold))
	p.setUnplaced(p.last.NumUnplaced)
	p.decline("no driver fits", p.last.Declines)
}
