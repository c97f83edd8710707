package dispatcher

import (
	"context"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/planner"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

const (
	// launchesPerPlan limits the launches planned from one view of the state, so that a more urgent driver
	// submitted in the meantime does not wait long.
	launchesPerPlan = 4096
	// recheckEvery is how often a full plan is made even though no driver fits any offer, because a driver may
	// be able to claim room.
	recheckEvery = time.Second
	// leavingRefuse limits how long an agent in maintenance is refused, because Mesos does not lift a refusal when
	// the window ends or is canceled. Applications refuse such agents for as long.
	leavingRefuse = 5 * time.Second
	// rejectsPerStep limits the drivers rejected in one step, because each takes a log entry.
	rejectsPerStep = 16
	reasonLimit    = 4 << 10 // bytes
)

// driverPolicy matches waiting drivers with offers.
type driverPolicy struct {
	leader  *Leader
	session *framework.Session

	last     decision
	planning *planning // nil unless a plan is being made
	lost     lostAgents
	noted    int  // the session's offer count when offers were last recorded
	secrets  bool // all members support driver secrets; never reverts
}

// decision is the latest plan, minus the accepts already carried out. Least and Wake also cover drivers
// submitted since.
type decision struct {
	planner.DriverDecisions
	claimants []string  // the drivers that wait with a claim
	at        time.Time // in log time
	offers    int       // the session's offer count at that time
	stale     bool      // the queue must be rescanned, even without a new offer
	revived   bool      // offers have become useful for a reason that the plan does not know
	fresh     bool      // Place has not acted on it yet
}

func (d *decision) unfinished() bool { return len(d.Accepts)+len(d.Rejects) > 0 }

func newDriverPolicy(l *Leader, s *framework.Session) *driverPolicy {
	return &driverPolicy{leader: l, session: s}
}

// StatusCommitted notes that Mesos has reported on a task. The changes say what became of its driver.
func (p *driverPolicy) StatusCommitted(st *mesos.TaskStatus, _ *fsmpb.StatusResult) {
	p.leader.unreconciledRuns.markReconciled(st.TaskID.Value)
}

// HandleFailure forgets a lost agent. Mesos reports each of its tasks separately.
func (p *driverPolicy) HandleFailure(e scheduler.EventFailure) {
	if e.ExecutorID == "" {
		p.lost.add(p.leader.svc, e.AgentID, p.leader.board.ForgetAgent(e.AgentID))
	}
}

// Drain changes nothing: drivers cannot move, so they run until they end, or until the
// operator takes the agent down. Supervised ones are then started elsewhere.
func (*driverPolicy) Drain(context.Context, map[string]time.Time) (bool, error) { return false, nil }

// Close leaves the drivers to the next session, which may be another node's.
func (p *driverPolicy) Close() {
	if p.planning != nil {
		<-p.planning.done
	}
	p.lost.record(p.leader.svc)
	p.leader.m.unplaced.Set(0)
	// The board also ends a round by itself, after a timeout.
	p.leader.board.EndRound()
}

// Subscribed discards the plan, because a new subscription starts without offers.
func (p *driverPolicy) Subscribed(context.Context) error {
	// stillOffered would drop the remaining launches too.
	p.last = decision{DriverDecisions: planner.DriverDecisions{Hold: p.last.Hold}, stale: true}
	p.leader.board.EndRound()
	if p.planning != nil {
		p.planning.obsolete = true
	}
	p.leader.unreconciledRuns.reset(p.leader.svc.state.View(), p.leader.svc.cfg.Clock().Add(awaitStatusFor))
	return nil
}

// Rescan schedules a scan of the whole queue.
func (p *driverPolicy) Rescan() {
	p.last.stale = true
	p.leader.needs.reset() // cached drivers may have finished unnoticed
	p.revive()
	p.leader.findFailures()
}

// Changed updates the plan for a state change, such as a new driver to place.
func (p *driverPolicy) Changed(_ context.Context, c *fsm.Change) error {
	p.lost.record(p.leader.svc)
	if c.Driver != nil && (c.Event == fsm.EventRetry || c.Event == fsm.EventFailed) {
		p.leader.noteFailure(c.TaskID)
	}
	if p.awaitsPlan() {
		p.planning.changes = append(p.planning.changes, *c)
	} else {
		p.amend(c)
	}
	return nil
}

// amend applies a change to the latest plan.
func (p *driverPolicy) amend(c *fsm.Change) {
	p.noteRoom(c)
	switch d := c.Driver; {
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
		// Leader.claimsChanged has the same effect, once the board has noticed.
		if slices.Contains(p.last.claimants, d.ID) { // what was kept for it is free for others
			p.last.stale = true
			p.revive()
		}
	}
}

// noteRoom notes changes that may let drivers be launched which a limit or a claim has held back.
func (p *driverPolicy) noteRoom(c *fsm.Change) {
	launched := c.Executor != nil && c.Event == fsm.EventLaunch
	freed := c.Driver != nil && fsm.DriverState(c.From).Active() && !c.Driver.State.Active() ||
		c.Executor != nil && c.Executor.State.Terminal() || c.Kind == fsm.ChangeApp
	if launched || freed {
		p.leader.board.CatchUp()
	}
	switch {
	case c.Kind == fsm.ChangeQuota, (freed || launched) && p.last.NumOverLimit > 0:
		p.last.stale = true
		p.revive()
	case (freed || launched) && p.last.NumBlocked > 0: // an executor that is launched is no longer owed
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

// Place matches drivers to offers. Plans are made in the background and committed one log entry per call, so that
// they do not delay status updates and kills.
func (p *driverPolicy) Place(ctx context.Context) (framework.Demand, error) {
	p.lost.record(p.leader.svc)
	if p.session.KnowsAllTasks() && p.leader.unreconciled.Load() != 0 {
		seq := p.leader.unreconciled.Swap(0)
		if _, err := p.leader.expireDue(ctx, p.session.Writer()); err != nil { // before a plan can launch them
			p.leader.unreconciled.Store(seq)
			return framework.DemandNone, err
		}
		p.last.stale = true
		p.revive()
	}
	if p.awaitsPlan() {
		return framework.DemandPending, nil
	}
	if !p.last.fresh && !p.last.unfinished() {
		return p.decide(ctx), nil
	}
	p.last.fresh = false
	if err := p.carryOutPart(ctx); err != nil {
		return framework.DemandNone, err
	}
	p.session.WakeIn(0) // for the next part, or for whatever has happened since the plan was begun
	if p.last.unfinished() {
		return framework.DemandNow, nil
	}
	p.leader.board.EndRound()
	if p.last.stale = p.last.stale || p.last.More; p.last.stale || p.last.revived || p.last.NumUnplaced > 0 {
		return framework.DemandNow, nil
	}
	return framework.DemandLater, nil
}

// carryOutPart carries out the next part of the plan.
func (p *driverPolicy) carryOutPart(ctx context.Context) error {
	n := min(len(p.last.Rejects), rejectsPerStep)
	for _, r := range p.last.Rejects[:n] {
		if err := p.reject(ctx, r.DriverID, r.Reason); err != nil {
			return err
		}
	}
	p.last.Rejects = p.last.Rejects[n:]
	return p.launchPart(ctx)
}

// decide begins a new plan, unless it is clear that nothing can be placed.
func (p *driverPolicy) decide(ctx context.Context) framework.Demand {
	svc, now := p.leader.svc, p.now()
	offers, received := p.session.Offers(), p.session.OffersReceived()
	if received != p.noted {
		p.noted = received
		p.leader.board.ObserveOffers(offers)
		p.leader.fresh.received()
	}
	refresh := p.leader.fresh.wanted.Swap(false)
	if refresh {
		p.revive()
	}
	counts := svc.state.Counts()
	waiting := counts.Waiting + counts.Retrying
	p.countUnplaced(min(p.last.NumUnplaced, waiting)) // some may have been killed since the last plan
	if waiting == 0 {
		p.decline("no driver waits", framework.OfferIDs(offers))
		if received == 0 || refresh || p.leader.board.WantsOffers() { // the offers show which agents exist; see Leader.explain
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
	if received == p.last.offers && !p.last.stale {
		// There are no offers, or only offers from held agents. The queue may be long, so don't scan it for
		// every submission.
		return framework.DemandNow
	}
	p.last.offers = received
	offers = p.declineLeaving(offers)
	if !p.last.stale && p.last.Hold.DriverID == "" && now.Sub(p.last.at) < recheckEvery && p.last.MinNeed.FitsNowhere(offers) {
		p.decline("no driver fits", framework.OfferIDs(offers))
		return framework.DemandNow
	}
	p.beginPlan(ctx, offers, now)
	return framework.DemandPending
}

func (p *driverPolicy) countUnplaced(n int) {
	p.last.NumUnplaced = n
	p.leader.m.unplaced.Set(float64(n))
}

// declineLeaving declines offers from agents with scheduled maintenance, which a driver would not survive, and
// returns the rest.
func (p *driverPolicy) declineLeaving(offers []mesos.Offer) []mesos.Offer {
	leaves := func(o mesos.Offer) bool { return o.Unavailability != nil }
	if !slices.ContainsFunc(offers, leaves) {
		return offers
	}
	leaving := slices.DeleteFunc(slices.Clone(offers), func(o mesos.Offer) bool { return !leaves(o) })
	p.declineFor(min(p.leader.svc.cfg.RejectOffer, leavingRefuse), "agent goes down for maintenance", framework.OfferIDs(leaving))
	return p.session.Offers()
}

func (p *driverPolicy) decline(why string, ids []string) {
	p.declineFor(p.leader.svc.cfg.RejectOffer, why, ids)
}

func (p *driverPolicy) declineFor(refuse time.Duration, why string, ids []string) {
	p.session.Decline(refuse, ids...)
	p.leader.m.Declines.WithLabelValues(why).Add(float64(len(ids)))
}

func (p *driverPolicy) reject(ctx context.Context, id, reason string) error {
	if d, found := p.leader.svc.state.Driver(id); found {
		reason = p.leader.svc.redact(d.Spec, reason)
	}
	p.leader.logger.Warn("driver can never be launched", "driver", id, "reason", reason)
	_, err := p.session.Writer().Write(ctx, fsm.NumberRejectDriver, &fsmpb.RejectDriver{DriverId: id, Reason: fsm.Clip(reason, reasonLimit)})
	return err
}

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
