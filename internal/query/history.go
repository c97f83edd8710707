package query

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

// A list that is given a period also searches the history: the outcomes of jobs whose full records have been deleted. If even some
// outcomes of that period are gone, the list says from when on it is complete.

// ParsePeriod parses the URL parameters since and until. Each is a time in RFC 3339 format, Unix milliseconds, or a date in zone.
// The period includes all of a date.
func ParsePeriod(v url.Values, zone *time.Location) (fsm.Period, error) {
	var ends [2]units.PeriodEnd
	for i, name := range []string{"since", "until"} {
		text := v.Get(name)
		if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
			ends[i].Time = time.UnixMilli(ms)
		} else if text != "" && ends[i].UnmarshalText([]byte(text)) != nil {
			return fsm.Period{}, fmt.Errorf("%s must be a time such as 2026-01-31T12:00:00Z, a date, or milliseconds since 1970", name)
		}
	}
	since, until := units.HalfOpenPeriod(ends[0], ends[1], zone)
	var p fsm.Period
	if !since.IsZero() {
		p.SinceMs = max(since.UnixMilli(), 1) // 0 would mean that no period is given
	}
	if !until.IsZero() {
		p.UntilMs = max(until.UnixMilli(), 1)
	}
	return p, nil
}

// searchesHistory reports whether q has a period, and can match a driver that has ended.
func (q DriverQuery) searchesHistory() bool {
	return q.Period != fsm.Period{} && q.Stuck == nil && (len(q.States) == 0 || slices.ContainsFunc(q.States, fsm.DriverState.Terminal))
}

// CompleteSince returns nil unless q reaches further back than the history in v. Then it returns the time from which on no
// submission is missing.
func (q DriverQuery) CompleteSince(v *fsm.View) *time.Time {
	if !q.searchesHistory() {
		return nil
	}
	forgotten := v.Forgotten()
	if len(q.Labels) > 0 {
		return completeSince(q.Period, max(forgotten.DriverMs, forgotten.LabelsMs))
	}
	return completeSince(q.Period, forgotten.DriverMs)
}

// completeSince returns the time after forgottenMs, or nil if p begins no earlier or nothing is forgotten.
func completeSince(p fsm.Period, forgottenMs int64) *time.Time {
	if forgottenMs == 0 || p.SinceMs > forgottenMs {
		return nil
	}
	return OptionalTime(forgottenMs + 1)
}

// maxAppOutcomes is how many outcomes of applications a page has.
const maxAppOutcomes = 1000

// AppQuery selects the applications of a period.
type AppQuery struct {
	fsm.Period
	Before  uint64                    // NextCursor of the previous page, or 0
	Matches func(*api.AppStatus) bool // a further filter for outcomes; may be nil
}

// Page returns a page of applications, in order of registration. kept has those with a full record in v, and may be modified.
// They are all on the first page. Without a period, the result is kept itself.
func (q AppQuery) Page(v *fsm.View, kept api.AppList) api.AppList {
	if q.Period == (fsm.Period{}) {
		return kept
	}
	out := api.AppList{CompleteSince: completeSince(q.Period, v.Forgotten().AppMs)}
	out.Applications = slices.DeleteFunc(kept.Applications, func(a api.AppStatus) bool {
		return q.Before != 0 || !q.Contains(a.RegisteredAt.UnixMilli())
	})
	limit := len(out.Applications) + maxAppOutcomes
	v.AppOutcomes(q.Period, q.Before, func(position uint64, a *fsm.App) bool {
		if len(out.Applications) == limit {
			out.NextCursor = strconv.FormatUint(position+1, 10)
			return false
		}
		if status := appOutcome(a); q.Matches == nil || q.Matches(&status) {
			out.Applications = append(out.Applications, status)
		}
		return true
	})
	slices.SortStableFunc(out.Applications, func(a, b api.AppStatus) int { return a.RegisteredAt.Compare(b.RegisteredAt) })
	return out
}

// appOutcome converts the outcome of an application to its API form.
func appOutcome(a *fsm.App) api.AppStatus {
	return api.AppStatus{
		ID: a.ID, ApplicationID: a.Framework.ID, Name: a.Summary.GetName(), Labels: a.Summary.GetLabels(), State: api.AppStopped,
		RegisteredBy: Redact(a.RegisteredBy), Queue: a.Owner.GetQueue(), Reason: Redact(a.StopReason), Cost: AppCost(a),
		RegisteredAt: Time(a.RegisteredMs), StoppedAt: OptionalTime(a.StoppedMs), HeardAt: Time(cmp.Or(a.StoppedMs, a.RegisteredMs)),
		Totals: []api.ProfileTotal{}, Exclusions: []api.AppExclusion{}, Forgotten: true,
	}
}
