package fsm

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// This file turns a schedule's pending times into drivers, follows those runs to their end, and deletes old ones. A time
// becomes pending when it is due (handleDueRun) or is requested, and waits in the Schedule until the overlap rule and
// the limit on queued drivers (see admit) let startRuns submit it. Whatever may let a run start must call startRuns: a
// new pending time, the end of a run, or a change of the schedule. For the schedules that only the limit holds up,
// startBlockedRuns calls it after every command.
//
// Regular runs take precedence over reruns and backfills. A run of those kinds that is still waiting for its launch
// gives way to a regular one: it is Held, and released again afterward.
//
// Killing a run may end it at once, which calls handleRunEnd and stores a new version of the schedule. So the functions
// here store their copy of a schedule before they kill a run, and several take the schedule's name in order to read the
// current version.

// runsWhere returns the retained runs of s that match, oldest first.
func (t *trees) runsWhere(s *Schedule, match func(*Driver) bool) (runs []*Driver) {
	for _, id := range s.Runs {
		if d, found := t.driver(id); found && match(d) {
			runs = append(runs, d)
		}
	}
	return runs
}

// liveRuns describes a schedule's runs that have not ended.
type liveRuns struct {
	regular int       // the number of runs of the kind fsmpb.RunRegular
	extra   int       // the number of reruns and backfill runs that are not held
	held    []*Driver // see Run.Held
	queued  []*Driver // the runs counted in extra that can give way; see canGiveWay
	// backfillQueued means that a run of the backfill has not been launched yet. The next one isn't submitted
	// until then, so that a backfill neither fills the queue nor gets far ahead of a regular run.
	backfillQueued bool
}

// liveRuns classifies the runs of s that have not ended.
func (t *txn) liveRuns(s *Schedule) (live liveRuns) {
	for _, id := range s.Runs {
		d, found := t.records.driver(id)
		switch {
		case !found || d.State.Terminal():
			continue
		case d.Run.Held:
			live.held = append(live.held, d)
		case d.Run.Kind == fsmpb.RunRegular:
			live.regular++
		default:
			live.extra++
			if t.canGiveWay(d) {
				live.queued = append(live.queued, d)
			}
		}
		live.backfillQueued = live.backfillQueued || (d.Run.Kind == fsmpb.RunBackfill && d.State == DriverQueued)
	}
	return live
}

// canGiveWay reports whether a run is in a state in which it can be held.
func (t *txn) canGiveWay(d *Driver) bool {
	return d.State == DriverQueued || (d.State == DriverRetrying && t.set >= commandset.OutcomesSince)
}

// handleDueRun makes the regular run that is due at ms pending, or skips it, according to the overlap rule. Other kinds
// of runs only delay it. The caller must call startRuns afterward.
func (t *txn) handleDueRun(name string, ms int64) {
	s, _ := t.records.schedules.Get(name)
	next, live := *s, t.liveRuns(s)
	// A run that its queue would refuse is skipped here, so that it does not replace a run that is in progress.
	if t.records.checkAccess(s.Driver.Queue, s.Driver.User) != nil {
		t.skipRefused(&next, ms)
		t.setSchedule(&next)
		return
	}
	// If only other kinds of runs have delayed the queued time, it stays due, and makes way for the new one.
	delayed := s.CountWaiting(fsmpb.WaitDelayed)
	if live.regular == 0 && live.extra > 0 && delayed < schedule.MaxRuns {
		next.delayQueued()
	}
	overlapForbidden := s.Overlap == schedule.OverlapForbid && (next.queuedMs() != 0 || live.regular > 0)
	alreadyQueued := s.Overlap == schedule.OverlapQueue && next.queuedMs() != 0
	tooManyWaiting := live.regular+s.CountWaiting(fsmpb.WaitRequested) >= schedule.MaxRuns
	tooManyDelayed := s.Overlap == schedule.OverlapAllow && live.regular+delayed >= schedule.MaxRuns
	switch {
	case overlapForbidden || alreadyQueued || tooManyWaiting || tooManyDelayed:
		t.skipRuns(&next, ms)
	case s.Overlap == schedule.OverlapAllow && t.set >= commandset.ScheduleRunsSince:
		next.addWaiting(fsmpb.WaitDelayed, ms)
	case s.Overlap == schedule.OverlapAllow:
		next.addWaiting(fsmpb.WaitRequested, ms)
	default:
		// Only one time is queued, so the new one displaces any earlier one.
		t.skipWaiting(&next, fsmpb.WaitQueued)
		next.addWaiting(fsmpb.WaitQueued, ms)
	}
	t.setSchedule(&next)
	if s.Overlap != schedule.OverlapReplace {
		return
	}
	for _, id := range s.Runs { // the new run starts when the last of these ends
		if d, found := t.records.driver(id); found && d.Run.Kind == fsmpb.RunRegular {
			applyKillDriver(t, &fsmpb.KillDriver{DriverId: id, Reason: "replaced by the next run of schedule " + name})
		}
	}
}

// skipRuns counts the runs for these times as skipped in s, a modifiable copy.
func (t *txn) skipRuns(s *Schedule, timesMs ...int64) {
	if len(timesMs) == 0 {
		return
	}
	s.Skipped += uint64(len(timesMs))
	s.MissedMs = max(s.MissedMs, slices.Max(timesMs))
	t.notifyRuns(s, fsmpb.NoticeScheduleSkipped, uint64(len(timesMs)), slices.Max(timesMs))
	t.updateOutcomes(s, func(r *schedule.Record) {
		for _, ms := range timesMs {
			e := r.Put(ms, schedule.Rule{})
			e.Outcome = cmp.Or(e.Outcome, schedule.Skipped)
		}
	})
}

// skipWaiting skips the times that wait for a reason in s, a modifiable copy. It removes them from s.Waiting only afterward,
// because that list decides which outcomes updateOutcomes may trim.
func (t *txn) skipWaiting(s *Schedule, reason WaitReason) {
	t.skipRuns(s, s.WaitingMs(reason)...)
	s.takeWaiting(reason)
}

// skipRefused counts the run at ms as skipped because its queue has refused it.
func (t *txn) skipRefused(s *Schedule, ms int64) {
	t.skipRuns(s, ms)
	if t.set >= commandset.RefusedRunsSince {
		s.Refused++
	}
}

// startRuns starts pending runs, as far as the overlap rule and the limit on queued drivers allow: first regular ones, then
// reruns, then those of the backfill. It returns the id of the first driver that it has submitted, or "". If only the
// limit is in the way, it marks the schedule as Blocked.
//
// Each iteration reads the schedule again and takes one step: it holds the runs that give way, releases a held run, or
// submits a pending time.
func (t *txn) startRuns(name string) (firstID string) {
	// Runs give way at most once, or the loop might not end. Once they are held, the regular run may count against
	// another allowance and find that full, which releases them again.
	gaveWay := false
	for {
		s, found := t.records.schedules.Get(name)
		if !found {
			return firstID
		}
		next, live := *s, t.liveRuns(s)
		noOverlap := s.Overlap == schedule.OverlapAllow || live.regular+live.extra == 0
		first := s.firstWaiting()
		// The backlog outlasts a refusal by the queue; see startBacklogs.
		if s.Overlap == schedule.OverlapQueueAll && first.Reason == fsmpb.WaitDelayed &&
			t.records.checkAccess(s.Driver.Queue, s.Driver.User) != nil {
			first.Ms = 0
		}
		ms, kind := first.Ms, first.kind()
		// A regular run overtakes the live runs if they are all of other kinds, and none of them has a task.
		overtakes := !noOverlap && ms != 0 && kind == fsmpb.RunRegular && live.regular == 0 && live.extra == len(live.queued)
		if overtakes && !gaveWay && t.admit(s.group()) == nil {
			for _, d := range live.queued { // they give way, because they may never be launched
				t.setHeld(d, true)
			}
			gaveWay = true
			continue
		}
		ready := noOverlap && ms != 0 && (kind == fsmpb.RunRegular || !live.backfillQueued)
		next.Blocked = (ready || overtakes) && t.admit(s.group()) != nil
		releasable := slices.IndexFunc(live.held, func(d *Driver) bool { return d.Run.Kind != fsmpb.RunBackfill || !s.HoldsBackfill() })
		switch {
		// A held run goes next, unless a regular run can be submitted now.
		case noOverlap && releasable >= 0 && (!ready || next.Blocked || kind != fsmpb.RunRegular):
			t.setHeld(live.held[releasable], false)
			continue
		case !ready || next.Blocked:
			if next.Blocked != s.Blocked {
				t.setSchedule(&next)
			}
			return firstID
		}
		next.dropWaiting(first)
		// One request can start several runs, but an Origin must identify a single record.
		t.origin = Origin{}
		switch r := t.submit(t.submissionOf(s, s.Driver, ms), t.runOf(s, ms, kind)); {
		case Code(r.Code) == CodeForbidden && kind == fsmpb.RunBackfill:
			next.Backfill = next.Backfill.afterRefusal(ms)
			t.updateOutcomes(&next, func(r *schedule.Record) {
				s.Backfill.recordRule(r, ms)
				e := r.Put(ms, schedule.Rule{})
				e.Outcome = cmp.Or(e.Outcome, schedule.Failed)
				e.Flags |= schedule.BackfillFailed
			})
		case r.DriverId == "":
			t.skipRefused(&next, ms)
		default:
			next.Runs = append(slices.Clip(s.Runs), r.DriverId)
			firstID = cmp.Or(firstID, r.DriverId)
		}
		t.setSchedule(&next)
	}
}

// startBacklogs continues the schedules with schedule.OverlapQueueAll that have waiting times, after a change of who may use a queue.
func (t *txn) startBacklogs() {
	waits := func(s *Schedule) bool { return s.Overlap == schedule.OverlapQueueAll && len(s.Waiting) > 0 }
	for _, s := range valuesWhere(t.records.schedules, waits) {
		t.startRuns(s.Name)
	}
}

// setHeld holds a run back, or releases it. Only a release emits a change, because the leader must then consider the
// run for a launch.
func (t *txn) setHeld(d *Driver, held bool) {
	next := *d
	next.Run.Held = held
	next.WaitingMs, next.ChangedMs = t.clockMs, t.timeMs
	if held {
		t.updateSilently(d, &next)
	} else {
		t.updateDriver(d, &next, Change{Event: EventRelease, Reason: next.Reason})
	}
}

// EventRelease is the event of a change in which a driver stops being Held. Its state stays the same.
const EventRelease = "release"

// startBlockedRuns starts runs that the limit on queued drivers has held up, earliest first, for at most maxRecordsPerEntry
// schedules. A schedule whose allowance is still used up doesn't hold up the others.
func (t *txn) startBlockedRuns() {
	for n := 0; n < maxRecordsPerEntry && t.records.blocked.Len() > 0; n++ {
		first := t.firstUnblocked()
		if first == nil {
			return
		}
		t.startRuns(first.Name)
	}
}

// firstUnblocked returns the blocked schedule with the earliest pending run among those whose run admit would accept
// now, or nil.
func (t *txn) firstUnblocked() (first *Schedule) {
	refusal, byGroup := t.checkBacklog()
	if refusal != nil {
		return nil
	}
	if !byGroup {
		first, _ = t.records.blocked.Min()
		return first
	}
	a := t.records.currentAllowances(allowanceRulesOf(t.scalars.policy, t.set))
	candidates := []*Schedule{a.forUser.first(), a.forQueue.first()}
	if a.shared(&t.records) < a.size {
		candidates = append(candidates, a.forShared.first())
	}
	for _, s := range candidates {
		if s != nil && (first == nil || startsBefore(s, first)) {
			first = s
		}
	}
	return first
}

// firstBlockedIn returns the blocked schedule that is the first to start a run in a group, or nil.
func (t *trees) firstBlockedIn(k groupKey) (first *Schedule) {
	if t.blocked.Len() == 0 {
		return nil
	}
	// Search from a dummy schedule that is ordered before all others of the group.
	run := &fsmpb.SubmitDriver{
		Queue: k.queue, User: k.user, Cores: k.cores, MemMib: k.memMiB,
		ExecutorCores: k.executor.TotalCores, ExecutorMemMib: k.executor.TotalMemMiB,
	}
	t.blockedGrouped.Ascend(&Schedule{Driver: run, Waiting: []WaitingTime{{Ms: math.MinInt64}}}, func(s *Schedule) bool {
		if s.group() == k {
			first = s
		}
		return false
	})
	return first
}

// runOf returns the Run of a new driver for the time ms. Its expression and zone are those that the time came from,
// which may have changed since, unless a backfill has asked for others.
func (t *txn) runOf(s *Schedule, ms int64, kind RunKind) Run {
	run := Run{Schedule: s.Name, TimeMs: ms, Kind: kind}
	if t.set >= commandset.ScheduleRunsSince {
		rule := cmp.Or(schedule.DecodeRecord(s.Outcomes).Rule(ms), s.rule())
		if requested, found := s.Backfill.ruleFor(ms); found && kind == fsmpb.RunBackfill {
			rule = requested
		}
		run.Cron, run.Timezone = rule.Cron, rule.Timezone
	}
	return run
}

// submissionOf returns the submission of a run, with the current priority of its queue.
func (t *txn) submissionOf(s *Schedule, c *fsmpb.SubmitDriver, ms int64) *fsmpb.SubmitDriver {
	run := withRunID(c, s.Name, ms)
	for _, q := range t.scalars.policy.QueuePriorities {
		if q.Queue == c.Queue {
			run.Priority = q.Priority
		}
	}
	return run
}

// withRunID returns a copy of a submission whose id begins with a schedule's name and a time. It escapes retrySuffix in
// the name, because DriverOfTask would take that for the start of an attempt number.
func withRunID(c *fsmpb.SubmitDriver, name string, ms int64) *fsmpb.SubmitDriver {
	run := cloneSubmission(c)
	run.IdPrefix = strings.ReplaceAll(name+"-", retrySuffix, "-retry_") + time.UnixMilli(ms).UTC().Format("20060102T150405Z") + "-"
	return run
}

// cloneSubmission returns a deep copy of c, except that the copy shares c's Spec, so that all runs of a schedule share one.
func cloneSubmission(c *fsmpb.SubmitDriver) *fsmpb.SubmitDriver {
	clone := proto.CloneOf(c)
	clone.Spec = c.Spec
	return clone
}

// rerun submits c as a run of the kind fsmpb.RunAgain, for a time that is not due now. Unlike a pending time, the run gets
// its driver at once, which is held until startRuns releases it.
func (t *txn) rerun(s *Schedule, c *fsmpb.SubmitDriver, run Run) *fsmpb.Result {
	if live := t.liveRuns(s); live.extra+len(live.held) >= schedule.MaxRuns {
		return refuse(CodeConflict, "the schedule '%s' has %d runs in progress already; wait for some, or kill them", s.Name, schedule.MaxRuns)
	}
	run.Kind, run.Held = fsmpb.RunAgain, true
	r := t.submit(t.submissionOf(s, c, run.TimeMs), run)
	if r.DriverId == "" {
		return r
	}
	next := *s
	next.Runs = append(slices.Clip(s.Runs), r.DriverId)
	next.setUncertain(without(next.uncertain(), run.TimeMs))
	t.updateOutcomes(&next, func(r *schedule.Record) { r.Put(run.TimeMs, run.rule()).Flags &^= schedule.Undecided })
	t.setSchedule(&next)
	t.startRuns(s.Name)
	return r
}

// without returns a copy of times that lacks the values in drop.
func without(times []int64, drop ...int64) []int64 {
	if len(times) == 0 {
		return nil
	}
	dropped := make(map[int64]bool, len(drop))
	for _, ms := range drop {
		dropped[ms] = true
	}
	return slices.DeleteFunc(slices.Clone(times), func(ms int64) bool { return dropped[ms] })
}

// handleRunEnd records the end of the run d, which is already stored as terminal, and starts the runs that were waiting for it.
func (t *txn) handleRunEnd(d *Driver) {
	s, found := t.records.schedules.Get(d.Run.Schedule)
	if !found {
		return
	}
	next := *s
	if d.State == DriverFinished {
		next.SuccessMs = d.FinishedMs
	}
	if t.set >= commandset.ScheduleRunsSince {
		t.updateFailures(&next, d)
	}
	if t.set < commandset.PeriodBackfillSince || !repeatsReplacedRule(s, d) {
		t.recordRunOutcome(&next, s, d)
	}
	t.setSchedule(&next)
	t.forgetRuns(s.Name)
	t.startRuns(s.Name)
}

// recordRunOutcome makes the end of the run d the outcome of its scheduled time. It modifies next, which is a copy of s.
func (t *txn) recordRunOutcome(next, s *Schedule, d *Driver) {
	if t.set >= commandset.ScheduleRunsSince {
		next.Backfill = next.Backfill.afterRun(d)
	}
	t.updateOutcomes(next, func(r *schedule.Record) {
		recordEnd(r, s, d)
		if t.set >= commandset.PeriodBackfillSince && replacesRule(d) {
			r.SetRule(d.Run.TimeMs, d.Run.rule())
		}
	})
}

// updateFailures records in s, a modifiable copy, that d has failed, or that its success makes up for the latest
// failure. The failures of a backfill are counted, but their times are kept in the Backfill.
func (t *txn) updateFailures(s *Schedule, d *Driver) {
	switch {
	case d.Failed():
		s.Failures++
		if d.Run.Kind != fsmpb.RunBackfill {
			s.FailedRun, s.FailedForMs = d.ID, d.Run.TimeMs
		}
	case d.State == DriverFinished && (d.Run.Kind == fsmpb.RunRegular || d.Run.TimeMs == s.FailedForMs):
		s.FailedRun, s.FailedForMs = "", 0
	}
}

// failuresKept is how many failed runs are kept however many successes follow, unless Keep is less.
const failuresKept = 10

// forgetRuns deletes the finished runs beyond Keep, oldest first, except for the latest failures.
func (t *txn) forgetRuns(name string) {
	s, _ := t.records.schedules.Get(name)
	ended := t.records.runsWhere(s, func(d *Driver) bool { return d.State.Terminal() })
	if len(ended) <= int(s.Keep) {
		return
	}
	slices.SortFunc(ended, func(a, b *Driver) int { return cmp.Compare(b.FinishSeq, a.FinishSeq) }) // latest first
	var gone []*Driver
	failures := 0
	for i, d := range ended {
		kept := false
		if t.set >= commandset.ScheduleRunsSince && d.Failed() {
			failures++
			kept = failures <= min(int(s.Keep), failuresKept) || d.ID == s.FailedRun
		}
		if i >= int(s.Keep) && !kept {
			gone = append(gone, d)
		}
	}
	next := *s
	next.Runs = slices.Clone(s.Runs)
	for _, d := range slices.Backward(gone) {
		next.Runs = slices.DeleteFunc(next.Runs, func(id string) bool { return id == d.ID })
		t.records.endedRuns.Delete(d.FinishSeq)
		t.forgetDriver(d)
	}
	t.setSchedule(&next)
}

// detachedKeepMs is how long the runs of a deleted schedule are kept after their end or the deletion.
const detachedKeepMs = 7 * dayMs

// detachRun turns a run of a deleted schedule into an ordinary driver. It gets its own retention time, so that
// it doesn't push other people's drivers out of the history.
func (t *txn) detachRun(d *Driver) {
	next := *d
	t.records.endedRuns.Delete(d.FinishSeq)
	if t.set < commandset.ScheduleRunsSince {
		next.Run = Run{}
		t.updateSilently(d, &next)
		return
	}
	if d.State.Terminal() {
		if kept := t.records.kept; kept.len() >= maxKept {
			if t.retentionGroup(t.driversToForget(kept, 1, d)[0]) == t.retentionGroup(d) {
				t.forgetDriver(d) // applyDeleteSchedule detaches it if it is kept as a failure
				return
			}
			t.forgetOldest(kept, 1, d) // another group has filled the history
		}
		next.FinishedClockMs = t.clockMs
	}
	next.Run.Detached = true
	next.Run.Uncertain = d.Run.Uncertain && !d.State.Active()
	next.TimeLimits = &TimeLimits{RunMs: d.TimeLimits.GetRunMs(), QueueMs: d.TimeLimits.GetQueueMs(), KeepMs: detachedKeepMs}
	t.updateSilently(d, &next)
	if next.Held() { // the run's turn would never come
		applyKillDriver(t, &fsmpb.KillDriver{DriverId: d.ID, Reason: "its schedule was deleted before it started"})
	}
}
