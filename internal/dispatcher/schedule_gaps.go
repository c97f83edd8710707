package dispatcher

import (
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// This file finds the days that a change of a schedule's times would leave without a run, for a warning.

// daysWithoutRun returns the first and the last date that get no run if the schedule old changes to the times next at
// now, or "" if there is no such date. For example, moving a daily run from 22:00 to 06:00 at noon leaves that day
// without a run.
//
// A day is passed over if both expressions have a time on it, but the old one's is still to come, and the new one's is
// over. Weekly and monthly schedules are compared by week and by month. Each time counts in its own zone.
func daysWithoutRun(old *fsm.Schedule, next *schedule.Times, now time.Time) (first, last string) {
	if old == nil {
		return "", ""
	}
	oldTimes, err := timesOf(old)
	if err != nil {
		return "", ""
	}
	// dropped is the old expression's next time, which will not run. passed and coming are the new expression's times
	// on either side of now.
	dropped := oldTimes.After(now)
	passed, coming := next.Before(now.Add(time.Millisecond)), next.After(now)
	if dropped.IsZero() || passed.IsZero() {
		return "", ""
	}
	periodOf := periodNamer(oldTimes.After(dropped).Sub(dropped), coming.Sub(passed))
	period := periodOf(dropped)
	inPeriod := func(ms int64) bool { return periodOf(time.UnixMilli(ms).In(oldTimes.Zone())) == period }
	// The period of the dropped time has a run if another of its times has been handled, is due, or has an outcome.
	hasRun := inPeriod(old.HandledMs) || (old.NextMs <= now.UnixMilli() && inPeriod(old.NextMs)) ||
		slices.ContainsFunc(schedule.DecodeRecord(old.Outcomes).Times, func(t schedule.Time) bool {
			return !schedule.IsExtraRun(t.Ms) && inPeriod(t.Ms)
		})
	if hasRun || periodOf(passed) < period || periodOf(coming) <= period {
		return "", ""
	}
	last = passed.Format(time.DateOnly)
	return min(dropped.Format(time.DateOnly), last), last
}

// periodNamer returns a function that names the day, the week or the month of a time, whichever suits two expressions
// whose times are a and b apart. The names sort chronologically.
func periodNamer(a, b time.Duration) func(time.Time) string {
	const day = 24 * time.Hour
	between := func(lo, hi time.Duration) bool { return min(a, b) > lo && max(a, b) < hi }
	switch {
	case between(6*day, 8*day):
		return func(t time.Time) string { return t.AddDate(0, 0, -(int(t.Weekday())+6)%7).Format(time.DateOnly) } // the Monday of t's week
	case between(27*day, 63*day): // not every month has a 30th
		return func(t time.Time) string { return t.Format("2006-01") }
	}
	return func(t time.Time) string { return t.Format(time.DateOnly) }
}
