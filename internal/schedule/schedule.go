// Package schedule has the rules of schedules: when they are due, what happens if runs overlap, and how the outcomes of
// their times are stored. It reads no clock.
//
// [Parse] returns the [Times] of a cron expression in a time zone. [Times.After] and [Times.Before] step through them,
// and [Times.DueAt] tells a scheduler which run to start and how many it has missed. A [Record] holds the [Outcome] of
// each time.
package schedule

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/netresearch/go-cron"
)

// Times are the times that a cron expression matches in a time zone.
//
// A time that is skipped when daylight saving time begins is moved forward by the length of the gap. A
// time that occurs twice when it ends counts only the first time. An expression that matches every hour of
// the day keeps its real intervals instead.
type Times struct {
	spec    cron.Schedule
	zone    *time.Location
	through time.Time // see Through
}

// Parse parses a cron expression. An empty time zone means UTC.
func Parse(expression, timezone string) (*Times, error) {
	if strings.Contains(expression, "TZ=") {
		return nil, errors.New("set the time zone separately (--timezone), not with TZ= in the cron expression")
	}
	if timezone == "Local" {
		return nil, errors.New("the time zone must have a name, such as Europe/Berlin, because nodes can be in different ones")
	}
	zone, err := time.LoadLocation(timezone)
	if err != nil {
		return nil, fmt.Errorf("time zone '%s' is not known; use a name such as Europe/Berlin", timezone)
	}
	spec, err := parseSpec(expression)
	if err != nil {
		return nil, fmt.Errorf("'%s' is not a cron expression: %w", expression, syntaxError(expression))
	}
	t := &Times{spec: spec, zone: zone}
	// An expression such as February 30 is well formed, but has no times.
	if t.After(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		return nil, fmt.Errorf("the cron expression '%s' never matches any date", expression)
	}
	return t, nil
}

// Through returns a copy of t in which an interval (@every) has its phase fixed, so that its times include at.
// Otherwise, an interval starts anew at whichever time is passed to After. Through has no effect on other expressions,
// or if at is zero.
func (t *Times) Through(at time.Time) *Times { return &Times{t.spec, t.zone, at} }

// Zone returns the time zone.
func (t *Times) Zone() *time.Location { return t.zone }

// After returns the first matching time after from, or the zero time if there is none for years.
func (t *Times) After(from time.Time) time.Time {
	const everyHour = 1<<24 - 1 // SpecSchedule.Hour has a bit for each hour
	switch spec := t.spec.(type) {
	case cron.ConstantDelaySchedule:
		if !t.through.IsZero() {
			step := spec.Delay.Milliseconds()
			// past is the time since the interval's last time. The double modulo keeps it positive if from is before t.through.
			past := ((from.UnixMilli()-t.through.UnixMilli())%step + step) % step
			return time.UnixMilli(from.UnixMilli() - past + step).In(t.zone)
		}
	case *cron.SpecSchedule:
		if spec.Hour&everyHour != everyHour {
			return t.afterOnWallClock(from.In(t.zone))
		}
	}
	return t.spec.Next(from.In(t.zone))
}

// Before returns the last matching time before until, or the zero time if there is none for years.
func (t *Times) Before(until time.Time) time.Time {
	if _, constant := t.spec.(cron.ConstantDelaySchedule); constant && t.through.IsZero() {
		t = t.Through(until)
	}
	// Search forward from ever earlier starting points, until a time before until turns up.
	const maxWindow = 16 * 365 * 24 * time.Hour
	for window := time.Minute; window < maxWindow; window *= 2 {
		if at := t.After(until.Add(-window)); !at.IsZero() && at.Before(until) {
			return t.latest(at, until.Add(-time.Millisecond))
		}
	}
	return time.Time{}
}

// Due is what a schedule has to do at a given moment; see Times.DueAt.
type Due struct {
	Run    time.Time // the latest due time; zero if there is none, or none that is recent enough
	Next   time.Time // the first due time after now
	Missed uint64    // how many due times get no run, up to MaxMissed
	Last   time.Time // the latest missed time
}

// MaxMissed is the maximum number of missed runs that are counted after an outage.
const MaxMissed = 1000

// DueAt returns what is due at now for a schedule whose next run is at next. If several runs are due,
// only the latest one starts, and only if it is at most catchUp late.
func (t *Times) DueAt(next, now time.Time, catchUp time.Duration) Due {
	if next.After(now) {
		return Due{Next: next}
	}
	d := Due{Run: t.latest(next, now)}
	for at := next; at.Before(d.Run); at = t.After(at) {
		d.Missed++
		if d.Missed == MaxMissed { // stop counting, and skip to the last time before d.Run
			at = t.latest(next, d.Run.Add(-time.Second))
		}
		d.Last = at
	}
	d.Next = t.After(d.Run)
	if now.Sub(d.Run) > catchUp {
		// Even the latest time is too long ago, so it is missed as well.
		d.Missed = min(d.Missed+1, MaxMissed)
		d.Last, d.Run = d.Run, time.Time{}
	}
	return d
}

// latest returns the last matching time up to now. first is a matching time no later than now.
func (t *Times) latest(first, now time.Time) time.Time {
	if every, constant := t.spec.(cron.ConstantDelaySchedule); constant {
		return first.Add(now.Sub(first).Truncate(every.Delay))
	}
	// After a long outage, stepping from first would be slow. Find a starting point close to now instead.
	for window := time.Minute; window < now.Sub(first); window *= 2 {
		if at := t.After(now.Add(-window)); !at.After(now) {
			first = at
			break
		}
	}
	for {
		at := t.After(first)
		if at.After(now) || at.IsZero() {
			return first
		}
		first = at
	}
}
