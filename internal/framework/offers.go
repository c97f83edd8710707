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

// DefaultRefusal is the refusal duration that selects Mesos' default of 5 s.
const DefaultRefusal time.Duration = -1

// inverseRefuse is how long Mesos waits before it repeats an inverse offer to a framework that still has tasks on
// the agent.
const inverseRefuse = 2 * time.Minute

// offers tracks the offers that the framework holds, and what Mesos has been told about the rest. While one
// framework holds an offer, no other is offered those resources, so a failed DECLINE is retried for as long as the
// subscription lasts.
type offers struct {
	held     []mesos.Offer              // its elements are never changed, so a policy may keep reading them
	gone     []string                   // used, declined or rescinded since the last sweep
	declined map[time.Duration][]string // not sent yet, keyed by refusal duration

	wanted     bool // offers that Mesos withholds may be useful
	heldBack   bool // Mesos may be withholding offers other than those declined as unfit
	suppressed bool
	revived    time.Time // time of the last REVIVE
	reviveAt   time.Time // when withheld offers become useful
	idleSince  time.Time
}

// reset prepares for a new subscription, with no offers. Mesos sends none before the first REVIVE (see
// scheduler.Config.Suppressed), so a framework without demand costs nothing. That REVIVE also clears the previous
// leader's filters, which Mesos keeps if that leader was still connected.
func (o *offers) reset() { *o = offers{wanted: true, heldBack: true, suppressed: true} }

// add stores new offers. It clears an offer's Unavailability unless the maintenance is imminent.
func (o *offers) add(offers []mesos.Offer, now time.Time) {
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

func (o *offers) remove(ids ...string) { o.gone = append(o.gone, ids...) }

// sweep drops the offers that were removed, in one pass.
func (o *offers) sweep() {
	ids := o.gone
	if o.gone = nil; len(ids) == 0 {
		return
	}
	gone := make(map[string]struct{}, len(ids))
	for _, id := range ids {
		gone[id] = struct{}{}
	}
	kept := make([]mesos.Offer, 0, max(len(o.held)-len(gone), 0))
	for i := range o.held {
		if _, found := gone[o.held[i].ID.Value]; !found {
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

// OfferIDs returns the ids of offers.
func OfferIDs(offers []mesos.Offer) []string {
	ids := make([]string, len(offers))
	for i := range offers {
		ids[i] = offers[i].ID.Value
	}
	return ids
}

// OffersReceived returns how many offers have arrived so far, so that a policy can
// detect new ones.
func (s *Session) OffersReceived() int { return s.received }

// Decline returns offers to Mesos. Mesos offers their resources again after refuse, or
// after Revive.
func (s *Session) Decline(refuse time.Duration, ids ...string) {
	s.offers.heldBack = s.offers.heldBack || refuse != 0 && len(ids) > 0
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

// Revive asks for the offers that Mesos withholds.
func (s *Session) Revive() { s.offers.wanted = true }

// ResourcesFreed reports that resources have become free. Mesos offers them at its next allocation, up to a
// second later, or after a REVIVE.
func (s *Session) ResourcesFreed() { s.offers.wanted, s.offers.heldBack = true, true }

// ReviveIn is like Revive, but takes effect after d.
func (s *Session) ReviveIn(d time.Duration) { s.offers.reviveAt = s.engine.cfg.Clock().Add(d) }

// settle sends the policy's decisions about offers, and adapts the flow of offers to
// its demand.
func (s *Session) settle(ctx context.Context, demand Demand) {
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
			o.reviveAt, o.wanted = time.Time{}, true
		}
	}
	switch demand {
	case DemandNone:
		s.suppress(ctx, now)
	case DemandLater:
		o.idleSince, o.wanted = time.Time{}, false
	case DemandNow:
		o.idleSince = time.Time{}
		s.revive(ctx, now)
	}
}

// revive asks for the offers that Mesos is withholding, at most once per ReviveEvery.
func (s *Session) revive(ctx context.Context, now time.Time) {
	o, cfg := &s.offers, &s.engine.cfg
	if !o.suppressed && (!o.wanted || !o.heldBack) {
		o.wanted = false
		return
	}
	if wait := o.revived.Add(cfg.ReviveEvery).Sub(now); wait > 0 {
		s.WakeIn(wait)
		return
	}
	if err := s.mesos.Revive(ctx); err != nil {
		s.log.Debug("offers were not revived; retrying", "error", err)
		s.WakeIn(cfg.ReviveEvery)
		return
	}
	cfg.Metrics.revives.Inc()
	o.revived, o.wanted, o.heldBack, o.suppressed = now, false, false, false
}

// suppress stops the offers once there has been no demand for a while.
func (s *Session) suppress(ctx context.Context, now time.Time) {
	o, cfg := &s.offers, &s.engine.cfg
	o.wanted = false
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

// answerInverse responds to inverse offers, which announce maintenance. If a call is lost, Mesos asks again.
func (s *Session) answerInverse(ctx context.Context) error {
	if len(s.inverse) == 0 {
		return nil
	}
	var near, far []string // ids of the inverse offers
	agents := make(map[string]time.Time)
	for i := range s.inverse {
		o := &s.inverse[i]
		if mesosutil.InMaintenance(&o.Unavailability, s.engine.cfg.Clock()) {
			near = append(near, o.OfferID.Value)
			agents[o.AgentID.GetValue()] = mesosutil.MaintenanceStart(&o.Unavailability)
		} else {
			far = append(far, o.OfferID.Value)
		}
	}
	s.inverse = nil
	send := func(answer func(context.Context, []string, time.Duration) error, ids []string) {
		if len(ids) == 0 {
			return
		}
		if err := answer(ctx, ids, inverseRefuse); err != nil {
			s.log.Debug("inverse offers were not answered; mesos will ask again", "error", err)
		}
	}
	answer := s.mesos.DeclineInverse
	if len(near) > 0 {
		leaves, err := s.policy.Drain(ctx, agents)
		if err != nil {
			return err
		}
		s.log.Info("agents are going down for maintenance", "agents", agents, "tasks_end_before", leaves)
		if leaves {
			answer = s.mesos.AcceptInverse
		}
	}
	send(answer, near)
	send(s.mesos.DeclineInverse, far)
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

// Launch launches tasks whose intents are committed. Tasks that Mesos did not accept
// are recorded as dropped.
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
		s.offers.heldBack = s.offers.heldBack || a.RefuseFor != 0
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

func (s *Session) droppedStatus(task, agentID string, why error) *fsm.Status {
	return &fsm.Status{
		TaskId: task, State: int32(fsm.TaskDropped), AgentId: agentID, Message: fsm.Clip("not sent to Mesos: "+why.Error(), messageLimit),
		Timestamp: float64(s.engine.cfg.Clock().UnixMilli()) / 1000,
	}
}
