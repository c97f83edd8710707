package query

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestFailedTimesIncludeRegularRuns(t *testing.T) {
	run := func(ms int64, kind fsm.RunKind, state fsm.DriverState) *fsm.Driver {
		return &fsm.Driver{ID: string(state), State: state, Run: fsm.Run{TimeMs: ms, Kind: kind}}
	}
	failed, next := run(1, fsmpb.RunRegular, fsm.DriverFailed), run(2, fsmpb.RunRegular, fsm.DriverFinished)
	for name, c := range map[string]struct {
		schedule fsm.Schedule
		later    *fsm.Driver
		want     []int64
	}{
		"the next time succeeded":  {fsm.Schedule{Keep: 9}, next, []int64{1}},
		"the next time was killed": {fsm.Schedule{Keep: 9}, run(2, fsmpb.RunRegular, fsm.DriverKilled), []int64{1}},
		"with a backfill's": {fsm.Schedule{Keep: 9, Backfill: &fsm.Backfill{FailedMs: []int64{1, 5}}},
			run(3, fsmpb.RunRegular, fsm.DriverFailed), []int64{1, 3, 5}},
		"made up for":              {fsm.Schedule{Keep: 9}, run(1, fsmpb.RunBackfill, fsm.DriverFinished), nil},
		"being repeated":           {fsm.Schedule{Keep: 9}, run(1, fsmpb.RunAgain, fsm.DriverRunning), nil},
		"already requested":        {fsm.Schedule{Keep: 9, Waiting: []fsm.WaitingTime{{Ms: 1, Reason: fsmpb.WaitBackfill}}}, next, nil},
		"repetition cancelled":     {fsm.Schedule{Keep: 9}, run(1, fsmpb.RunBackfill, fsm.DriverKilled), []int64{1}},
		"repetition dismissed":     {fsm.Schedule{Keep: 9}, run(1, fsmpb.RunBackfill, fsm.DriverFailed), nil},
		"too old to tell":          {fsm.Schedule{Keep: 1}, next, nil},
		"old, but still a problem": {fsm.Schedule{Keep: 1, FailedRun: failed.ID}, run(0, fsmpb.RunBackfill, fsm.DriverFinished), []int64{1}},
	} {
		if got := recentFailures(&c.schedule, []*fsm.Driver{c.later, failed}); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestSupersededDaysAreSkippedWhole(t *testing.T) {
	parts := interval{10, 100}.without([]interval{{0, 5}, {8, 19}, {40, 49}, {50, 59}, {90, 120}, {130, 140}})
	parts = slices.DeleteFunc(parts, func(i interval) bool { return i.firstMs > i.lastMs })
	if want := []interval{{60, 89}, {20, 39}}; !slices.Equal(parts, want) {
		t.Errorf("got %v, want %v", parts, want)
	}
}

// withOutcomes returns a schedule whose record has these outcomes.
func withOutcomes(outcomes map[int64]schedule.Outcome) *fsm.Schedule {
	r := new(schedule.Record)
	for ms, o := range outcomes {
		r.Put(ms, schedule.Rule{}).Outcome = o
	}
	return &fsm.Schedule{Cron: "@daily", Timezone: "UTC", Keep: 10, Outcomes: r.TrimAndEncode(nil)}
}

func TestOnlyTheFailuresOfAPeriodAreBackfilledOrCounted(t *testing.T) {
	const failed = schedule.Failed
	s := withOutcomes(map[int64]schedule.Outcome{
		1000: failed, 2000: failed, 3000: schedule.Uncertain, 4000: schedule.Succeeded, 4001: failed, 5000: failed, 6000: failed,
	})
	selected, older := FailedBetween(fsm.New().View(), s, 2000, 5000)
	assert.Elements(t, "selected without a backfill", selected, nil)
	assert.Equal(t, "older without a backfill", older, 2)
	s.Backfill = &fsm.Backfill{FailedMs: []int64{1000, 2000, 3000, 4000, 5000, 6000}}
	selected, older = FailedBetween(fsm.New().View(), s, 2000, 5000)
	assert.Elements(t, "selected", selected, []int64{2000, 5000})
	assert.Equal(t, "older", older, 0)
}

func TestAPeriodIncludesItsEndsAndNothingBeyond(t *testing.T) {
	const failed = schedule.Failed
	s := withOutcomes(map[int64]schedule.Outcome{1000: failed, 2000: failed, 3000: schedule.Unknown, 4000: failed, 5000: failed})
	from, to := time.UnixMilli(2000).UTC(), time.UnixMilli(4000).UTC()
	assert.Equal(t, "repeatable times", fmt.Sprint(RepeatableTimes(s, from, to, time.UTC)), fmt.Sprint([]time.Time{from, to}))
	out, err := ScheduleOutcomes(fsm.New().View(), s, SchedulePeriod{From: from, To: to}, to)
	assert.NoError(t, err)
	var listed []int64
	for _, o := range out.Times {
		listed = append(listed, o.Time.UnixMilli())
	}
	assert.Elements(t, "listed times", listed, []int64{2000, 4000})
}

func TestASuccessfulRunStandsForItsTimeUnlessTheRecordHasAFailure(t *testing.T) {
	n := fake.NewState()
	addSchedule(n)
	id := run(n, 1000)
	n.Launch(id, fsmpb.TaskFinished)
	s, _ := n.State.View().Schedule("job")
	r := new(schedule.Record)
	got := singleTimes(n.State.View(), s, r)[1000]
	assert.Equal(t, "without a record", got.Outcome+" "+got.DriverID, "succeeded "+id)
	r.Put(1000, schedule.Rule{}).Outcome = schedule.Failed
	assert.Equal(t, "the driver of the failure", singleTimes(n.State.View(), s, r)[1000].DriverID, "")
}

func TestOnlyTheCurrentExpressionSupersedesADay(t *testing.T) {
	const dayMs = 86_400_000
	s, earlier := &fsm.Schedule{Cron: "@hourly", Timezone: "UTC"}, schedule.Rule{Cron: "@daily", Timezone: "UTC"}
	r := &schedule.Record{Forgotten: schedule.Span{Rule: earlier, ToMs: 9 * dayMs}}
	r.Put(dayMs, earlier).Outcome = schedule.Succeeded
	for _, ms := range []int64{2 * dayMs, 2*dayMs + 3_600_000, 4 * dayMs} {
		r.Put(ms, schedule.Rule{Cron: s.Cron, Timezone: s.Timezone}).Outcome = schedule.Succeeded
	}
	var days []int64
	for _, day := range supersededDays(s, r, time.UTC) {
		days = append(days, day.firstMs/dayMs)
	}
	assert.Elements(t, "days", days, []int64{2, 4})
}
