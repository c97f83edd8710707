package framework

import (
	"context"
	"errors"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file keeps a session's offers, launches tasks on them, and controls their flow. Mesos has two ways to withhold
// offers from a framework: a DECLINE or an ACCEPT installs a filter on the unused resources for a refusal duration, and
// SUPPRESS stops all offers. REVIVE ends both. The session tracks which of them may apply, so that it sends REVIVE only
// if that can bring new offers.

// DefaultRefusal is the refusal duration that selects Mesos' default of 5 s.
const DefaultRefusal time.Duration = -1

// inverseOfferRefusal is how long Mesos waits before it repeats an inverse offer to a framework that still has tasks on
// the agent.
const inverseOfferRefusal = 2 * time.Minute

// offerState tracks the offers that the framework holds, and what Mesos has been told about the rest. While one
// framework holds an offer, no other is offered those resources, so a failed DECLINE is retried for as long as the
// subscription lasts.
type offerState struct {
	// held is in the order of arrival. Its elements are never overwritten, because a policy may still be reading a
	// slice that Session.Offers has returned.
	held     []mesos.Offer
	removed  []string                   // IDs of offers that were used, declined or rescinded since the last sweep
	declined map[time.Duration][]string // IDs whose DECLINE has not been sent yet, by refusal duration

	wantRevive bool      // offers that Mesos withholds may be useful
	filtered   bool      // Mesos may have filters, other than those of DeclineUnusable
	suppressed bool      // Mesos sends no offers until the next REVIVE
	revivedAt  time.Time // time of the last REVIVE
	reviveAt   time.Time // when to set wantRevive; see Session.ReviveIn
	idleSince  time.Time // since when the demand has been DemandNone; zero if it is not
}

// reset prepares for a new subscription, with no offers. Mesos sends none before the first REVIVE (see
// scheduler.Config.Suppressed), so a framework without demand costs nothing. That REVIVE also clears the previous
// leader's filters, which Mesos keeps if that leader was still connected.
func (o *offerState) reset() { *o = offerState{wantRevive: true, filtered: true, suppressed: true} }

// add stores new offers. It clears an offer's Unavailability unless the maintenance is imminent.
func (o *offerState) add(offers []mesos.Offer, now time.Time) {
	o.suppressed = false
	for i := range offers {
		if !mesosutil.InMaintenance(offers[i].Unavailability, now) {
			offers[i].Unavailability = nil
		}
	}
	if o.sweep(); len(o.held) == 0 {
		o.held = slices.Clip(offers)
	} else {
		o.held = append(o.held, offers...)
	}
}

// remove marks offers as no longer held. They stay in held until the next sweep.
func (o *offerState) remove(ids ...string) { o.removed = append(o.removed, ids...) }

// sweep drops the removed offers from held in one pass. It builds a new slice, and leaves the old one intact for its
// readers.
func (o *offerState) sweep() {
	ids := o.removed
	if o.removed = nil; len(ids) == 0 {
		return
	}
	removed := make(map[string]struct{}, len(ids))
	for _, id := range ids {
		removed[id] = struct{}{}
	}
	kept := make([]mesos.Offer, 0, max(len(o.held)-len(removed), 0))
	for i := range o.held {
		if _, found := removed[o.held[i].ID.Value]; !found {
			kept = append(kept, o.held[i])
		}
	}
	o.held = kept
}

// Offers returns the available offers in the order of arrival. An offer that a policy
// neither uses nor declines is available again in the next step. The result must not be modified. It never
// changes, so other goroutines may read it.
func (s *Session) Offers() []mesos.Offer {
	s.offers.sweep()
	return slices.Clip(s.offers.held)
}

// OfferIDs returns the IDs of offers.
func OfferIDs(offers []mesos.Offer) []string {
	ids := make([]string, len(offers))
	for i := range offers {
		ids[i] = offers[i].ID.Value
	}
	return ids
}

// OffersReceived returns how many offers have arrived so far, so that a policy can
// detect new ones.
func (s *Session) OffersReceived() int { return s.offersReceived }

// Decline returns offers to Mesos at the end of the step. Mesos offers their resources again after refuse, or after
// Revive.
func (s *Session) Decline(refuse time.Duration, ids ...string) {
	s.offers.filtered = s.offers.filtered || (refuse != 0 && len(ids) > 0)
	s.DeclineUnusable(refuse, ids...)
}

// DeclineUnusable is like Decline, for agents that the framework could not use even if they were idle. Revive does
// not send a REVIVE if theirs are the only offers being withheld.
func (s *Session) DeclineUnusable(refuse time.Duration, ids ...string) {
	o := &s.offers
	if len(ids) == 0 {
		return
	}
	if o.declined == nil {
		o.declined = make(map[time.Duration][]string)
	}
	o.declined[refuse] = append(o.declined[refuse], ids...)
	o.remove(ids...)
}

// Revive asks for the offers that Mesos withholds. It has an effect only if the policy's next demand, other than
// DemandPending, is DemandNow.
func (s *Session) Revive() { s.offers.wantRevive = true }

// ResourcesFreed is like Revive, but causes a REVIVE even if there are no filters. Mesos would otherwise offer freed
// resources only at its next allocation, up to a second later.
func (s *Session) ResourcesFreed() { s.offers.wantRevive, s.offers.filtered = true, true }

// ReviveIn is like Revive, but takes effect after d.
func (s *Session) ReviveIn(d time.Duration) { s.offers.reviveAt = s.engine.cfg.Clock().Add(d) }

// updateOfferFlow sends the pending DECLINE calls, and then revives or suppresses offers according to the policy's
// demand.
func (s *Session) updateOfferFlow(ctx context.Context, demand Demand) {
	o, now := &s.offers, s.engine.cfg.Clock()
	for refuse, ids := range o.declined {
		if err := s.mesos.Decline(ctx, ids, refuse); err != nil {
			s.log.Debug("offers were not declined; retrying", "error", err)
			s.WakeIn(time.Second)
			continue
		}
		delete(o.declined, refuse)
	}
	if demand == DemandPending {
		return
	}
	o.sweep()
	if !o.reviveAt.IsZero() {
		if wait := o.reviveAt.Sub(now); wait > 0 {
			s.WakeIn(wait)
		} else {
			o.reviveAt, o.wantRevive = time.Time{}, true
		}
	}
	switch demand {
	case DemandNone:
		s.suppress(ctx, now)
	case DemandLater:
		o.idleSince, o.wantRevive = time.Time{}, false
	case DemandNow:
		o.idleSince = time.Time{}
		s.revive(ctx, now)
	}
}

// revive sends REVIVE if offers are suppressed, or if the policy wants offers that a filter may withhold. It sends at
// most one per Timing.ReviveEvery.
func (s *Session) revive(ctx context.Context, now time.Time) {
	o, cfg := &s.offers, &s.engine.cfg
	if !o.suppressed && (!o.wantRevive || !o.filtered) {
		o.wantRevive = false
		return
	}
	if wait := o.revivedAt.Add(cfg.ReviveEvery).Sub(now); wait > 0 {
		s.WakeIn(wait)
		return
	}
	if err := s.mesos.Revive(ctx); err != nil {
		s.log.Debug("offers were not revived; retrying", "error", err)
		s.WakeIn(cfg.ReviveEvery)
		return
	}
	cfg.Metrics.revives.Inc()
	o.revivedAt, o.wantRevive = now, false
	o.filtered, o.suppressed = false, false
}

// suppress sends SUPPRESS once there has been no demand for Timing.SuppressAfter.
func (s *Session) suppress(ctx context.Context, now time.Time) {
	o, cfg := &s.offers, &s.engine.cfg
	o.wantRevive = false
	if o.suppressed {
		return
	}
	if o.idleSince.IsZero() {
		o.idleSince = now
	}
	if wait := o.idleSince.Add(cfg.SuppressAfter).Sub(now); wait > 0 {
		s.WakeIn(wait)
		return
	}
	if err := s.mesos.Suppress(ctx); err != nil {
		s.log.Debug("offers were not suppressed; retrying", "error", err)
		s.WakeIn(cfg.SuppressAfter)
		return
	}
	o.suppressed = true
}

// respondToInverseOffers responds to inverse offers, with which Mesos announces maintenance. Those for imminent
// maintenance are accepted if Policy.Drain says that the tasks will end in time, and all others are declined. If a call
// is lost, Mesos asks again.
func (s *Session) respondToInverseOffers(ctx context.Context) error {
	if len(s.inverseOffers) == 0 {
		return nil
	}
	var imminent, distant []string // IDs of the inverse offers, by how soon their maintenance starts
	agents := make(map[string]time.Time)
	for i := range s.inverseOffers {
		o := &s.inverseOffers[i]
		if mesosutil.InMaintenance(&o.Unavailability, s.engine.cfg.Clock()) {
			imminent = append(imminent, o.OfferID.Value)
			agents[o.AgentID.GetValue()] = mesosutil.MaintenanceStart(&o.Unavailability)
		} else {
			distant = append(distant, o.OfferID.Value)
		}
	}
	s.inverseOffers = nil
	send := func(respond func(context.Context, []string, time.Duration) error, ids []string) {
		if len(ids) == 0 {
			return
		}
		if err := respond(ctx, ids, inverseOfferRefusal); err != nil {
			s.log.Debug("inverse offers were not answered; mesos will ask again", "error", err)
		}
	}
	respond := s.mesos.DeclineInverse
	if len(imminent) > 0 {
		drained, err := s.policy.Drain(ctx, agents)
		if err != nil {
			return err
		}
		s.log.Info("agents are going down for maintenance", "agents", agents, "tasks_end_before", drained)
		if drained {
			respond = s.mesos.AcceptInverse
		}
	}
	send(respond, imminent)
	send(s.mesos.DeclineInverse, distant)
	return nil
}

// Accept describes what to launch on a set of offers from one agent.
type Accept struct {
	OfferIDs      []string
	AgentID, Host string
	Tasks         []mesos.TaskInfo // intents already committed; if empty, the offers are declined
	RefuseFor     time.Duration    // how long Mesos withholds the unused resources
	More          bool             // more tasks would fit on the agent, but not in the call
}

// Launch sends one ACCEPT for each element of accepts. The caller must have committed the intents of all tasks, and
// must return any error from Launch, which ends the session.
//
// If Mesos has certainly not acted on an ACCEPT, Launch commits its tasks as dropped, so that they can be launched
// again. If the outcome is unknown, the call may still arrive, and launching again could start a task twice. Launch
// then returns errFence. The next session subscribes, which makes Mesos reject the old call, and only then reconciles
// the tasks.
func (s *Session) Launch(ctx context.Context, accepts []Accept) error {
	if err := s.engine.failpoint(ctx, FailIntentCommitted); err != nil {
		return err
	}
	var dropped []*fsm.Status
	for _, a := range accepts {
		if len(a.Tasks) == 0 {
			s.Decline(0, a.OfferIDs...)
			continue
		}
		s.offers.remove(a.OfferIDs...)
		if a.More { // an offer can be accepted only once, so ask for a new one for the rest
			a.RefuseFor = 0
			s.ResourcesFreed()
		}
		s.offers.filtered = s.offers.filtered || a.RefuseFor != 0
		err := s.mesos.Accept(ctx, a.OfferIDs, a.Tasks, a.RefuseFor)
		var call *mesosutil.CallError
		switch {
		case err == nil:
			for i := range a.Tasks {
				s.log.Log(ctx, s.engine.cfg.TaskLogLevel, "launched", "task", a.Tasks[i].TaskID.Value, "agent", a.AgentID, "host", a.Host)
			}
			continue
		case ctx.Err() != nil:
			// The code below would end the session too, with a fence or with a write that fails.
			return ctx.Err()
		case !errors.As(err, &call) || !call.NoEffect():
			s.log.Warn("mesos may not have received a launch; resubscribing to be safe", "agent", a.AgentID, "error", err)
			return errFence
		}
		s.log.Info("a launch was not accepted", "agent", a.AgentID, "error", err)
		s.Decline(0, a.OfferIDs...) // Mesos may still count them as offered to us
		for i := range a.Tasks {
			dropped = append(dropped, s.droppedStatus(a.Tasks[i].TaskID.Value, a.AgentID, err))
		}
	}
	if len(dropped) > 0 {
		n, body := s.engine.cfg.Record.StatusCommand(dropped)
		if err := s.Writer().Do(ctx, n, body); err != nil {
			return err
		}
	}
	return s.engine.failpoint(ctx, FailAccepted)
}

// droppedStatus returns the status that records a task whose ACCEPT had no effect.
func (s *Session) droppedStatus(task, agentID string, reason error) *fsm.Status {
	return &fsm.Status{
		TaskId: task, State: int32(fsm.TaskDropped), AgentId: agentID, Message: fsm.Clip("not sent to Mesos: "+reason.Error(), maxStringBytes),
		Timestamp: float64(s.engine.cfg.Clock().UnixMilli()) / 1000,
	}
}
