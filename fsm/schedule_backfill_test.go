package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (n *node) backfill(name string, times ...int64) *fsmpb.Result {
	return n.do(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: name, TimesMs: times, Kind: string(fsmpb.RunBackfill), User: "bob"})
}

func (n *node) pause(name string, paused bool) {
	n.ok(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: name, Paused: paused})
}

func (n *node) resubmit(id string) string {
	return n.submit(func(c *fsmpb.SubmitDriver) { c.Repeats = id })
}

// launchable returns the queued runs that are not held.
func (n *node) launchable() (runs []*Driver) {
	checkInvariants(n.t, n.s)
	n.s.View().Waiting(func(d *Driver) bool {
		if !d.Run.Held {
			runs = append(runs, d)
		}
		return true
	})
	return runs
}

// runAll runs what is queued, one after the other, and returns the times. Those in failing fail.
func (n *node) runAll(failing ...int64) (times []int64) {
	for runs := n.launchable(); len(runs) > 0; runs = n.launchable() {
		if len(runs) > 1 {
			n.t.Fatalf("%s and %s are both queued, want one run at a time", runs[0].ID, runs[1].ID)
		}
		end := fsmpb.TaskFinished
		if times = append(times, runs[0].Run.TimeMs); slices.Contains(failing, runs[0].Run.TimeMs) {
			end = fsmpb.TaskFailed
		}
		n.status(n.launch(runs[0].ID), end)
		n.s = restored(n.t, snapshot(n.t, n.s))
	}
	return times
}

// smallBackfills adds a schedule with a backfill that has a failure, and a rerun.
func smallBackfills(n *node) {
	n.scheduled("history", schedule.OverlapForbid)
	first := n.backfill("history", 1, 2, 3).DriverId
	n.status(n.launch(first), fsmpb.TaskFailed)
	n.resubmit(first)
	n.ok(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: "history", Owner: "eve"})
	n.scheduled("cancelled", schedule.OverlapForbid)
	n.backfill("cancelled", 1, 2)
	n.ok(fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: "cancelled"})
}

func TestRegularRunsGoFirstAndNoneIsSkippedOrKilled(t *testing.T) {
	for _, overlap := range []string{schedule.OverlapForbid, schedule.OverlapQueue, schedule.OverlapReplace} {
		n := subscribed(t)
		n.scheduled("s", overlap)
		task := n.launch(n.backfill("s", 1, 2, 3).DriverId)
		var want []int64
		for range 3 {
			want = append(want, n.schedule("s").NextMs)
			n.advance("s")
		}
		wantState(t, n.driver(task), DriverLaunching)
		n.status(task, fsmpb.TaskFinished)
		if got := n.runAll(); !slices.Equal(got, append(want, 2, 3)) || n.schedule("s").Skipped != 0 {
			t.Errorf("%s: ran %v, want %v first; %+v", overlap, got, want, n.schedule("s"))
		}
	}
}

func TestABackfillQueuesOneRunAtATime(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapAllow)
	n.backfill("s", 1, 2, 3)
	for range 3 {
		runs := n.launchable()
		if len(runs) != 1 {
			t.Fatalf("%d runs are queued, want 1", len(runs))
		}
		n.launch(runs[0].ID)
	}
	c := n.s.Counts()
	assert.Equal(t, "Active", c.Active, 3)
	assert.Equal(t, "Waiting", c.Waiting, 0)
}

func TestAPauseHoldsABackfillButNotAManualRun(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	first := n.backfill("s", 1, 2).DriverId
	n.pause("s", true)
	wantCode(t, uint32(n.tryLaunch(first)), CodeConflict)
	n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", TimesMs: []int64{9}})
	if got := n.runAll(); !slices.Equal(got, []int64{9}) {
		t.Errorf("while it is paused: %v, want [9]", got)
	}
	n.pause("s", false)
	if got := n.runAll(); !slices.Equal(got, []int64{1, 2}) {
		t.Errorf("afterwards: %v, want [1 2]", got)
	}
}

func TestABackfillKeepsItsProgressAndItsFailedTimes(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	n.backfill("s", 1, 2, 3)
	n.backfill("s", 1, 3, 4) // two of them are requested already
	n.runAll(2, 4)
	s := n.schedule("s")
	assert.Equal(t, "Backfill.Total", s.Backfill.Total, 4)
	assert.Equal(t, "Backfill.Succeeded", s.Backfill.Succeeded, 2)
	assert.Elements(t, "Backfill.FailedMs", s.Backfill.FailedMs, []int64{2, 4})
	assert.Equal(t, "Backfill.InProgress()", s.Backfill.InProgress(), false)
	assert.Equal(t, "Failures", s.Failures, 2)
	n.backfill("s", 2)
	n.runAll()
	b := n.schedule("s").Backfill
	assert.Equal(t, "Total", b.Total, 1)
	assert.Elements(t, "FailedMs", b.FailedMs, []int64{4})
	n.ok(fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: "s"})
	if len(n.schedule("s").Backfill.FailedMs) > 0 {
		t.Errorf("failed times after the cancellation: %v, want none", n.schedule("s").Backfill.FailedMs)
	}
	wantCode(t, n.backfill("s", make([]int64, 1)...).Code, CodeMalformed)
	wantCode(t, n.backfill("s", slices.Repeat([]int64{1}, schedule.MaxRuns+1)...).Code, CodeConflict)
}

func TestCancellingABackfillSparesWhatIsLaunched(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapAllow)
	task := n.launch(n.backfill("s", 1, 2, 3, 4).DriverId)
	n.ok(fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: "s"})
	n.status(task, fsmpb.TaskFinished)
	b := n.schedule("s").Backfill
	assert.Equal(t, "launchable runs", len(n.launchable()), 0)
	assert.Equal(t, "Succeeded", b.Succeeded, 1)
	assert.Equal(t, "Cancelled", b.Cancelled, 3)
	assert.Equal(t, "len(FailedMs)", len(b.FailedMs), 0)
	wantCode(t, n.do(fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: "s"}).Code, CodeUnchanged)
	wantCode(t, n.do(fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: "other"}).Code, CodeNotFound)
}

func TestAResubmittedRunWaitsItsTurnAndMakesUpForTheFailure(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	failed := n.driver(n.advance("s"))
	n.runAll(failed.Run.TimeMs)
	task := n.launch(n.backfill("s", 1).DriverId)
	again := n.driver(n.resubmit(failed.ID))
	s := n.schedule("s")
	assert.Equal(t, "again.Run.TimeMs", again.Run.TimeMs, failed.Run.TimeMs)
	assert.Equal(t, "launchable runs", len(n.launchable()), 0)
	assert.Equal(t, "FailedRun", s.FailedRun, failed.ID)
	n.status(task, fsmpb.TaskFinished)
	got := n.runAll()
	assert.Elements(t, "times that ran", got, []int64{failed.Run.TimeMs})
	assert.Equal(t, "FailedRun", n.schedule("s").FailedRun, "")
}

func TestSuccessesDoNotPushOutFailures(t *testing.T) {
	n := subscribed(t)
	s := newSchedule("s", schedule.OverlapForbid)
	s.Driver.TimeLimits = &TimeLimits{QueueMs: 1}
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	run := func() string {
		return n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", TimesMs: []int64{n.now}}).DriverId
	}
	n.kill(run())
	late := run()
	n.now++
	n.expire(late)
	got := n.schedule("s")
	assert.Equal(t, "FailedRun", got.FailedRun, late)
	assert.Equal(t, "Failures", got.Failures, 1)
	for range 10 {
		n.status(n.launch(run()), fsmpb.TaskFinished)
	}
	got = n.schedule("s")
	assert.Equal(t, "len(Runs)", len(got.Runs), 1+3)
	assert.Equal(t, "Runs[0]", got.Runs[0], late)
	assert.Equal(t, "FailedRun", got.FailedRun, "")
}

func TestDeletingAScheduleEvictsNoOtherDriver(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.RetainedDrivers = 2 })
	other := n.in(DriverFinished, false)
	n.scheduled("s", schedule.OverlapForbid)
	n.backfill("s", 1, 2, 3)
	n.runAll()
	live := n.advance("s")
	held := n.resubmit(n.schedule("s").Runs[0])
	n.ok(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "s"})
	if d := n.driver(live); d.Run.TimeMs == 0 || d.Run.Cron == "" {
		t.Errorf("run %+v, want it to keep TimeMs and Cron", d.Run)
	}
	wantState(t, n.driver(held), DriverKilled)
	n.scheduled("s", schedule.OverlapForbid)
	n.runAll()
	n.driver(other)
	assert.Equal(t, "drivers", n.s.View().Len(), 6)
	assert.Equal(t, "SuccessMs", n.schedule("s").SuccessMs, 0)
}

func TestRunsFollowThePriorityOfTheirQueue(t *testing.T) {
	for set, want := range map[uint32]float64{commandset.ScheduleRunsSince - 1: 1, commandset.ScheduleRunsSince: 5} {
		n := subscribed(t)
		n.set = set
		s := newSchedule("s", schedule.OverlapForbid)
		s.Driver.Queue, s.Driver.Priority = "etl", 1
		n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
		n.do(fsmpb.NumberSetPolicy, &Policy{MaxDrivers: 9, DedupWindow: 9, QueuePriorities: []*fsmpb.QueuePriority{{Queue: "etl", Priority: 5}}})
		if d := n.driver(n.backfill("s", 1).DriverId); d.Priority != want {
			t.Errorf("command set %d: priority %g, want %v", set, d.Priority, want)
		}
	}
}

func TestANameMayEndWithRetry(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.ScheduleRunsSince - 1
	wantCode(t, n.do(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: newSchedule("payments-retry", schedule.OverlapAllow)}).Code,
		CodeMalformed)
	n.set = commandset.ScheduleRunsSince
	for _, name := range []string{"payments-retry", "a-retry-retry-1"} {
		n.scheduled(name, schedule.OverlapAllow)
		id := n.advance(name)
		n.status(n.launch(id), fsmpb.TaskFinished)
		if wantState(t, n.driver(id), DriverFinished); strings.Contains(id, retrySuffix) {
			t.Errorf("run id %q, want one without %q", id, retrySuffix)
		}
	}
}

func TestASnapshotHasOneCopyOfTheSubmissionOfRuns(t *testing.T) {
	spec := bytes.Repeat([]byte("spec"), 100)
	for set, want := range map[uint32]int{commandset.ScheduleRunsSince - 1: 1 + 3, commandset.ScheduleRunsSince: 1 + 1} {
		n := &node{t: t, s: New(), now: startMs, set: set}
		n.ok(fsmpb.NumberFrameworkEvent, &fsmpb.FrameworkEvent{Event: FrameworkSubscribe, FrameworkId: "fw"})
		s := newSchedule("s", schedule.OverlapForbid)
		s.Driver.Spec = spec
		n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
		n.backfill("s", 1, 2, 3)
		n.runAll()
		if got := bytes.Count(snapshot(t, n.s), spec); got != want {
			t.Errorf("command set %d: %d copies, want %d", set, got, want)
		}
		d := n.driver(n.schedule("s").Runs[2])
		if !bytes.Equal(d.Spec, spec) {
			t.Errorf("command set %d: a restored run's submission: got %q, want %q", set, d.Spec, spec)
		}
		if &d.Spec[0] != &n.schedule("s").Driver.Spec[0] {
			t.Errorf("command set %d: a restored run's submission: got a copy, want it shared with the schedule", set)
		}
	}
}

func TestRevokingTheLastTokenFlagsSchedules(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	n.ok(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: "s", Owner: "ann"})
	wantCode(t, n.do(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: "s"}).Code, CodeMalformed)
	for i, name := range []string{"ann", "laptop"} {
		n.ok(fsmpb.NumberCreateToken,
			&fsmpb.CreateToken{Token: &Token{Name: name, User: "ann", Role: "submit", Hash: bytes.Repeat([]byte{byte(i)}, hashSize)}})
	}
	for i, name := range []string{"ann", "laptop"} {
		n.ok(fsmpb.NumberRevokeToken, &fsmpb.RevokeToken{Name: name})
		if n.schedule("s").OwnerRevoked != (i == 1) {
			t.Errorf("after revoking the token %s: OwnerRevoked = %t, want %t", name, n.schedule("s").OwnerRevoked, i == 1)
		}
	}
	n.ok(fsmpb.NumberGiveSchedule, &fsmpb.GiveSchedule{Name: "s", Owner: "bob"})
	d := n.driver(n.advance("s"))
	assert.Equal(t, "User", d.User, "bob")
	assert.Equal(t, "OwnerRevoked", n.schedule("s").OwnerRevoked, false)
}

func TestAPauseKeepsTheRegularRunsThatABackfillHasDelayed(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	task, first := n.launch(n.backfill("s", 1, 2).DriverId), n.schedule("s").NextMs
	n.advance("s")
	n.advance("s")
	n.pause("s", true)
	n.status(task, fsmpb.TaskFinished)
	if got := n.runAll(); len(got) > 0 {
		t.Errorf("ran %v during the pause, want no runs", got)
	}
	n.pause("s", false)
	if got := n.runAll(); !slices.Equal(got, []int64{first, first + minuteMs, 2}) {
		t.Errorf("afterwards: %v, want %v", got, []int64{first, first + minuteMs, 2})
	}
}

func TestABackfillLeavesOutATimeThatIsBeingRepeated(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	failed := n.backfill("s", 1, 2).DriverId
	n.runAll(1, 2)
	n.resubmit(failed)
	n.backfill("s", 1, 2)
	got := n.runAll()
	assert.Elements(t, "times that ran", got, []int64{1, 2})
	assert.Equal(t, "len(Backfill.FailedMs)", len(n.schedule("s").Backfill.FailedMs), 0)
}

func TestEndingAPauseKeepsUncertainTimes(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	n.pause("s", true)
	n.backfill("s", 1, 2)
	v, err := PrepareRestoreAt(bytes.NewReader(snapshot(t, n.s)), Present{})
	var prepared bytes.Buffer
	if err == nil {
		_, err = v.WriteTo(&prepared)
	}
	if err != nil {
		t.Fatal(err)
	}
	n.s = restored(t, prepared.Bytes())
	for _, want := range [][]int64{{1, 2}, nil} {
		if n.pause("s", false); !slices.Equal(n.schedule("s").UncertainMs, want) {
			t.Errorf("uncertain: %v, want %v", n.schedule("s").UncertainMs, want)
		}
	}
}

func TestABackfillRunThatIsNotLaunchedGivesWay(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapReplace)
	n.backfill("s", 1, 2)
	regular := n.schedule("s").NextMs
	n.advance("s")
	if got := n.runAll(); !slices.Equal(got, []int64{regular, 1, 2}) {
		t.Errorf("got %v, want %v", got, []int64{regular, 1, 2})
	}
}

func TestCancellingABackfillDropsNoRegularTime(t *testing.T) {
	n := subscribed(t)
	n.policy(func(p *Policy) { p.MaxDrivers = 1 })
	n.scheduled("s", schedule.OverlapAllow)
	for range 3 {
		n.advance("s")
	}
	wantCode(t, n.do(fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: "s"}).Code, CodeUnchanged)
	if got := n.runAll(); len(got) != 3 {
		t.Errorf("ran %v, want 3 runs", got)
	}
}

func TestAScheduleWithTheLongestNoteIsRestored(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapAllow)
	n.ok(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "s", Paused: true, Note: strings.Repeat("x", maxText)})
	if n.s = restored(t, snapshot(t, n.s)); len(n.schedule("s").Note) != maxText {
		t.Errorf("the restored note has %d bytes, want %d", len(n.schedule("s").Note), maxText)
	}
}

func TestABackfillCanIgnoreAPauseUntilItEnds(t *testing.T) {
	for set, want := range map[uint32][]int64{commandset.IgnorePauseSince - 1: nil, commandset.IgnorePauseSince: {1, 2, 3}} {
		n := newNode(t)
		n.set = set
		n.framework(FrameworkSubscribe, "fw")
		n.scheduled("s", schedule.OverlapForbid)
		n.backfill("s", 1, 2)
		n.pause("s", true)
		n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", TimesMs: []int64{2, 3}, Kind: string(fsmpb.RunBackfill), IgnorePause: true})
		if got := n.runAll(); !slices.Equal(got, want) {
			t.Errorf("command set %d: ran %v, want %v", set, got, want)
		}
		n.backfill("s", 4)
		if got := n.runAll(); len(got) > 0 {
			t.Errorf("command set %d: the next backfill ran %v during the pause, want no runs", set, got)
		}
	}
}

var (
	nightly = schedule.Rule{Cron: "0 2 * * *", Timezone: "UTC"}
	weekly  = schedule.Rule{Cron: "0 3 * * MON", Timezone: "Europe/Berlin"}
	monthly = schedule.Rule{Cron: "0 2 1 * *", Timezone: "UTC"}
)

func (n *node) setRule(rule schedule.Rule) {
	s := newSchedule("s", schedule.OverlapForbid)
	s.Cron, s.Timezone = rule.Cron, rule.Timezone
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s, Revision: n.schedule("s").Revision})
}

// becameWeekly returns a node whose schedule "s" has failed for the times 1, 2 and 3 while it was nightly.
func becameWeekly(t *testing.T) *node {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	n.setRule(nightly)
	n.backfill("s", 1, 2, 3)
	n.runAll(1, 2, 3)
	n.setRule(weekly)
	return n
}

func (n *node) backfillPeriod(times ...int64) {
	n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", Kind: string(fsmpb.RunBackfill), TimesMs: times, Period: true})
}

// wantRules lets the queued runs fail, one after the other, with a restart from a snapshot before each.
func (n *node) wantRules(want ...schedule.Rule) {
	n.t.Helper()
	var got []schedule.Rule
	for runs := n.launchable(); len(runs) > 0; runs = n.launchable() {
		n.s = restored(n.t, snapshot(n.t, n.s))
		got = append(got, runs[0].Run.rule())
		n.status(n.launch(runs[0].ID), fsmpb.TaskFailed)
	}
	if !slices.Equal(got, want) {
		n.t.Errorf("the runs had %v, want %v", got, want)
	}
}

func TestABackfillOfAPeriodUsesTheCurrentRule(t *testing.T) {
	n := becameWeekly(t)
	n.backfillPeriod(1, 2, 4)
	n.backfill("s", 3)
	n.setRule(monthly) // too late for this backfill
	n.wantRules(weekly, weekly, weekly, nightly)
	assert.Equal(t, "rules that are left", len(n.schedule("s").Backfill.Rules), 0)

	n.backfill("s", 1, 2, 3)
	n.wantRules(weekly, weekly, nightly)
	n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", Kind: string(fsmpb.RunBackfill), TimesMs: []int64{2, 3}, Missing: true})
	n.wantRules(weekly, nightly)
}

func TestABackfillOfAPeriodKeepsTheRulesInCommandSet8(t *testing.T) {
	n := becameWeekly(t)
	n.set = commandset.OutcomesSince
	n.backfillPeriod(1, 2, 4)
	n.wantRules(nightly, nightly, weekly)
}

func TestCancellingABackfillOfAPeriodKeepsTheRules(t *testing.T) {
	n := becameWeekly(t)
	n.backfillPeriod(1, 2, 3)
	n.status(n.launch(n.launchable()[0].ID), fsmpb.TaskFailed)
	n.ok(fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: "s"}) // 2 is queued, and 3 is waiting
	n.backfill("s", 1, 2, 3)
	n.wantRules(weekly, nightly, nightly)
}

func TestUncertainTimesOfAPeriodAreRepeatedWithItsRule(t *testing.T) {
	n := becameWeekly(t)
	n.backfillPeriod(1, 2)
	n.continueFromBackup()
	n.ok(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: "s", ReconciledMs: n.now})
	n.backfill("s", 1, 2, 3)
	n.wantRules(weekly, weekly, nightly)
}

func TestResubmittingARunOfAnEarlierRuleHidesNoFailure(t *testing.T) {
	n := becameWeekly(t)
	nightlyRun := n.schedule("s").Runs[0]
	n.backfillPeriod(1, 4)
	n.runAll(1)
	n.resubmit(nightlyRun)
	n.runAll()
	assert.Equal(t, "outcome", n.outcomeAt("s", 1), schedule.Failed)
	assert.Equal(t, "still to repeat", slices.Contains(n.schedule("s").Backfill.FailedMs, 1), true)
}

func TestABackfillDelaysOnlyALimitedNumberOfRegularRuns(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapQueue)
	n.launch(n.backfill("s", 1).DriverId)
	n.advance("s")
	n.schedule("s").addWaiting(fsmpb.WaitDelayed, slices.Repeat([]int64{2}, schedule.MaxRuns-1)...)
	n.advance("s")
	assert.Equal(t, "skipped up to the limit", n.schedule("s").Skipped, 0)
	queued, skipped := n.schedule("s").queuedMs(), n.schedule("s").NextMs
	n.advance("s")
	s := n.schedule("s")
	assert.Equal(t, "delayed", s.CountWaiting(fsmpb.WaitDelayed), schedule.MaxRuns)
	assert.Equal(t, "skipped beyond the limit", s.Skipped, 1)
	assert.Equal(t, "the skipped time", s.MissedMs, skipped)
	assert.Equal(t, "the queued time", s.queuedMs(), queued)
}

func TestAPauseHoldsTheRetryOfABackfillRun(t *testing.T) {
	for set, want := range map[uint32]bool{commandset.OutcomesSince - 1: false, commandset.OutcomesSince: true} {
		n := newNode(t)
		n.set = set
		n.framework(FrameworkSubscribe, "fw")
		s := newSchedule("s", schedule.OverlapForbid)
		s.Driver.Supervise = true
		n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
		id := n.backfill("s", 1).DriverId
		n.status(n.launch(id), fsmpb.TaskFailed)
		wantState(t, n.driver(id), DriverRetrying)
		n.pause("s", true)
		assert.Equal(t, fmt.Sprint("held in command set ", set), n.driver(id).Run.Held, want)
		n.pause("s", false)
		assert.Equal(t, "held after the pause", n.driver(id).Run.Held, false)
	}
}

func TestCancellingABackfillKillsARunThatAwaitsARetry(t *testing.T) {
	n := subscribed(t)
	s := newSchedule("s", schedule.OverlapForbid)
	s.Driver.Supervise = true
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	id := n.backfill("s", 1).DriverId
	n.status(n.launch(id), fsmpb.TaskFailed)
	n.ok(fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: "s"})
	wantState(t, n.driver(id), DriverKilled)
	assert.Equal(t, "cancelled", n.schedule("s").Backfill.Cancelled, 1)
}

func TestOnlyUnfinishedRunsCountAgainstTheLimitOfABackfill(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	n.schedule("s").Backfill = &Backfill{Total: schedule.MaxRuns + 5, Succeeded: 1, Failed: 2, Cancelled: 4}
	wantCode(t, n.backfill("s", 1, 2, 3).Code, CodeConflict)
	wantCode(t, n.backfill("s", 1, 2).Code, CodeOK)
	assert.Equal(t, "who asked last", n.schedule("s").Backfill.User, "bob")
}

func TestABackfillKeepsTheLatestFailedTimesOnce(t *testing.T) {
	var times []int64
	for ms := range int64(schedule.MaxRuns) {
		times = append(times, 10+ms)
	}
	assert.Elements(t, "after a repeated failure", latestTimes(times, 11), times)
	assert.Elements(t, "after an earlier one", latestTimes(times, 1), times)
	assert.Elements(t, "after a later one", latestTimes(times, 10+schedule.MaxRuns), append(times[1:], 10+schedule.MaxRuns))
}

func TestAFurtherRequestDoesNotMakeABackfillObeyThePause(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	n.pause("s", true)
	n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", TimesMs: []int64{1, 2}, Kind: string(fsmpb.RunBackfill), IgnorePause: true})
	n.backfill("s", 3)
	assert.Elements(t, "times that ran", n.runAll(), []int64{1, 2, 3})
}

func TestTheRunOfADeletedScheduleKeepsItsTimeLimits(t *testing.T) {
	n := subscribed(t)
	s := newSchedule("s", schedule.OverlapForbid)
	s.Driver.TimeLimits = &TimeLimits{RunMs: 5000, QueueMs: 7000}
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	id := n.backfill("s", 1).DriverId
	n.ok(fsmpb.NumberDeleteSchedule, &fsmpb.DeleteSchedule{Name: "s"})
	limits := n.driver(id).TimeLimits
	assert.Elements(t, "run, queue and retention", []int64{limits.RunMs, limits.QueueMs, limits.KeepMs}, []int64{5000, 7000, 7 * dayMs})
}

func TestTheTimeThatARunIsHeldDoesNotCountAgainstItsQueueLimit(t *testing.T) {
	n := subscribed(t)
	s := newSchedule("s", schedule.OverlapForbid)
	s.Driver.TimeLimits = &TimeLimits{QueueMs: 7000}
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	id := n.backfill("s", 1).DriverId
	n.pause("s", true)
	n.now += minuteMs
	n.pause("s", false)
	assert.Equal(t, "the deadline", n.driver(id).Deadline(), n.logMs()+7000)
}

func TestOnlyTheLatestTenFailuresOutlastSuccesses(t *testing.T) {
	n := subscribed(t)
	s := newSchedule("s", schedule.OverlapForbid)
	s.Keep = 12
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s})
	var runs []string
	for i := range int64(24) {
		id, end := n.backfill("s", i+1).DriverId, fsmpb.TaskFinished
		if i < 12 {
			end = fsmpb.TaskFailed
		}
		n.status(n.launch(id), end)
		runs = append(runs, id)
	}
	assert.Elements(t, "runs", n.schedule("s").Runs, runs[2:])
}
