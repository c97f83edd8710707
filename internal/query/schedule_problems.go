package query

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

// This file decides whether a schedule needs attention, and says why. The predicates also serve the metrics and the
// filter of the list, so they avoid building texts. hasProblems and problems must agree with each other.

// ScheduleFailing reports whether a schedule has a failure that no success has made up for, or a run that is being
// retried. The failed runs of a backfill don't count; see FailedInBackfill.
func ScheduleFailing(v *fsm.View, s *fsm.Schedule) bool {
	if ScheduleSucceeded(v, s) { // the usual case needs only one lookup
		return false
	}
	_, ms := failedRun(v, s)
	return ms != 0 || retriedRun(v, s) != nil
}

// ScheduleSucceeded reports whether the latest run is a regular one that has succeeded, and no failure or backfill is left.
// Once true, the result stays true for as long as s is the schedule's current record, so callers may cache it.
func ScheduleSucceeded(v *fsm.View, s *fsm.Schedule) bool {
	if len(s.Runs) == 0 || s.FailedForMs != 0 || s.Backfill.InProgress() {
		return false
	}
	d, found := v.Driver(s.Runs[len(s.Runs)-1])
	return found && d.State == fsm.DriverFinished && d.Run.Kind == fsmpb.RunRegular
}

// FailedInBackfill returns the times whose run failed in a backfill, and that have not been run again.
func FailedInBackfill(s *fsm.Schedule) []int64 {
	if s.Backfill == nil {
		return nil
	}
	return s.Backfill.FailedMs
}

// UncertainTimes returns the times that may have run after a restored backup was made, in order.
func UncertainTimes(s *fsm.Schedule) []int64 {
	if len(s.UncertainMs) == 0 && s.DoubtfulMs != 0 { // an earlier release kept only the latest
		return []int64{s.DoubtfulMs}
	}
	return s.UncertainMs
}

// ScheduleOrphaned reports whether a schedule keeps running for a user whose last token was revoked.
func ScheduleOrphaned(s *fsm.Schedule) bool { return s.OwnerRevoked && !s.Paused }

// ScheduleBacklog returns how many regular times are late because other runs have held them up. Delays from a pause don't count.
func ScheduleBacklog(s *fsm.Schedule) int {
	if s.Paused {
		return 0
	}
	return s.CountWaiting(fsmpb.WaitDelayed)
}

// describeBacklog returns the problem of a schedule with a ScheduleBacklog.
func describeBacklog(s *fsm.Schedule) string {
	since := formatUTC(s.Waiting[0].Ms)
	if s.Overlap != schedule.OverlapQueueAll {
		return "the regular runs since " + since + " are late, because a backfill or a resubmitted run has held them up"
	}
	size := wording.Count(float64(ScheduleBacklog(s)), "run")
	if ScheduleBacklog(s) >= schedule.MaxRuns {
		size = "at least " + size
	}
	return "it has a backlog of " + size + " since " + since + "; if that does not shrink, make the job faster or run it less often"
}

// isQueueDenied reports whether a schedule's runs are skipped because its owner may not use its queue.
func isQueueDenied(v *fsm.View, s *fsm.Schedule) bool {
	return !s.Paused && v.CheckAccess(s.Driver.GetQueue(), s.Driver.GetUser()) != nil
}

// A skipped time is a problem until it has been run, or until skipWindow later times have an outcome.
const skipWindow = 10

// recentSkips returns the skipped times that are a problem, in order.
func recentSkips(s *fsm.Schedule) (skipped []int64) {
	if s.Skipped == 0 { // the usual case needs no decoding
		return nil
	}
	times := schedule.DecodeRecord(s.Outcomes).Times
	for _, t := range times[max(len(times)-skipWindow, 0):] {
		if t.Outcome == schedule.Skipped {
			skipped = append(skipped, t.Ms)
		}
	}
	return skipped
}

// hasProblems reports whether a schedule has problems, without the cost of describing them.
func hasProblems(v *fsm.View, s *fsm.Schedule) bool {
	return s.Blocked || ScheduleBacklog(s) > 0 || len(recentSkips(s)) > 0 || ScheduleOrphaned(s) || isQueueDenied(v, s) ||
		len(UncertainTimes(s)) > 0 || len(FailedInBackfill(s)) > 0 || ScheduleFailing(v, s) ||
		DescribeMissingFile(v, s.Driver.GetUser(), s.Driver.GetSpec(), s.Driver.GetFiles()) != ""
}

// failedBeforeRestore reports whether a failure that still needs attention dates from before a restore or a recovery.
func failedBeforeRestore(v *fsm.View, s *fsm.Schedule) bool {
	if s.RestoredFromMs == 0 && !v.Framework().Restored {
		return false
	}
	var flagged []time.Time
	for _, ms := range schedule.DecodeRecord(s.Outcomes).Flagged(schedule.Failing|schedule.BackfillFailed, schedule.MaxRuns) {
		flagged = append(flagged, time.UnixMilli(ms))
	}
	return len(BeforeRestore(v, s, flagged)) > 0
}

// problems returns a message for everything about a schedule that needs attention, with the remedy where there is one.
func problems(v *fsm.View, s *fsm.Schedule) (all []string) {
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	if reason := DescribeMissingFile(v, s.Driver.GetUser(), s.Driver.GetSpec(), s.Driver.GetFiles()); reason != "" {
		all = append(all, reason)
	}
	all = append(all, failureProblems(v, s)...)
	switch uncertain := UncertainTimes(s); len(uncertain) {
	case 0:
	case 1:
		add("the run of %s may have happened after the restored backup was made; "+
			"start it with 'ha-dispatcher schedule run %s', or go on without it with 'ha-dispatcher schedule resume %[2]s'",
			formatUTC(uncertain[0]), s.Name)
	default:
		add("%d runs from %s to %s may have happened after the restored backup was made; start the latest with 'ha-dispatcher schedule run %s' "+
			"or a range with 'ha-dispatcher schedule backfill %[4]s', or dismiss them all with 'ha-dispatcher schedule resume %[4]s'",
			len(uncertain), formatUTC(uncertain[0]), formatUTC(uncertain[len(uncertain)-1]), s.Name)
	}
	if isQueueDenied(v, s) {
		problem := wording.QueueDeniedProblem
		if s.Overlap == schedule.OverlapQueueAll {
			problem = "its runs wait, because its owner may not use its queue"
		}
		add("%s", problem+"; allow the owner with 'ha-dispatcher queue allow', "+
			"give it to another user with 'ha-dispatcher schedule give', or change its queue")
	} else if skipped := recentSkips(s); len(skipped) > 0 {
		advice := "to skip no more, run it less often or use '--overlap queue-all'"
		if s.Refused > 0 {
			advice += ", unless they are those that its queue refused"
		}
		add("it has recently skipped %s, the latest for %s; "+
			"'ha-dispatcher schedule backfill %s --missing' with --from and --to makes up for that; %s",
			wording.Count(float64(len(skipped)), "run"), formatUTC(skipped[len(skipped)-1]), s.Name, advice)
	}
	if s.Blocked {
		all = append(all, explainBlocked(v, s))
	}
	if ScheduleBacklog(s) > 0 && !s.Blocked {
		all = append(all, describeBacklog(s))
	}
	if ScheduleOrphaned(s) {
		add(
			"it still runs as %s, whose last token was revoked; give it to another user with 'ha-dispatcher schedule give', or pause or delete it",
			s.Driver.User)
	}
	return all
}

// failureProblems returns the messages of problems that are about failed runs.
func failureProblems(v *fsm.View, s *fsm.Schedule) (all []string) {
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	describeRun := func(id string, ms int64) string {
		if len(s.Runs) > 0 && id == s.Runs[len(s.Runs)-1] {
			return "the latest run"
		}
		return "the run for " + formatUTC(ms)
	}
	if id, ms := failedRun(v, s); ms != 0 {
		r, end := schedule.DecodeRecord(s.Outcomes), "failed"
		switch d, found := v.Driver(id); {
		case found && d.TimedOut: // its cause would mask the limit
			end += ": " + Reason(d)
		case found:
			end += ": " + cmp.Or(FailureCause(d), Reason(d), string(d.State))
		case r.Get(ms).Outcome == schedule.Killed:
			end = "was killed"
		}
		add("%s %s", describeRun(id, ms), end)
		failed := r.Flagged(schedule.Failing, schedule.MaxRecordBytes)
		if s.Overlap == schedule.OverlapQueueAll {
			add("%s left to repeat with 'ha-dispatcher schedule backfill %s --failed'; to go on without, use 'ha-dispatcher schedule resume %[2]s'",
				wording.Count(float64(len(failed)), "time"), s.Name)
		} else if len(failed) > int(s.Keep) || id == "" {
			add("%s failed without a later success; 'ha-dispatcher schedule times %s' lists them",
				wording.Count(float64(len(failed)), "time"), s.Name)
		}
	}
	if d := retriedRun(v, s); d != nil {
		add("%s failed: %s (it is being retried)", describeRun(d.ID, d.Run.TimeMs), cmp.Or(FailureCause(d), "no cause is known"))
	}
	if n := len(FailedInBackfill(s)); n > 0 {
		add("%s of a backfill failed; retry with 'ha-dispatcher schedule backfill %s --failed'",
			wording.Count(float64(n), "run"), s.Name)
	}
	if failedBeforeRestore(v, s) {
		add("a run that failed before the restore may have been rerun successfully after the backup was made; " +
			"check its output before you repeat it")
	}
	return all
}

// formatUTC formats Unix milliseconds as a date and a time in UTC, for a message.
func formatUTC(ms int64) string { return Time(ms).Format(time.DateTime) + " UTC" }

// failedRun returns the id and the scheduled time of the latest failed run that no success has made up for. ms is 0 if
// there is none. id may be "" if the run is no longer kept.
func failedRun(v *fsm.View, s *fsm.Schedule) (id string, ms int64) {
	if s.FailedForMs != 0 {
		return s.FailedRun, s.FailedForMs
	}
	// Earlier releases did not record failures, so look for one among the runs, latest first. Only a run without Cron
	// is from such a release. repeated has the times that a later backfill or rerun has completed.
	var repeated []int64
	for _, id := range slices.Backward(s.Runs) {
		d, found := v.Driver(id)
		switch {
		case !found:
		case d.State == fsm.DriverFinished && d.Run.Kind != fsmpb.RunRegular:
			repeated = append(repeated, d.Run.TimeMs)
		case d.State == fsm.DriverFinished:
			return "", 0
		case d.Run.Kind == fsmpb.RunRegular && (d.Failed() || (d.State == fsm.DriverKilled && fsm.IsTimeLimit(d.Reason))):
			if d.Run.Cron != "" || slices.Contains(repeated, d.Run.TimeMs) {
				return "", 0
			}
			return d.ID, d.Run.TimeMs
		}
	}
	return "", 0
}

// retriedRun returns a run that has not ended and has had a failed attempt, or nil. It stops at the latest run that has
// ended, except during a backfill, because regular runs then overtake a run that is being retried.
func retriedRun(v *fsm.View, s *fsm.Schedule) *fsm.Driver {
	for _, id := range slices.Backward(s.Runs) {
		d, found := v.Driver(id)
		switch {
		case !found || d.State.Terminal():
			if !s.Backfill.InProgress() {
				return nil
			}
		case d.Retries > 0 || d.State == fsm.DriverRetrying:
			return d
		}
	}
	return nil
}

// explainBlocked explains why the runs of a blocked schedule are not accepted into the queue. Either the queue as a
// whole is full, or a limit or a pause of the schedule's queue or user already holds back as many drivers as it may.
func explainBlocked(v *fsm.View, s *fsm.Schedule) string {
	const queueFull = "runs wait until fewer drivers are in the queue"
	d := &fsm.Driver{Queue: s.Driver.Queue, User: s.Driver.User, Cores: s.Driver.Cores, MemMiB: s.Driver.MemMib}
	accounts := slices.DeleteFunc(d.Accounts(), func(a fsm.Account) bool { return v.QuotaOf(a) == nil })
	if v.Policy().MaxDriversCountsLaunched {
		return "runs wait until fewer drivers are running"
	}
	if len(accounts) == 0 {
		return queueFull
	}
	if !v.QuotaOf(accounts[0]).Paused { // the order in which fsm.Backlog counts
		slices.Reverse(accounts)
	}
	because := func(cause string) string {
		return "runs wait because " + cause + " already holds back as many drivers as spark.mesos.maxDrivers allows"
	}
	for _, a := range accounts {
		switch limit := v.Usage(a).Exceeds(v.QuotaOf(a), d.Usage()); {
		case limit == fsm.LimitPause:
			return because("the pause of " + a.String())
		case limit != "":
			return because(fmt.Sprintf("the --%s limit of %s", limit, a))
		case v.Backlog().Held[a] >= int(v.Policy().MaxDrivers): // drivers that wait for agents are about to reach the limit
			return because(fmt.Sprintf("the limit of %s (%s)", a, Limits(v.QuotaOf(a))))
		}
	}
	return queueFull
}
