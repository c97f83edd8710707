package fsm

import (
	"cmp"
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/scheduleoutcome"
)

func (s *Schedule) rule() scheduleoutcome.Rule {
	return scheduleoutcome.Rule{Cron: s.Cron, Timezone: s.Timezone}
}
func (r Run) rule() scheduleoutcome.Rule {
	return scheduleoutcome.Rule{Cron: r.Cron, Timezone: r.Timezone}
}

// PendingMs returns, in order, the times that are due or were requested, and have no run yet.
func (s *Schedule) PendingMs() []int64 {
	times := slices.Concat(s.DelayedMs, s.WaitingMs)
	if s.QueuedMs != 0 {
		times = append(times, s.QueuedMs)
	}
	if s.Backfill != nil {
		times = append(times, s.Backfill.WaitingMs...)
	}
	slices.Sort(times)
	return times
}

// Outcomes returns s.Outcomes. If the schedule has no record yet, it returns the one that it would get at nowMs.
func (v *View) Outcomes(s *Schedule, nowMs int64) []byte {
	if len(s.Outcomes) > 0 {
		return s.Outcomes
	}
	return v.records.outcomes(s, nowMs).TrimAndEncode(s.PendingMs())
}

// outcomes returns a schedule's record. If it has none, it converts what earlier command sets have stored.
func (t *trees) outcomes(s *Schedule, nowMs int64) *scheduleoutcome.Record {
	if len(s.Outcomes) > 0 {
		return scheduleoutcome.Decode(s.Outcomes)
	}
	firstMs := cmp.Or(s.NextMs, s.Former.GetNextMs(), nowMs+1)
	if s.Paused && !s.Restored && s.SinceMs != 0 { // no regular run or backfill has started since
		firstMs = s.SinceMs + 1
	}
	r := &scheduleoutcome.Record{Forgotten: scheduleoutcome.Span{Rule: s.rule(), ToMs: firstMs - 1, PhaseMs: cmp.Or(s.NextMs, s.PhaseMs)}}
	if s.Paused {
		r.Pause = s.pauseFrom(firstMs)
	}
	var ended []*Driver
	for _, id := range s.Runs {
		if d, found := t.driver(id); found && d.State.Terminal() {
			ended = append(ended, d)
		}
	}
	slices.SortFunc(ended, func(a, b *Driver) int { return cmp.Compare(a.FinishSeq, b.FinishSeq) })
	for i, d := range ended {
		if i < len(ended)-int(s.Keep) && d.ResubmittedAs != "" { // it may have outlasted the run that made up for it
			r.Put(d.Run.TimeMs, d.Run.rule())
		} else {
			recordEnd(r, s, d)
		}
	}
	r.Dismiss(scheduleoutcome.Failing|scheduleoutcome.BackfillFailed, MaxTimeMs) // the schedule knows which are left
	flag := func(ms int64, f scheduleoutcome.Flags) {
		e := r.Put(ms, cmp.Or(r.Rule(ms), s.rule()))
		e.Outcome, e.Flags = cmp.Or(e.Outcome, scheduleoutcome.Failed), e.Flags|f
	}
	for _, ms := range s.PendingMs() {
		r.Put(ms, s.rule())
	}
	for _, ms := range s.uncertain() {
		r.MarkUncertain(ms, s.rule())
	}
	if s.FailedRun != "" {
		flag(s.FailedForMs, scheduleoutcome.Failing)
	}
	if s.Backfill != nil {
		for _, ms := range s.Backfill.FailedMs {
			flag(ms, scheduleoutcome.BackfillFailed)
		}
	}
	return r
}

// record changes the record of s, a copy that the caller will store, and derives the fields that summarize it. That overwrites
// what the caller has put there for earlier command sets, in which record does nothing.
func (t *txn) record(s *Schedule, change func(*scheduleoutcome.Record)) {
	from := s
	if len(s.Outcomes) == 0 {
		if t.set < commandset.OutcomesSince {
			return
		}
		if stored, found := t.records.schedules.Get(s.Name); found {
			from = stored
		}
	}
	r := t.records.outcomes(from, t.timeMs)
	change(r)
	s.Outcomes = r.TrimAndEncode(s.PendingMs())
	s.setUncertain(r.Flagged(scheduleoutcome.Undecided, MaxRuns))
	if s.Backfill != nil {
		b := *s.Backfill
		b.FailedMs, s.Backfill = r.Flagged(scheduleoutcome.BackfillFailed, MaxRuns), &b
	}
	s.FailedRun, s.FailedForMs = "", 0
	for _, ms := range r.Flagged(scheduleoutcome.Failing, 1) {
		s.FailedForMs = ms
		for _, id := range s.Runs {
			if d, found := t.records.driver(id); found && d.Run.TimeMs == ms && d.Run.Kind != RunBackfill && d.Failed() {
				s.FailedRun = id
			}
		}
	}
}

// recordEnd records the end of a run.
func recordEnd(r *scheduleoutcome.Record, s *Schedule, d *Driver) {
	before, _ := r.Lookup(d.Run.TimeMs)
	e := r.Put(d.Run.TimeMs, d.Run.rule())
	switch {
	case d.Run.Uncertain:
		r.MarkUncertain(e.Ms, d.Run.rule())
		return
	case d.State == DriverFinished:
		if e.Outcome, e.Flags = scheduleoutcome.Succeeded, 0; d.Run.Kind == RunRegular {
			r.Dismiss(scheduleoutcome.Failing, e.Ms)
			r.DismissAfter(scheduleoutcome.Failing, max(s.HandledMs, d.FinishedMs)) // they ran early, for example by wrong clocks
		}
		return
	case d.Failed():
		if e.Outcome = scheduleoutcome.Failed; d.Run.Kind != RunBackfill {
			e.Flags |= scheduleoutcome.Failing
		}
	case len(d.Attempts) > 0, before == scheduleoutcome.Unknown && d.Reason != cancelledReason: // a repeat that never began changes nothing
		e.Outcome = scheduleoutcome.Killed
	}
	if d.Run.Kind == RunBackfill && d.Reason != cancelledReason {
		e.Flags |= scheduleoutcome.BackfillFailed
	}
}

// dueSpan returns the beginning of the span that the leader handles next.
func (s *Schedule) dueSpan(toMs int64, o scheduleoutcome.Outcome) scheduleoutcome.Span {
	rule, firstMs := s.rule(), s.NextMs
	if f := s.Former; f != nil {
		rule, firstMs = scheduleoutcome.Rule{Cron: f.Cron, Timezone: f.Timezone}, f.NextMs
	}
	return scheduleoutcome.Span{Rule: rule, FromMs: firstMs, ToMs: toMs, PhaseMs: firstMs, Outcome: o}
}

// recordAdvance records the times that a step of s has handled.
func recordAdvance(r *scheduleoutcome.Record, s *Schedule, c *fsmpb.AdvanceSchedule) {
	if n := len(r.Spans); n > 0 && s.NextMs == 0 && r.Spans[n-1].Outcome == scheduleoutcome.Paused {
		r.Spans[n-1].ToMs = min(r.Spans[n-1].ToMs, c.NextMs-1) // the clock that ended the pause may be ahead of the leader's
	}
	due := s.dueSpan(c.MissedMs, scheduleoutcome.Missed)
	r.Add(due)
	if c.RunMs != 0 {
		r.Put(c.RunMs, due.Rule)
	}
	if len(c.UncertainMs) >= MaxRuns { // the step names only the latest
		r.Add(s.dueSpan(c.UncertainMs[0]-1, scheduleoutcome.Uncertain))
	}
	for _, ms := range c.UncertainMs {
		if ms <= s.SinceMs {
			r.MarkUncertain(ms, due.Rule)
		} else {
			r.MarkUncertain(ms, s.rule())
		}
	}
}

func (s *Schedule) pauseFrom(ms int64) scheduleoutcome.Span {
	return scheduleoutcome.Span{Rule: s.rule(), FromMs: max(ms, s.HandledMs+1), PhaseMs: s.PhaseMs, Outcome: scheduleoutcome.Paused}
}

// recordRevision records what a user's change from old to s means for a pause.
func recordRevision(r *scheduleoutcome.Record, old, s *Schedule) {
	atMs := cmp.Or(s.SinceMs, s.ChangedMs)
	switch {
	case s.Paused && !old.Paused:
		r.Pause = s.pauseFrom(cmp.Or(old.NextMs, cmp.Or(old.SinceMs, old.ChangedMs)+1))
		if old.Restored {
			r.Pause.Outcome = scheduleoutcome.Uncertain
		}
		if old.Former != nil {
			r.Add(old.dueSpan(old.SinceMs, r.Pause.Outcome))
		}
		r.SplitPause(atMs, scheduleoutcome.Paused)
	case !s.Paused:
		r.EndPause(atMs)
	case s.rule() != old.rule():
		r.EndPause(atMs)
		r.Pause = s.pauseFrom(atMs + 1)
	}
}

// markSchedulesRestored marks schedules as restored from an archive. Their pending runs may have happened since the
// archive was made, so an operator decides whether to start them.
func (s *State) markSchedulesRestored(now Present) {
	t, v := &txn{State: s}, s.View()
	var madeMs int64 // the archive is no older than this
	v.After(0, func(d *Driver) bool {
		madeMs = max(madeMs, d.ChangedMs)
		return true
	})
	for _, old := range v.allSchedules() {
		next, pending := *old, old.PendingMs()
		next.Restored, next.Blocked = true, false
		if now.CommandSet >= commandset.RestoredFromSince {
			next.RestoredFromMs = max(madeMs, s.scalars.timeMs)
		}
		if old.Backfill != nil {
			next.Backfill = old.Backfill.withoutWaiting()
		}
		next.setUncertain(latestOf(old.uncertain(), pending...))
		next.QueuedMs, next.WaitingMs, next.DelayedMs = 0, nil, nil
		t.record(&next, func(r *scheduleoutcome.Record) {
			for _, ms := range pending {
				r.MarkUncertain(ms, scheduleoutcome.Rule{})
				old.Backfill.recordRule(r, ms)
			}
			r.SplitPause(max(madeMs, old.ChangedMs), scheduleoutcome.Uncertain) // it may have been resumed since
		})
		t.setSchedule(&next)
	}
}

// settleRestore ends the uncertain runs of a schedule that have no task, now that Mesos has reported all its tasks.
func (t *txn) settleRestore(s *Schedule, atMs int64) *fsmpb.Result {
	if !validTime(atMs) {
		return refuse(CodeMalformed, "the time is out of range")
	}
	next := *s
	t.record(&next, func(r *scheduleoutcome.Record) { r.SplitPause(atMs, scheduleoutcome.Paused) })
	t.setSchedule(&next)
	for _, id := range s.Runs {
		if d, found := t.records.driver(id); found && d.Run.Uncertain && d.Held() {
			applyKillDriver(t, &fsmpb.KillDriver{DriverId: id, Reason: scheduleoutcome.UncertainReason})
		}
	}
	return ok()
}
