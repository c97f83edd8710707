package units

import (
	"errors"
	"sort"
	"time"
)

// This file interprets periods of time whose ends are given as RFC 3339 times or as plain dates. A date has no
// time zone of its own, so it becomes a time only in ResolvePeriod.

// PeriodEnd is the beginning or the end of a period. The zero value means that it was not given.
type PeriodEnd struct {
	Time time.Time // for a date, its midnight in UTC
	Date bool      // it was given as a date, and stands for a whole day
}

// UnmarshalText reads a date, or a time in RFC 3339 format.
func (e *PeriodEnd) UnmarshalText(text []byte) error {
	if t, err := time.Parse(time.DateOnly, string(text)); err == nil {
		*e = PeriodEnd{Time: t, Date: true}
		return nil
	}
	*e = PeriodEnd{}
	if e.Time.UnmarshalText(text) != nil {
		return errors.New("expected a date such as 2026-11-01, or a time such as 2026-11-01T02:00:00+01:00")
	}
	return nil
}

// ResolvePeriod returns the first and the last millisecond of a period. A date stands for that whole day in zone. If the
// period has begun and ends with a date that is not over yet, last is now and cut is true, because the rest has not
// happened yet.
func ResolvePeriod(from, to PeriodEnd, zone *time.Location, now time.Time) (first, last time.Time, cut bool) {
	first, last = from.Time, to.Time
	if from.Date {
		first = startOfDay(from.Time, zone)
	}
	if to.Date {
		last = startOfDay(to.Time.AddDate(0, 0, 1), zone).Add(-time.Millisecond)
		if cut = first.Before(now) && last.After(now); cut {
			last = now.In(zone)
		}
	}
	return first, last, cut
}

// HalfOpenPeriod is like ResolvePeriod, but returns the first instant after a date at the end, and leaves a time at the end as it is.
func HalfOpenPeriod(from, to PeriodEnd, zone *time.Location) (since, until time.Time) {
	since, until, _ = ResolvePeriod(from, to, zone, time.Time{})
	if to.Date {
		until = until.Add(time.Millisecond)
	}
	return since, until
}

// ParsePeriod parses a date or a time as people type it. A time without an offset is in zone.
func ParsePeriod(text string, zone *time.Location) (end PeriodEnd, ok bool) {
	if end.UnmarshalText([]byte(text)) == nil {
		return end, true
	}
	for _, layout := range []string{"2006-01-02T15:04:05", time.DateTime, "2006-01-02 15:04", "2006-01-02T15:04"} {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return PeriodEnd{Time: t}, true
		}
	}
	return end, false
}

// startOfDay returns the first instant of a date in zone. date is midnight in UTC. time.Date is not reliable for this
// where daylight saving time skips or repeats midnight.
func startOfDay(date time.Time, zone *time.Location) time.Time {
	// Every zone is less than a day from UTC. So search the seconds from a day before date to a day after it for the
	// first one whose local time has reached the date.
	const secondsPerDay = 24 * 60 * 60
	timeAt := func(i int) time.Time { return time.Unix(date.Unix()-secondsPerDay+int64(i), 0).In(zone) }
	return timeAt(sort.Search(2*secondsPerDay, func(i int) bool {
		_, offset := timeAt(i).Zone()
		return i+offset >= secondsPerDay
	}))
}

// DayAround returns the first and the last millisecond of the day that contains t, in t's time zone.
func DayAround(t time.Time) (first, last time.Time) {
	date := PeriodEnd{Time: time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC), Date: true}
	first, last, _ = ResolvePeriod(date, date, t.Location(), time.Time{})
	return first, last
}
