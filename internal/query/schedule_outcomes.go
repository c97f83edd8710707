package query

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/units"
)

// This file lists what has become of each of a schedule's times. No single place in the state has that list. The
// schedule's schedule.Record has entries for single times, and spans that give one outcome to all times of an
// outage or a pause. The drivers of its runs show what is waiting or running now. The functions here expand the spans
// with their cron expressions, and lay the entries and the runs over them. All int64 times are Unix milliseconds.

// MaxScheduleTimes is the maximum number of times on a page of outcomes.
const MaxScheduleTimes = 10_000

// SchedulePeriod selects the latest Limit times from From to To, inclusive.
type SchedulePeriod struct {
	From  time.Time // zero: the first recorded time
	To    time.Time // zero: no end
	Limit int       // 0: schedule.MaxRuns
}

// MissingTimes reports whether a backfill of the missing times runs a time whose outcome has this name in the API.
func MissingTimes(name string) bool {
	for o := range schedule.Uncertain { // all outcomes before the last, which is not missing
		if o.String() == name {
			return o.Missing()
		}
	}
	return false
}

// ScheduleOutcomes returns the times of a period that have come by now or were requested, in order, with their outcomes. If
// there are more than p.Limit, it returns the latest, and sets Earlier to the one before them. An error means that the
// schedule's time zone or one of its expressions cannot be parsed.
func ScheduleOutcomes(v *fsm.View, s *fsm.Schedule, p SchedulePeriod, now time.Time) (api.ScheduleOutcomes, error) {
	out := api.ScheduleOutcomes{Timezone: s.Timezone, Times: []api.TimeOutcome{}}
	zone, err := ScheduleZone(s)
	if err != nil {
		return out, err
	}
	r := schedule.DecodeRecord(v.Outcomes(s, now.UnixMilli()))
	all := singleTimes(v, s, r)
	fromMs, toMs := max(p.From.UnixMilli(), 1), int64(fsmpb.MaxTimeMs)
	limit := cmp.Or(p.Limit, schedule.MaxRuns)
	if p.From.IsZero() {
		fromMs = slices.Min(append(slices.Collect(maps.Keys(all)), r.Forgotten.ToMs+1))
	}
	if !p.To.IsZero() {
		toMs = p.To.UnixMilli()
	}
	maps.DeleteFunc(all, func(ms int64, _ api.TimeOutcome) bool { return ms < fromMs || ms > toMs })
	// Expand the spans, latest first, to one time more than the page holds, which tells whether there are earlier ones.
	// A time's own outcome takes precedence over that of its span.
	remaining, superseded := limit+1, supersededDays(s, r, zone)
	for _, span := range slices.Backward(spansOf(s, r)) {
		reachedMs := max(now.UnixMilli(), s.HandledMs) // how far the schedule has come
		firstMs, lastMs := max(span.FromMs, fromMs), min(span.ToMs, toMs, reachedMs)
		if firstMs > lastMs || remaining == 0 {
			continue
		}
		times, err := schedule.Parse(cmp.Or(span.Cron, s.Cron), cmp.Or(span.Timezone, s.Timezone))
		if err != nil {
			return out, fmt.Errorf("schedule %s: %w", s.Name, err)
		}
		times = times.Through(time.UnixMilli(span.PhaseMs))
		for _, part := range (interval{firstMs, lastMs}).without(superseded) {
			for _, ms := range latestBetween(times, part.firstMs, part.lastMs, remaining) {
				t := all[ms]
				t.Outcome = cmp.Or(t.Outcome, span.name)
				all[ms] = t
				remaining--
			}
		}
	}
	order := slices.Sorted(maps.Keys(all))
	if extra := len(order) - limit; extra > 0 {
		out.Earlier, order = new(time.UnixMilli(order[extra-1]).In(zone)), order[extra:]
	}
	for _, ms := range order {
		t := all[ms]
		t.Time = time.UnixMilli(ms).In(zone)
		t.Outcome = cmp.Or(t.Outcome, api.TimeUnknown)
		t.Extra = schedule.IsExtraRun(ms)
		out.Times = append(out.Times, t)
	}
	addScheduledDates(out.Times, r, s.Timezone)
	return out, nil
}

// addScheduledDates sets ScheduledDate for the times that fell on another date in the zone that the schedule had then.
// current is the schedule's present zone, in which the times are given.
func addScheduledDates(times []api.TimeOutcome, r *schedule.Record, current string) {
	zones := map[string]*time.Location{"": nil, current: nil} // nil: there is nothing to compare
	for i, t := range times {
		_, rule := r.Lookup(t.Time.UnixMilli())
		zone, loaded := zones[rule.Timezone]
		if !loaded {
			zone, _ = time.LoadLocation(rule.Timezone) // the outcome is worth showing without it
			zones[rule.Timezone] = zone
		}
		if zone != nil && t.Time.In(zone).Day() != t.Time.Day() {
			times[i].ScheduledDate = t.Time.In(zone).Format(time.DateOnly)
		}
	}
}

// RepeatableTimes returns the times from from to to, inclusive, that have an outcome of their own in the record. The
// record keeps their expression, so a repeated run gets the same variables.
func RepeatableTimes(s *fsm.Schedule, from, to time.Time, zone *time.Location) (times []time.Time) {
	for _, t := range schedule.DecodeRecord(s.Outcomes).Times {
		if at := time.UnixMilli(t.Ms); t.Outcome != schedule.Unknown && !at.Before(from) && !at.After(to) {
			times = append(times, at.In(zone))
		}
	}
	return times
}

// singleTimes returns the outcomes of the times that have an entry in the record, have a run, or are waiting for one.
// The Time of each is not set.
func singleTimes(v *fsm.View, s *fsm.Schedule, r *schedule.Record) map[int64]api.TimeOutcome {
	all := make(map[int64]api.TimeOutcome, len(r.Times))
	for _, t := range r.Times {
		if t.Outcome != schedule.Unknown {
			all[t.Ms] = api.TimeOutcome{Outcome: t.Outcome.String()}
		}
	}
	for _, ms := range s.PendingMs() {
		all[ms] = api.TimeOutcome{Outcome: api.TimeWaiting}
	}
	// A time may have had several runs, which come latest first. A run that has not ended determines the outcome. Of the
	// runs that have ended, the latest that agrees with the recorded outcome supplies the driver's id.
	for _, d := range ScheduleRuns(v, s) {
		t := all[d.Run.TimeMs]
		switch {
		case t.Outcome == api.TimeRunning:
			continue
		case d.State.Active():
			t.Outcome = api.TimeRunning
		case d.Run.Uncertain && d.Held():
			t.Outcome = api.TimeUncertain
		case !d.State.Terminal():
			t.Outcome = api.TimeWaiting
		case t.DriverID != "", t.Outcome == api.TimeWaiting: // another run stands for the time, or is about to
			continue
		case t.Outcome == api.TimeSucceeded && d.State != fsm.DriverFinished: // not the run that succeeded
			continue
		case t.Outcome == api.TimeFailed && d.State == fsm.DriverFinished: // it ran with an earlier expression
			continue
		case t.Outcome == "" && d.State == fsm.DriverFinished: // too old for a full record
			t.Outcome = api.TimeSucceeded
		}
		t.DriverID = d.ID
		all[d.Run.TimeMs] = t
	}
	return all
}

// interval is a range of Unix milliseconds, including both ends.
type interval struct{ firstMs, lastMs int64 }

// supersededDays returns, in order, the days on which the unknown times of an earlier expression are left out, because
// they were backfilled with the current one.
func supersededDays(s *fsm.Schedule, r *schedule.Record, zone *time.Location) (days []interval) {
	current := schedule.Rule{Cron: s.Cron, Timezone: s.Timezone}
	if r.Forgotten.Rule == current {
		return nil
	}
	for _, t := range r.Times {
		listed := len(days) > 0 && t.Ms <= days[len(days)-1].lastMs
		if listed || t.Ms > r.Forgotten.ToMs || t.Outcome == schedule.Unknown ||
			r.Rule(t.Ms) != current || schedule.IsExtraRun(t.Ms) {
			continue
		}
		first, last := units.DayAround(time.UnixMilli(t.Ms).In(zone))
		days = append(days, interval{first.UnixMilli(), min(last.UnixMilli(), r.Forgotten.ToMs)})
	}
	return days
}

// without returns the parts of i that lie outside the holes, latest first. The holes must be sorted. Some parts may be
// empty.
func (i interval) without(holes []interval) (parts []interval) {
	for _, hole := range slices.Backward(holes) {
		if hole.firstMs > i.lastMs || hole.lastMs < i.firstMs {
			continue
		}
		parts = append(parts, interval{hole.lastMs + 1, i.lastMs})
		i.lastMs = hole.firstMs - 1
	}
	return append(parts, i)
}

// namedSpan is a span with the API's name for its outcome. The name may also be one that the record lacks, such as
// "waiting".
type namedSpan struct {
	schedule.Span
	name string
}

// spansOf returns the spans of a schedule, oldest first: the forgotten times, the recorded spans, and a last one
// without an end. That is the pause in progress, or else the times from NextMs on.
func spansOf(s *fsm.Schedule, r *schedule.Record) []namedSpan {
	spans := []namedSpan{{r.Forgotten, api.TimeUnknown}}
	add := func(span schedule.Span, name string) {
		if span.FromMs != 0 {
			span.FromMs = max(span.FromMs, r.Forgotten.ToMs+1)
			spans = append(spans, namedSpan{span, name})
		}
	}
	for _, span := range r.Spans {
		add(span, span.Outcome.String())
	}
	// A time that has come and has not been handled is waiting for its jitter, or for a leader.
	open, name := schedule.Span{FromMs: s.NextMs, PhaseMs: s.NextMs}, api.TimeWaiting
	if s.Paused {
		open, name = r.Pause, r.Pause.Outcome.String()
	}
	open.ToMs = fsmpb.MaxTimeMs
	add(open, name)
	return spans
}

// latestBetween returns the latest n times from firstMs to lastMs, latest first. It searches forward within windows
// that move back from lastMs and double in length, because a step backward costs many steps forward.
func latestBetween(times *schedule.Times, firstMs, lastMs int64, n int) (all []int64) {
	const maxWindowMs = 32 * 24 * 3_600_000 // 32 days; the first window is a minute
	if n == 0 {
		return nil
	}
	if first := times.After(time.UnixMilli(firstMs - 1)); !first.IsZero() {
		firstMs = first.UnixMilli()
	}
	for window := int64(60_000); lastMs >= firstMs && len(all) < n; window = min(2*window, maxWindowMs) {
		startMs := max(lastMs-window, firstMs-1)
		var found []int64
		for at := times.After(time.UnixMilli(startMs)); !at.IsZero() && at.UnixMilli() <= lastMs; at = times.After(at) {
			found = append(found, at.UnixMilli())
		}
		slices.Reverse(found)
		all, lastMs = append(all, found...), startMs
	}
	return all[:min(len(all), n)]
}
