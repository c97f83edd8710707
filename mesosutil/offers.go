package mesosutil

import (
	"fmt"
	"strings"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
)

// This file has the rules for offers that a scheduler does not use: how long Mesos should withhold the declined
// resources, and when an agent's maintenance rules out new work.

// DefaultRefuse is Spark's default for `spark.mesos.rejectOfferDuration`.
const DefaultRefuse = 120 * time.Second

// RefuseDurations are how long Mesos withholds declined resources from a scheduler, by the reason
// for declining.
type RefuseDurations struct {
	Offer            time.Duration // `spark.mesos.rejectOfferDuration`
	UnmetConstraints time.Duration // `spark.mesos.rejectOfferDurationForUnmetConstraints`
	ReachedMaxCores  time.Duration // `spark.mesos.rejectOfferDurationForReachedMaxCores`
}

// NewRefuseDurations applies the defaults: offer defaults to DefaultRefuse, and the other two
// default to offer.
func NewRefuseDurations(offer, unmetConstraints, reachedMaxCores *time.Duration) RefuseDurations {
	d := RefuseDurations{Offer: DefaultRefuse}
	if offer != nil {
		d.Offer = *offer
	}
	d.UnmetConstraints, d.ReachedMaxCores = d.Offer, d.Offer
	if unmetConstraints != nil {
		d.UnmetConstraints = *unmetConstraints
	}
	if reachedMaxCores != nil {
		d.ReachedMaxCores = *reachedMaxCores
	}
	return d
}

// RefuseFilters returns the filter with which a DECLINE or ACCEPT asks Mesos to withhold the unused resources for d. If
// d is nil, it returns nil, which selects Mesos' own default of five seconds.
func RefuseFilters(d *time.Duration) *mesos.Filters {
	if d == nil {
		return nil
	}
	return mesos.OptionalFilters(mesos.RefuseSeconds(max(*d, 0)))
}

// DeclineText describes a declined offer for a debug log, in Spark's words:
//
//	Declining offer: <id> with attributes: <a> mem: <m> cpu: <c> port: <p> for 120 s (reason: <r>)
//
// refuse and reason are omitted if nil or empty.
func DeclineText(offer *mesos.Offer, reason string, refuse *time.Duration) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Declining offer: %s with attributes: %s mem: %g cpu: %g port: %s",
		offer.ID.Value, AttributesText(offer.Attributes),
		ScalarSum(offer.Resources, "mem"), ScalarSum(offer.Resources, "cpus"),
		rangesText(RangeValues(offer.Resources, PortsResource)))
	if refuse != nil {
		fmt.Fprintf(&b, " for %g s", refuse.Seconds())
	}
	if reason != "" {
		fmt.Fprintf(&b, " (reason: %s)", reason)
	}
	return b.String()
}

// MaintenanceNotice is how long before its maintenance an agent stops getting new work.
const MaintenanceNotice = time.Hour

// InMaintenance reports whether an agent with the unavailability u should get no new work. That is the case from
// MaintenanceNotice before the maintenance begins until it ends, or indefinitely if u has no duration. After the end,
// the agent is used again even if operators forget to remove the schedule.
func InMaintenance(u *mesos.Unavailability, now time.Time) bool {
	if u == nil {
		return false
	}
	begin := MaintenanceStart(u)
	return !now.Before(begin.Add(-MaintenanceNotice)) &&
		(u.Duration == nil || now.Before(begin.Add(time.Duration(u.Duration.Nanoseconds))))
}

// MaintenanceStart returns when an unavailability begins.
func MaintenanceStart(u *mesos.Unavailability) time.Time { return time.Unix(0, u.Start.Nanoseconds) }
