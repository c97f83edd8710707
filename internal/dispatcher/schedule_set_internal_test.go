package dispatcher

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
)

func TestAChangeThatLeavesADayWithoutARunIsFound(t *testing.T) {
	noon := time.Date(2026, 11, 4, 12, 0, 0, 0, time.UTC) // a Wednesday
	for _, c := range []struct{ from, to, zone, want string }{
		{"0 18 * * *", "0 6 * * *", "UTC", "2026-11-04"},
		{"0 18 * * 3", "0 6 * * 3", "UTC", "2026-11-04"},
		{"0 18 * * *", "0 18 * * *", "Asia/Tokyo", "2026-11-04"},
		{"0 6 * * 4", "0 6 * * 1", "UTC", "2026-11-02"},
		{"0 6 30 * *", "0 6 2 * *", "UTC", "2026-11-02"},
		{"0 6 * * 2", "0 6 * * 1", "UTC", ""},
		{"0 18 * * *", "0 18 * * *", "UTC", ""},
		{"0 18 * * *", "0 13 * * *", "UTC", ""},
		{"0 6 * * *", "0 5 * * *", "UTC", ""},
		{"0 6,18 * * *", "0 7 * * *", "UTC", ""},
		{"0 18 * * *", "0 6,20 * * *", "UTC", ""},
		{"0 18 * * *", "0 6 * * 1", "UTC", ""},
	} {
		old := &fsm.Schedule{Cron: c.from, Timezone: "UTC"}
		before, err := timesOf(old)
		if err != nil {
			t.Fatal(err)
		}
		old.HandledMs, old.NextMs = before.Before(noon).UnixMilli(), before.After(noon).UnixMilli()
		next, err := schedule.Parse(c.to, c.zone)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := daysWithoutRun(old, next, noon); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
		backfilled := new(schedule.Record)
		backfilled.Put(noon.Add(-time.Hour).UnixMilli(), schedule.Rule{}).Outcome = schedule.Succeeded
		old.Outcomes = backfilled.TrimAndEncode(nil)
		if got, _ := daysWithoutRun(old, next, noon); got != "" {
			t.Errorf("%+v: got %q, although it was backfilled", c, got)
		}
	}
}

func TestAChangeOfTheZoneCanPassOverTwoDays(t *testing.T) {
	now := time.Date(2026, 11, 5, 4, 0, 0, 0, time.UTC)
	old := &fsm.Schedule{Cron: "0 23 * * *", Timezone: "America/Los_Angeles", NextMs: now.Add(3 * time.Hour).UnixMilli()}
	next, err := schedule.Parse("0 2 * * *", "UTC")
	if err != nil {
		t.Fatal(err)
	}
	first, last := daysWithoutRun(old, next, now)
	assert.Equal(t, "the first day without a run", first, "2026-11-04")
	assert.Equal(t, "the last day without a run", last, "2026-11-05")
}

func TestADayWhoseRunIsDueCountsAsHavingARun(t *testing.T) {
	old := &fsm.Schedule{Cron: "0 12,18 * * *", Timezone: "UTC", NextMs: msAt("12h")}
	next, err := schedule.Parse("0 6 * * *", "UTC")
	assert.NoError(t, err)
	first, _ := daysWithoutRun(old, next, time.UnixMilli(msAt("12h1s")))
	assert.Equal(t, "the day without a run", first, "")
}

func TestTheLeaderListsALimitedNumberOfTimes(t *testing.T) {
	n := fake.NewState()
	n.Apply(fsmpb.NumberSetSchedule, &fsmpb.SetSchedule{Schedule: &fsmpb.Schedule{
		Name: "job", Cron: "* * * * *", Timezone: "UTC", Overlap: schedule.OverlapForbid, Keep: 1, Driver: &fsmpb.SubmitDriver{},
	}})
	l := &Leader{svc: &Service{state: n.State}}
	for limit, want := range map[int]int{3: 3, 2 * schedule.MaxRuns: schedule.MaxRuns + 1} {
		times, err := l.scheduleTimes(&timesRequest{Schedule: "job", After: time.UnixMilli(msAt("0h")), Limit: limit})
		assert.NoError(t, err)
		assert.Equal(t, "times", len(times), want)
	}
	_, err := l.scheduleTimes(&timesRequest{Schedule: "unknown"})
	assert.ErrorIs(t, "an unknown schedule", err, ErrNotFound)
}
