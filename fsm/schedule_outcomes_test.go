package fsm

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func withSupervisedSchedule(t *testing.T, overlap string) *node {
	n := subscribed(t)
	n.scheduled("s", overlap)
	s := newSchedule("s", overlap)
	s.Driver.Supervise, s.Keep = true, 10
	n.ok(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: s, Revision: n.schedule("s").Revision})
	return n
}

func (n *node) continueFromBackup() {
	v, err := PrepareRestoreAt(bytes.NewReader(snapshot(n.t, n.s)), Present{})
	if err != nil {
		n.t.Fatal(err)
	}
	n.s = restored(n.t, snapshotOf(v))
	n.resume()
}

func TestARetryingBackfillRunGivesWay(t *testing.T) {
	n := withSupervisedSchedule(t, schedule.OverlapForbid)
	bad := n.backfill("s", 1).DriverId
	task := n.launch(bad)
	n.advance("s") // during an attempt
	n.status(task, fsmpb.TaskFailed)
	wantCode(t, uint32(n.tryLaunch(bad)), CodeConflict)
	assert.Equal(t, "regular runs", len(n.runAll()), 1)
	n.advance("s") // between attempts
	assert.Equal(t, "regular runs", len(n.runAll()), 1)

	task = n.launch(bad)
	n.pause("s", true)
	n.status(task, fsmpb.TaskFailed)
	wantCode(t, uint32(n.tryLaunch(bad)), CodeConflict)
	n.pause("s", false)
	n.status(n.launch(bad), fsmpb.TaskFinished)
}

func TestLiveRunsOfABackupAreUncertainUnlessMesosHasThem(t *testing.T) {
	n := withSupervisedSchedule(t, schedule.OverlapAllow)
	running, gone, adopted, queued := n.launch(n.advance("s")), n.launch(n.advance("s")), n.advance("s"), n.advance("s")
	n.status(gone, fsmpb.TaskRunning)
	n.continueFromBackup()
	n.status(running, fsmpb.TaskRunning)
	n.status(adopted, fsmpb.TaskRunning)
	n.status(gone, fsmpb.TaskLost)
	wantCode(t, uint32(n.tryLaunch(gone)), CodeConflict)
	wantCode(t, uint32(n.tryLaunch(queued)), CodeConflict)
	n.ok(fsmpb.NumberAdvanceSchedule, &fsmpb.AdvanceSchedule{Name: "s", ReconciledMs: n.now})
	n.status(running, fsmpb.TaskFinished)
	n.status(adopted, fsmpb.TaskFinished)
	s := n.schedule("s")
	if want := []int64{n.driver(gone).Run.TimeMs, n.driver(queued).Run.TimeMs}; !reflect.DeepEqual(s.UncertainMs, want) || s.Failures != 0 {
		t.Errorf("got the uncertain times %v and %d failures, want %v and none", s.UncertainMs, s.Failures, want)
	}
}

func TestWhatCommandSet7StoredConvertsWithoutLoss(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.ScheduleRunsSince
	n.scheduled("s", schedule.OverlapForbid)
	n.status(n.launch(n.advance("s")), fsmpb.TaskFailed)
	n.backfill("s", 1, 2, 3, 4, 5, 6)
	n.runAll(1, 2, 3, 4, 5)
	n.pause("s", true)
	n.backfill("s", 7, 8)
	n.continueFromBackup()
	before := n.schedule("s")
	assert.Equal(t, "bytes of the record in set 7", len(before.Outcomes), 0)
	n.set = commandset.OutcomesSince
	n.pause("s", false)
	after := n.schedule("s")
	summary := func(s *Schedule) []any { return []any{s.FailedRun, s.FailedForMs, s.UncertainMs, *s.Backfill} }
	if !reflect.DeepEqual(summary(after), summary(before)) {
		t.Errorf("got %v, want %v", summary(after), summary(before))
	}
	for ms, want := range map[int64]schedule.Outcome{
		1: schedule.Failed, 6: schedule.Succeeded, 7: schedule.Uncertain, 9: schedule.Unknown,
	} {
		if got, _ := schedule.DecodeRecord(after.Outcomes).Lookup(ms); got != want {
			t.Errorf("%d is %s, want %s", ms, got, want)
		}
	}
}

func (n *node) outcomeAt(name string, ms int64) schedule.Outcome {
	o, _ := schedule.DecodeRecord(n.s.View().Outcomes(n.schedule(name), n.now)).Lookup(ms)
	return o
}

func TestAFailureThatWasMadeUpInCommandSet7IsNotMissing(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.ScheduleRunsSince
	n.scheduled("s", schedule.OverlapForbid)
	ms := n.schedule("s").NextMs
	n.status(n.launch(n.advance("s")), fsmpb.TaskFailed)
	n.backfill("s", ms, 1, 2, 3) // the failed run is kept for longer than its repeat
	n.runAll()
	n.set = commandset.OutcomesSince
	n.advance("s")
	assert.Equal(t, "outcome", n.outcomeAt("s", ms), schedule.Unknown)
}

func TestAPauseFromCommandSet7IsRecorded(t *testing.T) {
	n := subscribed(t)
	n.set = commandset.ScheduleRunsSince
	n.scheduled("s", schedule.OverlapForbid)
	ms := n.schedule("s").NextMs
	n.ok(fsmpb.NumberPauseSchedule, &fsmpb.PauseSchedule{Name: "s", Paused: true, AtMs: n.now})
	n.set, n.now = commandset.OutcomesSince, ms+minuteMs
	assert.Equal(t, "outcome during the pause", n.outcomeAt("s", ms), schedule.Paused)
	n.pause("s", false)
	assert.Equal(t, "outcome after the pause", n.outcomeAt("s", ms), schedule.Paused)
}

func TestCancelledBackfillsLeaveRoomForOutcomes(t *testing.T) {
	n := withSupervisedSchedule(t, schedule.OverlapForbid)
	ms := n.schedule("s").NextMs
	n.status(n.launch(n.advance("s")), fsmpb.TaskFinished)
	for round := range int64(5) {
		var times []int64
		for i := range int64(schedule.MaxRuns) {
			times = append(times, ms+(1+round*schedule.MaxRuns+i)*minuteMs)
		}
		n.backfill("s", times...)
		n.ok(fsmpb.NumberCancelBackfill, &fsmpb.CancelBackfill{Name: "s"})
	}
	assert.Equal(t, "outcome", n.outcomeAt("s", ms), schedule.Succeeded)
}

func TestASuccessEndsTheAlertOfATimeThatHasNotCome(t *testing.T) {
	n := subscribed(t)
	n.scheduled("s", schedule.OverlapForbid)
	ahead := n.ok(fsmpb.NumberRunSchedule, &fsmpb.RunSchedule{Name: "s", TimesMs: []int64{n.now + 365*dayMs}}) // by wrong clocks
	n.status(n.launch(ahead.DriverId), fsmpb.TaskFailed)
	n.status(n.launch(n.advance("s")), fsmpb.TaskFinished)
	assert.Equal(t, "failed run", n.schedule("s").FailedRun, "")
}

func TestUncertainTimesBeyondTheListedOnesAreUncertainToo(t *testing.T) {
	s, step := &Schedule{Cron: "* * * * *", NextMs: minuteMs}, new(fsmpb.AdvanceSchedule)
	for i := range int64(schedule.MaxRuns) {
		step.UncertainMs = append(step.UncertainMs, (3+i)*minuteMs)
	}
	r := new(schedule.Record)
	recordAdvance(r, s, step, CommandVersion)
	for _, ms := range []int64{minuteMs, 2 * minuteMs, 3 * minuteMs} {
		got, _ := r.Lookup(ms)
		assert.Equal(t, fmt.Sprint("the outcome of ", ms), got, schedule.Uncertain)
	}
}

func TestACancelledBackfillReplacesTheRuleOfATimeOnlyOnceLaunched(t *testing.T) {
	d := &Driver{Reason: cancelledReason, Run: Run{Kind: fsmpb.RunBackfill, Cron: "@daily"}}
	assert.Equal(t, "before its launch", replacesRule(d), false)
	d.Attempts = []*Attempt{{}}
	assert.Equal(t, "after its launch", replacesRule(d), true)
	d.Run.Cron = ""
	assert.Equal(t, "a run of an earlier release", replacesRule(d), false)
}
