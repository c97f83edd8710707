package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// This file applies the commands that change schedules. Apply never evaluates a cron expression, because the nodes may
// have different time zone data, and it has no clock. The leader does both, and sends the resulting times in
// AdvanceSchedule. The handlers here only record which times are pending; startRuns turns those into drivers.

// applySetSchedule creates a schedule, or changes its settings. A change must name the revision that the client has read, so
// that concurrent edits cannot overwrite each other. Setting the same values again succeeds whatever the revision.
func applySetSchedule(t *txn, c *fsmpb.SetSchedule) *fsmpb.Result {
	if reason := validateSchedule(c.Schedule, t.set); reason != "" {
		return refuse(CodeMalformed, "%s", reason)
	}
	want := scheduleFromPB(c.Schedule)
	// Earlier sets refuse a name that would put retrySuffix into the ids of its runs. Later ones rely on withRunID to
	// escape it.
	if t.set < commandset.ScheduleRunsSince && strings.Contains(want.Name+"-", retrySuffix) {
		return refuse(CodeMalformed, "%s", validateDriverID(want.Name+"-"))
	}
	next := Schedule{}
	old, found := t.records.schedules.Get(want.Name)
	if found {
		next = *old
		want.Driver.User = old.Driver.User // the owner stays the same, whoever edits the schedule
	}
	dropsBacklog := c.DropBacklog && next.hasBacklog()
	switch {
	case found && old.sameSettings(c.Schedule) && !dropsBacklog:
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	case found && c.Revision == 0:
		return refuse(CodeConflict, "there is a schedule '%s' already; to change it, say which revision you have read", want.Name)
	case c.Revision != next.Revision:
		return refuse(CodeConflict, "the schedule '%s' was changed or deleted since revision %d; read it again", want.Name, c.Revision)
	case !found && t.records.schedules.Len() >= maxSchedules:
		return refuse(CodeConflict, "there are %d schedules already; delete some first", maxSchedules)
	}
	if r := t.records.checkAccess(want.Driver.Queue, want.Driver.User); r != nil {
		return r
	}
	if r := t.records.checkAuthors(want.Driver.Queue, want.User); r != nil { // an operator may edit the schedules of others
		return r
	}
	if r := t.requireScheduleFiles(next.Driver, want); r != nil {
		return r
	}
	if dropsBacklog {
		t.skipWaiting(&next, fsmpb.WaitDelayed)
		next.Blocked = false // startRuns decides anew
	} else if r := next.CheckOverlapChange(want.Overlap); r != nil {
		return r
	}
	if next.Cron != want.Cron || next.Timezone != want.Timezone {
		if t.set >= commandset.ScheduleRunsSince && next.NextMs != 0 {
			next.Former = &FormerTimes{Cron: next.Cron, Timezone: next.Timezone, NextMs: next.NextMs}
		}
		// A new interval (@every) begins now, at a whole second. If only the zone has changed, it keeps its phase.
		phaseMs := c.AtMs / 1000 * 1000
		if next.Cron == want.Cron {
			phaseMs = cmp.Or(next.NextMs, next.PhaseMs)
		}
		t.resetNextTime(&next, c.AtMs, phaseMs)
	}
	next.Name, next.Driver = want.Name, want.Driver
	next.Cron, next.Timezone = want.Cron, want.Timezone
	next.CatchUpMs, next.JitterMs = want.CatchUpMs, want.JitterMs
	next.Overlap, next.Keep = want.Overlap, want.Keep
	t.storeRevision(&next, fsmpb.JournalScheduleSet, want.User, scheduleChange(old, &next, c.SubmissionChange))
	t.forgetRuns(next.Name)
	if t.set >= commandset.ScheduleRunsSince {
		t.startRuns(next.Name) // the overlap rule may have changed
	}
	return ok()
}

// hasBacklog reports whether s has schedule.OverlapQueueAll, and times that wait because of that rule.
func (s *Schedule) hasBacklog() bool {
	return s.Overlap == schedule.OverlapQueueAll && s.CountWaiting(fsmpb.WaitDelayed) > 0
}

// CheckOverlapChange returns the refusal if s cannot get this overlap rule now, or nil. No other rule would run a
// backlog in order, and to its end.
func (s *Schedule) CheckOverlapChange(overlap string) *fsmpb.Result {
	if overlap == s.Overlap || !s.hasBacklog() {
		return nil
	}
	return refuse(CodeIllegal, "the schedule '%s' has a backlog, so its overlap rule cannot change to %s; keep '--overlap queue-all' "+
		"until it has caught up, or skip those runs with 'ha-dispatcher schedule update %[1]s --drop-backlog'", s.Name, overlap)
}

// resetNextTime clears NextMs in s, a modifiable copy, so that the leader computes the next time anew, from atMs on.
// phaseMs becomes Schedule.PhaseMs.
func (t *txn) resetNextTime(s *Schedule, atMs, phaseMs int64) {
	s.NextMs = 0
	if t.set >= commandset.ScheduleRunsSince && validTime(atMs) {
		s.SinceMs, s.PhaseMs = atMs, phaseMs
	}
}

// storeRevision stores s, a modified copy, as a user's change, and adds an entry of the kind what to the journal. The
// new revision makes applyAdvanceSchedule refuse any step that the leader has computed from the old one.
func (t *txn) storeRevision(s *Schedule, what, user, change string) {
	s.Revision, s.User, s.ChangedMs = t.index, user, t.timeMs
	t.updateOutcomes(s, func(r *schedule.Record) {
		if old, found := t.records.schedules.Get(s.Name); found {
			recordRevision(r, old, s)
		} else {
			// The record of a new schedule begins now.
			r.Forgotten.ToMs = cmp.Or(s.SinceMs, s.ChangedMs)
		}
	})
	e := &ClusterEvent{What: what, Subject: s.Name, User: user, Message: s.Note, Change: change}
	// The entry has both old and new settings, so its readers need the right to see both queues.
	if old := ownerOf(t.records.findJob(ChangeSchedule, s.Name)); old != nil && old.Queue != ownerOf(s).Queue {
		e.FormerQueue = old.Queue
	}
	t.setSchedule(s)
	t.appendEvent(e)
	t.emit(Change{Kind: ChangeSchedule, ID: s.Name, Event: what})
}

// applyPauseSchedule pauses or resumes a schedule. Resuming one that is not paused dismisses its uncertain times,
// and with schedule.OverlapQueueAll also its failures.
func applyPauseSchedule(t *txn, c *fsmpb.PauseSchedule) *fsmpb.Result {
	s, found := t.records.schedules.Get(c.Name)
	if !found {
		return noSchedule(c.Name)
	}
	next := *s
	next.Paused, next.Note = c.Paused, ""
	what := fsmpb.JournalScheduleResumed
	if c.Paused {
		next.Note = clip(c.Note)
		what = fsmpb.JournalSchedulePaused
	}
	dismissesFailures := !c.Paused && !s.Paused && s.Overlap == schedule.OverlapQueueAll && s.FailedForMs != 0
	if next.Paused == s.Paused && next.Note == s.Note && next.DoubtfulMs == 0 && !dismissesFailures {
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	}
	if next.Paused != s.Paused { // don't catch up on runs due before or during the pause
		t.resetNextTime(&next, c.AtMs, cmp.Or(s.NextMs, s.PhaseMs))
		// A time that only a backfill or a rerun has delayed stays due. Any other queued time is skipped.
		if live := t.liveRuns(s); (live.regular == 0 && live.extra > 0) || s.Overlap == schedule.OverlapQueueAll {
			next.delayQueued()
		}
		t.skipWaiting(&next, fsmpb.WaitQueued)
		next.Former = nil
	}
	if dismissesFailures {
		t.updateOutcomes(&next, func(r *schedule.Record) { r.Dismiss(schedule.Failing, fsmpb.MaxTimeMs) })
	}
	// Ending a pause must not dismiss uncertain times as a side effect.
	if !c.Paused && (!s.Paused || t.set < commandset.ScheduleRunsSince) {
		next.setUncertain(nil)
		t.updateOutcomes(&next, func(r *schedule.Record) { r.Dismiss(schedule.Undecided, fsmpb.MaxTimeMs) })
	}
	next.Blocked = next.Blocked && next.CountWaiting(fsmpb.WaitRequested) > 0
	t.storeRevision(&next, what, c.User, "")
	if t.set >= commandset.ScheduleRunsSince {
		t.holdBackfill(&next)
		t.startRuns(s.Name)
	}
	return ok()
}

// noSchedule returns the refusal for an unknown schedule.
func noSchedule(name string) *fsmpb.Result {
	return refuse(CodeNotFound, "no schedule has the name '%s'", fsmpb.Clip(name, maxScheduleName))
}

// applyDeleteSchedule deletes a schedule but keeps its runs, which become ordinary drivers.
func applyDeleteSchedule(t *txn, c *fsmpb.DeleteSchedule) *fsmpb.Result {
	s, found := t.records.schedules.Get(c.Name)
	switch {
	case !found:
		return noSchedule(c.Name)
	case c.Revision != 0 && c.Revision != s.Revision:
		return refuse(CodeConflict, "the schedule '%s' was changed since revision %d; read it again", s.Name, c.Revision)
	}
	// Storing the schedule as not Blocked removes it from the indexes of blocked schedules.
	unblocked := *s
	unblocked.Blocked = false
	t.setSchedule(&unblocked)
	t.records.schedules.Delete(s.Name)
	t.releaseFiles(s.Driver.User, s.Driver.Files)
	for _, id := range s.Runs {
		if d, found := t.records.driver(id); found {
			t.detachRun(d)
		}
	}
	for _, d := range t.records.keptFailuresOf(s.Name) {
		next := *d
		next.Run.Detached = true
		t.updateSilently(d, &next)
	}
	job := ownerOf(s)
	t.appendEvent(&ClusterEvent{What: fsmpb.JournalScheduleDeleted, Subject: s.Name, User: c.User, Job: job})
	t.emit(Change{Kind: ChangeSchedule, ID: s.Name, Event: fsmpb.JournalScheduleDeleted, Queue: job.Queue, Owner: job.User})
	return ok()
}

// applyAdvanceSchedule moves a schedule on to its next time, and handles the run that is due, if any. The step is
// refused unless the schedule still has the revision and the NextMs from which the leader computed it. So each time is
// handled at most once, even if the command is repeated or two leaders propose it.
//
// In the first step after a restore, the due run may already have happened, so its time becomes uncertain instead of
// being run. A command with ReconciledMs is not a step; see settleRestore.
func applyAdvanceSchedule(t *txn, c *fsmpb.AdvanceSchedule) *fsmpb.Result {
	s, found := t.records.schedules.Get(c.Name)
	if !found || s.Overlap != schedule.OverlapQueueAll || s.Restored {
		c.EarlierMs = nil
	}
	switch {
	case found && c.ReconciledMs != 0 && t.set >= commandset.OutcomesSince:
		return t.settleRestore(s, c.ReconciledMs)
	case !found || s.Paused || s.Revision != c.Revision || s.NextMs != c.DueMs:
		return refuse(CodeConflict, "the schedule '%s' has moved on", fsmpb.Clip(c.Name, maxScheduleName))
	case !validTime(c.NextMs) || !validTime(c.RunMs) || !validTime(c.MissedMs) ||
		c.NextMs < max(c.DueMs, 1) || c.NextMs <= max(c.RunMs, c.MissedMs),
		slices.ContainsFunc(c.EarlierMs, func(ms int64) bool { return ms <= 0 || ms >= c.RunMs }):
		return refuse(CodeMalformed, "times of a schedule are out of order")
	}
	next := *s
	runMs := c.RunMs // the time to run for; 0: none
	next.NextMs = c.NextMs
	next.Restored = false
	next.Missed += c.Missed
	next.MissedMs = max(next.MissedMs, c.MissedMs)
	if t.set >= commandset.ScheduleRunsSince {
		if slices.ContainsFunc(c.UncertainMs, func(ms int64) bool { return ms <= 0 || ms >= c.NextMs }) {
			return refuse(CodeMalformed, "times of a schedule are out of order")
		}
		if c.NextMs <= s.HandledMs { // the clocks were far ahead, and somebody has reset the schedule
			next.HandledMs = 0
		}
		handledTimes := append([]int64{next.HandledMs, c.RunMs, c.MissedMs}, c.UncertainMs...)
		next.HandledMs = slices.Max(handledTimes)
		next.Former = nil
		if s.Restored && runMs != 0 {
			c.UncertainMs = append(c.UncertainMs, runMs)
			runMs = 0
		}
		next.setUncertain(latestTimes(s.uncertain(), c.UncertainMs...))
	} else if s.Restored && runMs != 0 {
		next.DoubtfulMs, runMs = runMs, 0
	}
	if runMs != 0 && s.Overlap == schedule.OverlapQueueAll { // the leader limits the backlog, by leaving NextMs in the past
		next.delayQueued()
		next.addWaiting(fsmpb.WaitDelayed, append(c.EarlierMs, runMs)...)
		runMs = 0
	}
	t.updateOutcomes(&next, func(r *schedule.Record) { recordAdvance(r, s, c, t.set) })
	t.setSchedule(&next)
	if c.Missed > 0 {
		t.appendEvent(&ClusterEvent{What: fsmpb.JournalRunsMissed, Subject: s.Name})
		t.notifyRuns(s, fsmpb.NoticeScheduleMissed, c.Missed, c.MissedMs)
	}
	if runMs != 0 {
		t.handleDueRun(s.Name, runMs)
	}
	t.emit(Change{Kind: ChangeSchedule, ID: s.Name, Event: "advance"})
	return &fsmpb.Result{DriverId: t.startRuns(s.Name)}
}

// applyRunSchedule requests runs outside the schedule's own times. Depending on c.Kind, they are regular runs, a backfill, or
// the rerun of one uncertain time. The result names the first driver that could be submitted at once, if any.
func applyRunSchedule(t *txn, c *fsmpb.RunSchedule) *fsmpb.Result {
	kind := RunKind(c.Kind)
	if t.set < commandset.ScheduleRunsSince {
		kind = fsmpb.RunRegular
	}
	s, found := t.records.schedules.Get(c.Name)
	if !found {
		return noSchedule(c.Name)
	}
	if r := t.records.checkAccess(s.Driver.Queue, s.Driver.User); r != nil {
		return r
	}
	switch {
	case len(c.TimesMs) == 0 || slices.ContainsFunc(c.TimesMs, func(ms int64) bool { return ms == 0 || !validTime(ms) }):
		return refuse(CodeMalformed, "no time to run for, or one out of range")
	case kind == fsmpb.RunBackfill:
		return t.requestBackfill(s, c)
	case kind == fsmpb.RunAgain && (len(c.TimesMs) > 1 || !slices.Contains(s.uncertain(), c.TimesMs[0])):
		return refuse(CodeConflict, "that time of '%s' is not uncertain any more; look at the schedule again", s.Name)
	case kind == fsmpb.RunAgain:
		t.emit(Change{Kind: ChangeSchedule, ID: s.Name, Event: "run"})
		return t.rerun(s, s.Driver, t.runOf(s, c.TimesMs[0], fsmpb.RunAgain))
	case kind != fsmpb.RunRegular:
		return refuse(CodeMalformed, "unknown kind of run")
	case t.liveRuns(s).regular+s.CountWaiting(fsmpb.WaitRequested)+len(c.TimesMs) > schedule.MaxRuns:
		return refuse(CodeConflict, "a schedule can have %d runs at a time, and '%s' would have more; ask for fewer times",
			schedule.MaxRuns, s.Name)
	}
	next := *s
	next.addWaiting(fsmpb.WaitRequested, c.TimesMs...)
	if t.set < commandset.ScheduleRunsSince {
		next.DoubtfulMs = 0
	}
	t.updateOutcomes(&next, func(r *schedule.Record) {
		for _, ms := range c.TimesMs {
			r.Put(ms, s.rule())
		}
	})
	t.setSchedule(&next)
	t.emit(Change{Kind: ChangeSchedule, ID: s.Name, Event: "run"})
	return &fsmpb.Result{DriverId: t.startRuns(s.Name)}
}

// applyGiveSchedule makes a schedule, and its future runs, belong to another user.
func applyGiveSchedule(t *txn, c *fsmpb.GiveSchedule) *fsmpb.Result {
	s, found := t.records.schedules.Get(c.Name)
	switch {
	case !found:
		return noSchedule(c.Name)
	case c.Owner == "" || len(c.Owner) > maxName:
		return refuse(CodeMalformed, "the name of the new owner must have 1 to %d bytes", maxName)
	case c.Owner == s.Driver.User && !s.OwnerRevoked:
		return &fsmpb.Result{Code: uint32(CodeUnchanged)}
	}
	if r := t.records.checkAccess(s.Driver.Queue, c.Owner); r != nil {
		return r
	}
	// An outsider's job gets the Unix user of a queue only if an allowed user vouches for it.
	if r := t.records.checkAuthors(s.Driver.Queue, s.Driver.User); r != nil && t.records.checkAuthors(s.Driver.Queue, c.User) != nil {
		return r
	}
	next := *s
	next.Driver = cloneSubmission(s.Driver)
	next.OwnerRevoked = false
	next.Driver.User = c.Owner
	t.storeRevision(&next, fsmpb.JournalScheduleGiven, c.User, scheduleChange(s, &next, ""))
	t.startBacklogs()
	return ok()
}

// flagSchedulesOf updates OwnerRevoked in the schedules of k's user, after the token k was created or revoked. The flag
// is set if the user has no valid token left.
func (t *txn) flagSchedulesOf(k *Token) {
	if t.set < commandset.ScheduleRunsSince {
		return
	}
	user := cmp.Or(k.User, k.Name)
	isValid := func(other *Token) bool { return cmp.Or(other.User, other.Name) == user && !Expired(other, t.logMs()) }
	revoked := len(valuesWhere(t.records.tokens, isValid)) == 0
	outdated := func(s *Schedule) bool { return s.Driver.User == user && s.OwnerRevoked != revoked }
	for _, s := range valuesWhere(t.records.schedules, outdated) {
		next := *s
		next.OwnerRevoked = revoked
		t.setSchedule(&next)
	}
}
