package fsm

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// A schedule keeps a record of what has become of each of its times (Schedule.Outcomes), which outlives the drivers of
// the runs. Package schedule defines the format. A single time has an entry. Many times with the same outcome,
// as in an outage or a pause, form a span, because Apply cannot evaluate the expression to list them.
//
// All writes go through updateOutcomes.

// rule returns the schedule's current expression and zone.
func (s *Schedule) rule() schedule.Rule {
	return schedule.Rule{Cron: s.Cron, Timezone: s.Timezone}
}

// rule returns the expression and the zone that the run was submitted with.
func (r Run) rule() schedule.Rule {
	return schedule.Rule{Cron: r.Cron, Timezone: r.Timezone}
}

// Outcomes returns s.Outcomes. If the schedule has no record yet, it returns the one that it would get at nowMs.
func (v *View) Outcomes(s *Schedule, nowMs int64) []byte {
	if len(s.Outcomes) > 0 {
		return s.Outcomes
	}
	return v.records.outcomes(s, nowMs).TrimAndEncode(s.PendingMs())
}

// outcomes returns a newly decoded copy of a schedule's record. A schedule from before commandset.OutcomesSince has
// none, so outcomes builds one from the retained runs and the summary fields, such as FailedRun.
func (t *trees) outcomes(s *Schedule, nowMs int64) *schedule.Record {
	if len(s.Outcomes) > 0 {
		return schedule.DecodeRecord(s.Outcomes)
	}
	// The record begins with the first time that has not been handled. Earlier ones count as forgotten.
	firstMs := cmp.Or(s.NextMs, s.Former.GetNextMs(), nowMs+1)
	if s.Paused && !s.Restored && s.SinceMs != 0 { // no regular run or backfill has started since
		firstMs = s.SinceMs + 1
	}
	r := &schedule.Record{Forgotten: schedule.Span{
		Rule: s.rule(), ToMs: firstMs - 1, PhaseMs: cmp.Or(s.NextMs, s.PhaseMs),
	}}
	if s.Paused {
		r.Pause = s.pauseFrom(firstMs)
	}
	// Replay the ends of the retained runs in their order.
	ended := t.runsWhere(s, func(d *Driver) bool { return d.State.Terminal() })
	slices.SortFunc(ended, byFinishSeq)
	for i, d := range ended {
		if i < len(ended)-int(s.Keep) && d.ResubmittedAs != "" { // it may have outlasted the run that made up for it
			r.Put(d.Run.TimeMs, d.Run.rule())
		} else {
			recordEnd(r, s, d)
		}
	}
	// Some of those failures may have been dismissed. The summary fields say which are left, so take the flags from them.
	r.Dismiss(schedule.Failing|schedule.BackfillFailed, fsmpb.MaxTimeMs)
	flagFailure := func(ms int64, f schedule.Flags) {
		e := r.Put(ms, cmp.Or(r.Rule(ms), s.rule()))
		e.Outcome = cmp.Or(e.Outcome, schedule.Failed)
		e.Flags |= f
	}
	for _, ms := range s.PendingMs() {
		r.Put(ms, s.rule())
	}
	for _, ms := range s.uncertain() {
		r.MarkUncertain(ms, s.rule())
	}
	if s.FailedRun != "" {
		flagFailure(s.FailedForMs, schedule.Failing)
	}
	if s.Backfill != nil {
		for _, ms := range s.Backfill.FailedMs {
			flagFailure(ms, schedule.BackfillFailed)
		}
	}
	return r
}

// updateOutcomes calls change on the record of s, a copy that the caller will store, and derives the summary fields
// from the result: DoubtfulMs, UncertainMs, FailedRun, FailedForMs and Backfill.FailedMs.
//
// It contains the gate for its callers. Before commandset.OutcomesSince it does nothing, so callers also maintain the
// summary fields themselves. From then on, it overwrites what they have set.
func (t *txn) updateOutcomes(s *Schedule, change func(*schedule.Record)) {
	from := s
	if len(s.Outcomes) == 0 {
		if t.set < commandset.OutcomesSince {
			return
		}
		// Build the first record from the stored schedule, because s already reflects the event that change will record.
		if stored, found := t.records.schedules.Get(s.Name); found {
			from = stored
		}
	}
	r := t.records.outcomes(from, t.timeMs)
	change(r)
	s.Outcomes = r.TrimAndEncode(s.PendingMs())
	s.setUncertain(r.Flagged(schedule.Undecided, schedule.MaxRuns))
	if s.Backfill != nil {
		b := *s.Backfill
		b.FailedMs = r.Flagged(schedule.BackfillFailed, schedule.MaxRuns)
		s.Backfill = &b
	}
	s.FailedRun, s.FailedForMs = "", 0
	for _, ms := range r.Flagged(schedule.Failing, 1) {
		s.FailedForMs = ms
		for _, id := range s.Runs {
			if d, found := t.records.driver(id); found && d.Run.TimeMs == ms && d.Run.Kind != fsmpb.RunBackfill && d.Failed() {
				s.FailedRun = id
			}
		}
	}
}

// recordEnd sets the outcome and the flags of the scheduled time of d, a run of s that has ended.
func recordEnd(r *schedule.Record, s *Schedule, d *Driver) {
	before, _ := r.Lookup(d.Run.TimeMs)
	e := r.Put(d.Run.TimeMs, d.Run.rule())
	switch {
	case d.Run.Uncertain:
		r.MarkUncertain(e.Ms, d.Run.rule())
		return
	case d.State == DriverFinished:
		e.Outcome, e.Flags = schedule.Succeeded, 0
		if d.Run.Kind == fsmpb.RunRegular && s.Overlap != schedule.OverlapQueueAll {
			r.Dismiss(schedule.Failing, e.Ms)
			// Also dismiss the failures of times that are still in the future. They ran early, for example because of
			// wrong clocks.
			r.DismissAfter(schedule.Failing, max(s.HandledMs, d.FinishedMs))
		}
		return
	case d.Failed():
		e.Outcome = schedule.Failed
		if d.Run.Kind != fsmpb.RunBackfill {
			e.Flags |= schedule.Failing
		}
	// The run was killed. If it was never launched, it counts only for a time without an outcome, and only if its
	// backfill was not cancelled.
	case len(d.Attempts) > 0, before == schedule.Unknown && !d.cancelledWithBackfill():
		e.Outcome = schedule.Killed
		if s.Overlap == schedule.OverlapQueueAll && d.Run.Kind != fsmpb.RunBackfill && !schedule.IsExtraRun(e.Ms) { // it leaves a gap
			e.Flags |= schedule.Failing
		}
	}
	if d.Run.Kind == fsmpb.RunBackfill && !d.cancelledWithBackfill() {
		e.Flags |= schedule.BackfillFailed
	}
}

// dueSpan returns a span with the outcome o, from the first time that the leader has not handled yet to toMs. After a
// change of the expression, the span belongs to the former one.
func (s *Schedule) dueSpan(toMs int64, o schedule.Outcome) schedule.Span {
	rule, firstMs := s.rule(), s.NextMs
	if f := s.Former; f != nil {
		rule, firstMs = schedule.Rule{Cron: f.Cron, Timezone: f.Timezone}, f.NextMs
	}
	return schedule.Span{Rule: rule, FromMs: firstMs, ToMs: toMs, PhaseMs: firstMs, Outcome: o}
}

// recordAdvance records the missed, due and uncertain times of the step c. s is the schedule before the step.
func recordAdvance(r *schedule.Record, s *Schedule, c *fsmpb.AdvanceSchedule, set uint32) {
	if n := len(r.Spans); n > 0 && s.NextMs == 0 && r.Spans[n-1].Outcome == schedule.Paused {
		r.Spans[n-1].ToMs = min(r.Spans[n-1].ToMs, c.NextMs-1) // the clock that ended the pause may be ahead of the leader's
	}
	due := s.dueSpan(c.MissedMs, schedule.Missed)
	r.Add(due)
	for _, ms := range c.EarlierMs {
		r.Put(ms, due.Rule)
	}
	if c.RunMs != 0 {
		r.Put(c.RunMs, due.Rule)
	}
	// The step lists only the latest uncertain times, so a span covers the earlier ones.
	if len(c.UncertainMs) >= schedule.MaxRuns {
		r.Add(s.dueSpan(c.UncertainMs[0]-1, schedule.Uncertain))
	}
	for _, ms := range c.UncertainMs {
		switch {
		case set >= commandset.RestoreKeepsSince && r.Get(ms).Outcome.Ran(): // see keepScheduleOutcomes
		case ms <= s.SinceMs:
			r.MarkUncertain(ms, due.Rule)
		default:
			r.MarkUncertain(ms, s.rule())
		}
	}
}

// pauseFrom returns the open span of a pause that begins at ms, or after the last handled time if that is later.
func (s *Schedule) pauseFrom(ms int64) schedule.Span {
	return schedule.Span{
		Rule: s.rule(), FromMs: max(ms, s.HandledMs+1), PhaseMs: s.PhaseMs, Outcome: schedule.Paused,
	}
}

// recordRevision begins or ends the span of a pause, according to a user's change from old to s.
func recordRevision(r *schedule.Record, old, s *Schedule) {
	atMs := cmp.Or(s.SinceMs, s.ChangedMs)
	switch {
	case s.Paused && !old.Paused:
		oldAtMs := cmp.Or(old.SinceMs, old.ChangedMs)
		r.Pause = s.pauseFrom(cmp.Or(old.NextMs, oldAtMs+1))
		if old.Restored {
			r.Pause.Outcome = schedule.Uncertain
		}
		if old.Former != nil {
			r.Add(old.dueSpan(old.SinceMs, r.Pause.Outcome))
		}
		r.SplitPause(atMs, schedule.Paused)
	case !s.Paused:
		r.EndPause(atMs)
	// The schedule stays paused, but a span has only one rule.
	case s.rule() != old.rule():
		r.EndPause(atMs)
		r.Pause = s.pauseFrom(atMs + 1)
	}
}
