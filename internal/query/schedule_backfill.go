package query

import (
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// This file selects the times for a backfill of failed or missing times. All int64 times are Unix milliseconds.

// FailedBetween returns, in order, the times from fromMs to toMs, inclusive, that a backfill of the failed times would
// run; see recentFailures. older is the number of other scheduled times in that period that have failed.
func FailedBetween(v *fsm.View, s *fsm.Schedule, fromMs, toMs int64) (selected []int64, older int) {
	r := schedule.DecodeRecord(v.Outcomes(s, s.ChangedMs))
	all := singleTimes(v, s, r)
	selected = slices.DeleteFunc(recentFailures(s, ScheduleRuns(v, s)), func(ms int64) bool {
		// Drop the times outside the period, the uncertain ones, and those that have succeeded without a flagged failure.
		o := all[ms].Outcome
		return ms < fromMs || ms > toMs || o == api.TimeUncertain || (o == api.TimeSucceeded && r.Get(ms).Flags == 0)
	})
	for ms, t := range all {
		_, found := slices.BinarySearch(selected, ms)
		if !found && t.Outcome == api.TimeFailed && fromMs <= ms && ms <= toMs && !schedule.IsExtraRun(ms) {
			older++
		}
	}
	return selected, older
}

// recentFailures returns, in order, the times that failed in a backfill or in one of the last s.Keep finished runs, and
// that no later run has made up for or is about to. It returns at most the latest schedule.MaxRuns. runs are the schedule's,
// latest first.
func recentFailures(s *fsm.Schedule, runs []*fsm.Driver) []int64 {
	// settled collects the times for which an earlier failure no longer counts.
	times, settled := slices.Clone(FailedInBackfill(s)), s.WaitingMs(fsmpb.WaitRequested, fsmpb.WaitBackfill)
	ended := 0
	for _, d := range runs {
		if d.State.Terminal() {
			ended++
		}
		switch ms := d.Run.TimeMs; {
		case !d.State.Terminal(), d.State == fsm.DriverFinished:
			settled = append(settled, ms)
		case !d.Failed(), slices.Contains(settled, ms):
		case d.Run.Kind == fsmpb.RunBackfill: // the backfill lists it, unless it was dismissed
			settled = append(settled, ms)
		case ended <= int(s.Keep), d.ID == s.FailedRun: // an older failure may have outlasted the run that made up for it
			times = append(times, ms)
		}
	}
	if s.Overlap == schedule.OverlapQueueAll { // every gap counts, however old, and also that of a killed run
		for _, ms := range schedule.DecodeRecord(s.Outcomes).Flagged(schedule.Failing, schedule.MaxRecordBytes) {
			isLive := func(d *fsm.Driver) bool { return d.Run.TimeMs == ms && !d.State.Terminal() }
			if !slices.ContainsFunc(runs, isLive) && !slices.ContainsFunc(s.Waiting, func(w fsm.WaitingTime) bool { return w.Ms == ms }) {
				times = append(times, ms)
			}
		}
	}
	slices.Sort(times)
	times = slices.Compact(times)
	return times[max(len(times)-schedule.MaxRuns, 0):]
}

// BeforeRestore returns those of the missing times whose outcome dates from before a restore or a recovery. They may
// have been made up for in the history that was lost.
func BeforeRestore(v *fsm.View, s *fsm.Schedule, missing []time.Time) []time.Time {
	restoredMs := s.RestoredFromMs
	if restoredMs == 0 { // before command set 9, only the journal tells
		v.Journal(func(e *fsm.ClusterEvent) bool {
			if e.What == fsmpb.JournalSnapshotRestored {
				restoredMs = e.LastMs
			}
			return restoredMs == 0
		})
	}
	ranSince := map[int64]bool{}
	for _, d := range ScheduleRuns(v, s) {
		if d.SubmittedMs > restoredMs {
			ranSince[d.Run.TimeMs] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(missing), func(t time.Time) bool {
		return t.UnixMilli() > restoredMs || ranSince[t.UnixMilli()]
	})
}
