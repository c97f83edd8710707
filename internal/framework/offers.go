package framework

import (
	"context"
	"slices"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// This file keeps a session's offers, and controls their flow; launch.go accepts them. Mesos has two ways to withhold
// offers from a framework: a DECLINE or an ACCEPT installs a filter on the unused resources for a refusal duration, and
// SUPPRESS stops all offers. REVIVE ends both. The session tracks which of them may apply, so that it sends REVIVE only
// if that can bring new offers.

// DefaultRefusal is the refusal duration that selects Mesos' default of 5 s.
const DefaultRefusal time.Duration = -1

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
	filtered   bool      // Mesos may withhold offers, other than because of DeclineUnusable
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
	o.sweep()
	if len(o.held) == 0 {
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
	o.removed = nil
	if len(ids) == 0 {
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
		o.idleSince = time.Time{}
		o.wantRevive = false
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
	o.revivedAt = now
	o.wantRevive = false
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
	// An offer that is already on its way will clear suppressed, and the next Revive must still send REVIVE.
	o.suppressed, o.filtered = true, true
}
