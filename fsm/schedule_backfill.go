package fsm

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// A backfill runs a schedule for times in the past. Its times wait in Schedule.Waiting, and startRuns submits them
// after all other runs, and only while none of the backfill's runs is QUEUED. A stored Backfill is shared with Views
// like the Schedule that points to it, so every change is made to a copy.

// Backfill is the progress of the runs that were requested for a range of times. It is immutable. A request adds to the
// backfill that is in progress, or else starts counting anew.
type Backfill struct {
	User      string // who made the latest request, if known
	Total     uint32 // the number of times requested; each ends up in one of the next three counts
	Succeeded uint32
	Failed    uint32 // including runs that were killed
	Cancelled uint32
	// FailedMs has the times whose run failed, also in earlier backfills, until they are requested again or a
	// rerun succeeds. It is sorted, and limited to the latest schedule.MaxRuns.
	FailedMs []int64
	// IgnorePause means that one of its requests has asked for it to run while the schedule is paused.
	IgnorePause bool `json:",omitempty"`
	// Rules lists the waiting times that are recorded with another expression or zone than the one that a backfill
	// of a period has requested for them.
	Rules []BackfillRule `json:",omitempty"`
}

// HoldsBackfill reports whether a pause keeps the runs of the schedule's backfill from starting.
func (s *Schedule) HoldsBackfill() bool {
	return s.Paused && (s.Backfill == nil || !s.Backfill.IgnorePause)
}

// InProgress reports whether runs are still to start or to end. b may be nil.
func (b *Backfill) InProgress() bool { return b != nil && b.Succeeded+b.Failed+b.Cancelled < b.Total }

// cancelledReason is the Driver.Reason of runs that were killed because their backfill was cancelled. The records of
// releases 0.4.0 to 0.8.0 have no other code for that, so it is part of the log's contract.
const cancelledReason = "its backfill was cancelled"

// cancelledWithBackfill reports whether d was killed because its backfill was cancelled.
func (d *Driver) cancelledWithBackfill() bool { return d.Reason == cancelledReason }

// afterRun returns the backfill as it is after the end of d, which may be any run of its schedule. A successful rerun
// also clears its time from FailedMs. b may be nil.
func (b *Backfill) afterRun(d *Driver) *Backfill {
	if b == nil || d.Run.Kind == fsmpb.RunRegular {
		return b
	}
	next := *b
	if d.State == DriverFinished {
		next.FailedMs = without(b.FailedMs, d.Run.TimeMs)
	}
	switch {
	case d.Run.Kind != fsmpb.RunBackfill:
	case d.State == DriverFinished:
		next.Succeeded++
	case d.cancelledWithBackfill(), d.Run.Uncertain:
		next.Cancelled++
	default:
		next.Failed++
		next.FailedMs = latestTimes(b.FailedMs, d.Run.TimeMs)
	}
	return &next
}

// afterRefusal returns the backfill as it is after the queue has refused its run for the time ms. That counts as a
// failure, so that the time can be requested again.
func (b *Backfill) afterRefusal(ms int64) *Backfill {
	next := *b
	next.Failed++
	next.FailedMs = latestTimes(b.FailedMs, ms)
	return &next
}

// latestTimes returns the latest schedule.MaxRuns distinct values of times and more, sorted, in a new slice.
func latestTimes(times []int64, more ...int64) []int64 {
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(times, more))))
	return all[max(len(all)-schedule.MaxRuns, 0):]
}

// Unrequested returns the times for which no run of a backfill and no rerun is waiting or in progress.
func (v *View) Unrequested(s *Schedule, timesMs []int64) []int64 {
	return v.records.unrequested(s, timesMs)
}

// unrequested implements View.Unrequested.
func (t *trees) unrequested(s *Schedule, timesMs []int64) []int64 {
	requested := s.WaitingMs(fsmpb.WaitBackfill)
	for _, id := range s.Runs {
		if d, found := t.driver(id); found && d.Run.Kind != fsmpb.RunRegular && !d.State.Terminal() {
			requested = append(requested, d.Run.TimeMs)
		}
	}
	return without(timesMs, requested...)
}

// requestBackfill adds the times of c to the schedule's backfill, and starts what can be started. Times that are
// already waiting or running are ignored.
func (t *txn) requestBackfill(s *Schedule, c *fsmpb.RunSchedule) *fsmpb.Result {
	// Continue the backfill in progress, or else start a new one that inherits only the failed times.
	var b Backfill
	if s.Backfill.InProgress() {
		b = *s.Backfill
	} else if s.Backfill != nil {
		b.FailedMs = s.Backfill.FailedMs
	}
	times := t.records.unrequested(s, c.TimesMs)
	onlyMissing := c.Missing && t.set >= commandset.OutcomesSince
	if onlyMissing { // some may have run since they were selected
		r := t.records.outcomes(s, t.timeMs)
		times = slices.DeleteFunc(times, func(ms int64) bool {
			o, _ := r.Lookup(ms)
			return !o.Missing()
		})
	}
	if unfinished := int(b.Total - b.Succeeded - b.Failed - b.Cancelled); unfinished+len(times) > schedule.MaxRuns {
		return refuse(CodeConflict, "a backfill can have %d unfinished runs, and that of '%s' would have %d; ask for fewer times",
			schedule.MaxRuns, s.Name, unfinished+len(times))
	}
	b.User = fsmpb.Clip(c.User, maxName)
	b.Total += uint32(len(times))
	b.FailedMs = without(b.FailedMs, times...)
	b.IgnorePause = b.IgnorePause || (c.IgnorePause && t.set >= commandset.IgnorePauseSince)
	if c.Period && t.set >= commandset.PeriodBackfillSince {
		b.useRule(s.rule(), times, t.records.outcomes(s, t.timeMs))
	}
	next := *s
	next.Backfill = &b
	next.addWaiting(fsmpb.WaitBackfill, times...)
	next.setUncertain(without(s.uncertain(), times...))
	t.updateOutcomes(&next, func(r *schedule.Record) {
		for _, ms := range times {
			rule := s.rule()
			if onlyMissing { // it may come from an earlier expression
				_, rule = r.Lookup(ms)
			}
			r.Put(ms, rule).Flags &^= schedule.BackfillFailed | schedule.Undecided
		}
	})
	t.setSchedule(&next)
	t.emit(Change{Kind: ChangeSchedule, ID: s.Name, Event: "run"})
	return &fsmpb.Result{DriverId: t.startRuns(s.Name)}
}

// applyCancelBackfill drops the requested times that are still waiting, and kills the backfill's runs that await a
// launch. Launched runs continue to their end. If no backfill is in progress and no time is waiting, it dismisses the
// failed times instead.
func applyCancelBackfill(t *txn, c *fsmpb.CancelBackfill) *fsmpb.Result {
	s, found := t.records.schedules.Get(c.Name)
	if !found {
		return noSchedule(c.Name)
	}
	next := *s
	requested := next.takeWaiting(fsmpb.WaitRequested) // earlier releases kept the times of their backfills here
	switch {
	case s.Backfill.InProgress():
		next.cancelWaitingBackfill()
		t.updateOutcomes(&next, func(r *schedule.Record) { r.Withdraw(without(s.PendingMs(), next.PendingMs()...)) })
	case len(requested) > 0:
	case s.Backfill != nil && len(s.Backfill.FailedMs) > 0:
		b := *s.Backfill
		b.FailedMs = nil
		next.Backfill = &b
		t.updateOutcomes(&next, func(r *schedule.Record) { r.Dismiss(schedule.BackfillFailed, fsmpb.MaxTimeMs) })
	default:
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	}
	t.setSchedule(&next)
	for _, d := range t.records.runsWhere(s, (*Driver).awaitsBackfillLaunch) {
		applyKillDriver(t, &fsmpb.KillDriver{DriverId: d.ID, Reason: cancelledReason, User: c.User})
	}
	t.startRuns(s.Name)
	t.appendEvent(&ClusterEvent{What: fsmpb.JournalBackfillCancelled, Subject: s.Name, User: c.User})
	t.emit(Change{Kind: ChangeSchedule, ID: s.Name, Event: fsmpb.JournalBackfillCancelled})
	return ok()
}

// holdBackfill holds the backfill's runs that can give way, if a pause requires it.
func (t *txn) holdBackfill(s *Schedule) {
	if !s.HoldsBackfill() {
		return
	}
	for _, d := range t.records.runsWhere(s, (*Driver).awaitsBackfillLaunch) {
		if t.canGiveWay(d) && !d.Run.Held {
			t.setHeld(d, true)
		}
	}
}

// awaitsBackfillLaunch reports whether d is a run of a backfill that is queued or between two attempts.
func (d *Driver) awaitsBackfillLaunch() bool {
	return d.Run.Kind == fsmpb.RunBackfill && d.awaitsLaunch()
}

// BackfillRule is the expression and the zone with which some waiting times of a backfill will run, instead of those in
// Schedule.Outcomes. Outcomes changes only when such a run ends, so that cancelling the run loses nothing.
type BackfillRule struct {
	Cron, Timezone string
	TimesMs        []int64
}

func (r BackfillRule) rule() schedule.Rule {
	return schedule.Rule{Cron: r.Cron, Timezone: r.Timezone}
}

// useRule makes the times run with rule. Only those that have an outcome under another rule need an entry in Rules. b
// must be a copy that is not stored yet.
func (b *Backfill) useRule(rule schedule.Rule, timesMs []int64, recorded *schedule.Record) {
	var changed []int64
	for _, ms := range timesMs {
		if recorded.Get(ms).Outcome != schedule.Unknown && recorded.Rule(ms) != rule {
			changed = append(changed, ms)
		}
	}
	if len(changed) > 0 {
		b.Rules = append(slices.Clip(b.Rules), BackfillRule{Cron: rule.Cron, Timezone: rule.Timezone, TimesMs: changed})
	}
}

// ruleFor returns the rule that a waiting time has in Rules, if any. b may be nil.
func (b *Backfill) ruleFor(ms int64) (rule schedule.Rule, found bool) {
	if b == nil {
		return rule, false
	}
	for _, r := range b.Rules {
		if slices.Contains(r.TimesMs, ms) {
			return r.rule(), true
		}
	}
	return rule, false
}

// recordRule copies a waiting time's rule from Rules to r, when the time gets an outcome without a run. Later repeats
// of the time then get the rule that the run would have had. b may be nil.
func (b *Backfill) recordRule(r *schedule.Record, ms int64) {
	if rule, found := b.ruleFor(ms); found {
		r.SetRule(ms, rule)
	}
}

// withoutRuleFor returns the backfill without the time ms in its Rules.
func (b *Backfill) withoutRuleFor(ms int64) *Backfill {
	next := *b
	next.Rules = nil
	for _, r := range b.Rules {
		r.TimesMs = without(r.TimesMs, ms)
		if len(r.TimesMs) > 0 {
			next.Rules = append(next.Rules, r)
		}
	}
	return &next
}

// cancelWaitingBackfill cancels the waiting times of the backfill, which must exist. s must be a copy that is not stored yet.
func (s *Schedule) cancelWaitingBackfill() {
	b := *s.Backfill
	b.Cancelled += uint32(len(s.takeWaiting(fsmpb.WaitBackfill)))
	b.Rules = nil
	s.Backfill = &b
}

// replacesRule reports whether the rule of d, a run that has ended, becomes the rule of its time for later repeats.
// That is so for the run of a backfill, unless it was cancelled before its first launch.
func replacesRule(d *Driver) bool {
	withdrawn := d.cancelledWithBackfill() && len(d.Attempts) == 0
	return d.Run.Kind == fsmpb.RunBackfill && d.Run.Cron != "" && !withdrawn
}

// repeatsReplacedRule reports whether d repeats a run whose time has since been backfilled with another rule. Such a
// run does other work than its time now stands for, so its end must not become the outcome of that time.
func repeatsReplacedRule(s *Schedule, d *Driver) bool {
	if d.Run.Kind != fsmpb.RunAgain || d.Run.Cron == "" {
		return false
	}
	recorded := schedule.DecodeRecord(s.Outcomes).Rule(d.Run.TimeMs)
	return recorded.Cron != "" && recorded != d.Run.rule()
}

func backfillToPB(b *Backfill, waitingMs []int64) *fsmpb.Backfill {
	if b == nil {
		return nil
	}
	return &fsmpb.Backfill{
		User: b.User, Total: b.Total, Succeeded: b.Succeeded, Failed: b.Failed, Cancelled: b.Cancelled,
		WaitingMs: waitingMs, FailedMs: b.FailedMs, IgnorePause: b.IgnorePause, Rules: backfillRulesToPB(b.Rules),
	}
}

func backfillFromPB(p *fsmpb.Backfill) *Backfill {
	if p == nil {
		return nil
	}
	return &Backfill{
		User: p.User, Total: p.Total, Succeeded: p.Succeeded, Failed: p.Failed, Cancelled: p.Cancelled,
		FailedMs: p.FailedMs, IgnorePause: p.IgnorePause, Rules: backfillRulesFromPB(p.Rules),
	}
}

func backfillRulesToPB(rules []BackfillRule) (out []*fsmpb.BackfillRule) {
	for _, r := range rules {
		out = append(out, &fsmpb.BackfillRule{Cron: r.Cron, Timezone: r.Timezone, TimesMs: r.TimesMs})
	}
	return out
}

func backfillRulesFromPB(rules []*fsmpb.BackfillRule) (out []BackfillRule) {
	for _, r := range rules {
		out = append(out, BackfillRule{Cron: r.Cron, Timezone: r.Timezone, TimesMs: r.TimesMs})
	}
	return out
}
