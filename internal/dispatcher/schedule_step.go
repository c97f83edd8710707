package dispatcher

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// This file computes a schedule's next step: which run starts, which times were missed, and when the next run is due.
// The functions are pure, so the result depends only on the state and the time that they are given. Leader.advance
// commits it.

const (
	// minCatchUp is how late a run may start even with catch-up disabled, because a failover takes a moment.
	minCatchUp = time.Minute
	// maxHandledAhead is how far in the future a schedule's last handled time may lie and still count. A later one must
	// have come from wrong clocks, and continuing after it would stall the schedule.
	maxHandledAhead = 5 * time.Minute
)

// nextCheckMs returns when a schedule needs its next step, in Unix milliseconds. It returns 0, for at once, if the
// schedule's next time has not been computed yet, or if it has just been restored.
func nextCheckMs(s *fsm.Schedule) int64 {
	if s.NextMs == 0 || s.Restored {
		return 0
	}
	return s.NextMs + jitterOf(s).Milliseconds()
}

// nextStep returns the command that advances a schedule to now, or nil if nothing is due.
// An error means that the schedule's expression cannot be parsed.
//
// Of several due times, only the latest gets a run, and the others count as missed; but see queueDue. After a restore,
// the due times may already have run, so they are recorded as uncertain instead.
func nextStep(v *fsm.View, s *fsm.Schedule, now time.Time) (*fsmpb.AdvanceSchedule, error) {
	if now.UnixMilli() < nextCheckMs(s) || isBacklogFull(s) {
		return nil, nil
	}
	times, err := timesOf(s)
	if err != nil {
		return nil, err
	}
	step := &fsmpb.AdvanceSchedule{Name: s.Name, Revision: s.Revision, DueMs: s.NextMs, NextMs: s.NextMs}
	// recordDue records in step what becomes of the times from firstMs up to until, and returns the first time after
	// until.
	recordDue := func(times *schedule.Times, firstMs int64, until time.Time) time.Time {
		if s.Overlap == schedule.OverlapQueueAll && !s.Restored {
			return queueDue(step, s, times, firstMs, until)
		}
		// DueAt measures lateness from until, so deduct from the catch-up how much more than the jitter has passed
		// since.
		late := max(now.Sub(until)-jitterOf(s), 0)
		due := times.DueAt(time.UnixMilli(firstMs), until, max(time.Duration(s.CatchUpMs)*time.Millisecond, minCatchUp)-late)
		if s.Restored {
			step.UncertainMs = append(step.UncertainMs, latestTimes(times, firstMs, due.Next)...)
		} else {
			step.RunMs = msOrZero(due.Run)
			step.Missed, step.MissedMs = due.Missed, msOrZero(due.Last)
		}
		return due.Next
	}
	// The schedule has been created, changed or resumed, and has no next time yet.
	if s.NextMs == 0 {
		from := startOf(s, now)
		if f := s.Former; f != nil { // the previous expression may have had due times before the change
			if former, err := schedule.Parse(f.Cron, f.Timezone); err == nil {
				recordDue(former.Through(time.UnixMilli(f.NextMs)), f.NextMs, from)
			}
		}
		// Never go back before a time that has been handled, or it would run again.
		if handled := time.UnixMilli(handledMs(v, s)); handled.After(from) && handled.Sub(now) < maxHandledAhead {
			from = handled
		}
		step.NextMs = msOrNever(times.After(from))
		if !s.Restored {
			return step, nil
		}
	}
	// A time is due only once its jitter has passed too.
	step.NextMs = msOrNever(recordDue(times, step.NextMs, now.Add(-jitterOf(s))))
	return step, nil
}

// isBacklogFull reports whether a schedule with schedule.OverlapQueueAll has no room for another due time. Its NextMs then stays
// in the past, so no time is lost.
func isBacklogFull(s *fsm.Schedule) bool {
	return s.Overlap == schedule.OverlapQueueAll && s.NextMs != 0 && s.CountWaiting(fsmpb.WaitDelayed) >= schedule.MaxRuns
}

// queueDue makes step run all times from firstMs up to until, as far as the backlog has room. It returns the first time
// that is left.
func queueDue(step *fsmpb.AdvanceSchedule, s *fsm.Schedule, times *schedule.Times, firstMs int64, until time.Time) time.Time {
	next := time.UnixMilli(firstMs)
	room := schedule.MaxRuns - s.CountWaiting(fsmpb.WaitDelayed)
	// The times of a former expression cannot be left for later. The latest get extra room, and any others are missed.
	if s.NextMs == 0 {
		room = schedule.MaxRuns
		if latest := latestTimes(times, firstMs, until.Add(time.Millisecond)); len(latest) == room {
			missed := times.DueAt(next, time.UnixMilli(latest[0]-1), -1)
			step.Missed, step.MissedMs = missed.Missed, msOrZero(missed.Last)
			next = missed.Next
		}
	}
	for ; room > 0 && !next.IsZero() && !next.After(until); room-- {
		if step.RunMs != 0 {
			step.EarlierMs = append(step.EarlierMs, step.RunMs)
		}
		step.RunMs = next.UnixMilli()
		next = times.After(next)
	}
	return next
}

// timesOf parses a schedule's expression. An interval (@every) keeps its phase, so that its times don't shift with each
// step.
func timesOf(s *fsm.Schedule) (*schedule.Times, error) {
	times, err := schedule.Parse(s.Cron, s.Timezone)
	if phase := cmp.Or(s.NextMs, s.PhaseMs); err == nil && phase != 0 {
		times = times.Through(time.UnixMilli(phase))
	}
	return times, err
}

// startOf returns when a schedule was created, changed or resumed, which is where its times begin. It returns now if
// that time is in the future, or cannot be trusted.
func startOf(s *fsm.Schedule, now time.Time) time.Time {
	from := time.UnixMilli(cmp.Or(s.SinceMs, s.ChangedMs))
	// Before command set 7, there is only ChangedMs, which comes from the clock of one node and may be wrong.
	if from.After(now) || (s.SinceMs == 0 && now.Sub(from) > minCatchUp) {
		return now
	}
	return from
}

// handledMs returns the latest scheduled time that has been handled, after which a schedule continues. Before command
// set 7, there is no Schedule.HandledMs, and the time is derived from the schedule's runs.
func handledMs(v *fsm.View, s *fsm.Schedule) int64 {
	latest := s.HandledMs
	if latest == 0 {
		for _, d := range query.ScheduleRuns(v, s) {
			if d.Run.Kind == fsmpb.RunRegular {
				latest = max(latest, d.Run.TimeMs)
			}
		}
	}
	return max(latest, s.MissedMs)
}

// latestTimes returns the last schedule.MaxRuns times from firstMs up to but excluding next, in order.
func latestTimes(times *schedule.Times, firstMs int64, next time.Time) (all []int64) {
	for at := times.Before(next); !at.IsZero() && at.UnixMilli() >= firstMs && len(all) < schedule.MaxRuns; at = times.Before(at) {
		all = append(all, at.UnixMilli())
	}
	slices.Reverse(all)
	return all
}

// msOrNever converts t to Unix milliseconds. The zero time means never, and becomes fsmpb.MaxTimeMs.
func msOrNever(t time.Time) int64 { return cmp.Or(msOrZero(t), fsmpb.MaxTimeMs) }

// msOrZero converts t to Unix milliseconds. The zero time means none, and becomes 0.
func msOrZero(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// jitterOf returns the fixed delay of a schedule's runs, which is less than its JitterMs. It is a hash of the
// schedule's name, so every leader computes the same value.
func jitterOf(s *fsm.Schedule) time.Duration {
	h := fnv.New64a()
	_, _ = h.Write([]byte(s.Name))
	return time.Duration(h.Sum64()%uint64(cmp.Or(s.JitterMs, 1))) * time.Millisecond
}
