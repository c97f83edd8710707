package dispatcher

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestATimeFromAWrongClockDoesNotStallASchedule(t *testing.T) {
	now := time.Date(2026, 6, 1, 12, 30, 0, 0, time.UTC)
	nextYear := now.AddDate(1, 0, 0).UnixMilli()
	for name, s := range map[string]*fsm.Schedule{
		"changed": {SinceMs: nextYear},
		"handled": {SinceMs: now.UnixMilli(), HandledMs: nextYear},
	} {
		s.Cron, s.Timezone = "0 * * * *", "UTC"
		step, err := nextStep(fsm.New().View(), s, now)
		if next := time.UnixMilli(step.GetNextMs()); err != nil || next.Sub(now) != 30*time.Minute {
			t.Errorf("%s next year: the next run is at %v (%v), want 13:00 today", name, next, err)
		}
	}
}

// msAt returns a time on January 1, 2026, such as "12h30m", in Unix milliseconds.
func msAt(clock string) int64 {
	return time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC).Add(assert.Must(time.ParseDuration(clock))).UnixMilli()
}

// stepAt describes the next step of a schedule, which is hourly unless it says otherwise.
func stepAt(s fsm.Schedule, nowMs int64) string {
	s.Cron, s.Timezone = cmp.Or(s.Cron, "0 * * * *"), "UTC"
	step, err := nextStep(fsm.New().View(), &s, time.UnixMilli(nowMs))
	switch {
	case err != nil:
		return "error"
	case step == nil:
		return "nothing"
	}
	clock := func(ms int64) string { return time.UnixMilli(ms).UTC().Format("15:04") }
	var parts []string
	if step.Missed > 0 {
		parts = append(parts, fmt.Sprint("missed ", step.Missed, " until ", clock(step.MissedMs)))
	}
	for _, ms := range step.UncertainMs {
		parts = append(parts, "uncertain "+clock(ms))
	}
	for _, ms := range step.EarlierMs {
		parts = append(parts, "run "+clock(ms))
	}
	if step.RunMs != 0 {
		parts = append(parts, "run "+clock(step.RunMs))
	}
	return strings.Join(append(parts, "next "+clock(step.NextMs)), ", ")
}

func TestJitterDelaysARunWithoutMakingItLate(t *testing.T) {
	s := fsm.Schedule{Name: "nightly", NextMs: msAt("12h"), JitterMs: 50 * 60_000}
	jitter := jitterOf(&s)
	if jitter <= minCatchUp {
		t.Fatalf("the jitter is %v, want more than the catch-up", jitter)
	}
	for late, want := range map[time.Duration]string{
		-time.Millisecond:            "nothing",
		0:                            "run 12:00, next 13:00",
		minCatchUp:                   "run 12:00, next 13:00",
		minCatchUp + time.Second:     "missed 1 until 12:00, next 13:00",
		time.Hour - time.Millisecond: "missed 1 until 12:00, next 13:00",
	} {
		assert.Equal(t, fmt.Sprint(late, " after the jitter"), stepAt(s, s.NextMs+(jitter+late).Milliseconds()), want)
	}
}

func TestAStepAccountsForEveryDueTime(t *testing.T) {
	former := &fsm.FormerTimes{Cron: "0 * * * *", Timezone: "UTC", NextMs: msAt("12h")}
	changed := fsm.Schedule{Cron: "30 * * * *", SinceMs: msAt("12h20s"), Former: former}
	patient := fsm.Schedule{NextMs: msAt("12h"), CatchUpMs: 600_000}
	restored := fsm.Schedule{NextMs: msAt("12h"), Restored: true}
	for name, c := range map[string]struct {
		s         fsm.Schedule
		now, want string
	}{
		"within the catch-up":       {patient, "14h10m", "missed 2 until 13:00, run 14:00, next 15:00"},
		"beyond the catch-up":       {patient, "14h11m", "missed 3 until 14:00, next 15:00"},
		"restored":                  {restored, "13h", "uncertain 12:00, uncertain 13:00, next 14:00"},
		"restored before its time":  {restored, "11h", "next 12:00"},
		"restored without a time":   {fsm.Schedule{SinceMs: msAt("11h30m"), Restored: true}, "12h", "uncertain 12:00, next 13:00"},
		"changed while due":         {changed, "12h30s", "run 12:00, next 12:30"},
		"changed, and seen late":    {changed, "12h5m", "missed 1 until 12:00, next 12:30"},
		"created before an outage":  {fsm.Schedule{SinceMs: msAt("9h30m")}, "12h", "next 10:00"},
		"created by an old node":    {fsm.Schedule{ChangedMs: msAt("11h59m50s")}, "12h10s", "next 12:00"},
		"an old node's slow clock":  {fsm.Schedule{ChangedMs: msAt("9h30m")}, "12h10s", "next 13:00"},
		"handled by a faster clock": {fsm.Schedule{SinceMs: msAt("11h58m"), HandledMs: msAt("12h")}, "11h58m", "next 13:00"},
		"missed by a faster clock":  {fsm.Schedule{SinceMs: msAt("11h58m"), MissedMs: msAt("12h")}, "11h58m", "next 13:00"},
		"an interval with a phase":  {fsm.Schedule{Cron: "@every 1h", SinceMs: msAt("12h"), PhaseMs: msAt("9h20m")}, "12h", "next 12:20"},
		"an invalid expression":     {fsm.Schedule{Cron: "often"}, "12h", "error"},
	} {
		assert.Equal(t, name, stepAt(c.s, msAt(c.now)), c.want)
	}
}

func TestAStepListsOnlyTheLatestUncertainTimes(t *testing.T) {
	s := &fsm.Schedule{Cron: "* * * * *", Timezone: "UTC", NextMs: msAt("0h"), Restored: true}
	nowMs := s.NextMs + (schedule.MaxRuns+5)*60_000
	step, err := nextStep(fsm.New().View(), s, time.UnixMilli(nowMs))
	assert.NoError(t, err)
	assert.Equal(t, "times", len(step.UncertainMs), schedule.MaxRuns)
	assert.Equal(t, "the latest", slices.Max(step.UncertainMs), nowMs)
}

func TestQueueAllRunsEveryDueTime(t *testing.T) {
	s := fsm.Schedule{Overlap: schedule.OverlapQueueAll, NextMs: msAt("9h")}
	assert.Equal(t, "after an outage", stepAt(s, msAt("11h30m")), "run 09:00, run 10:00, run 11:00, next 12:00")
	s.Waiting = make([]fsm.WaitingTime, schedule.MaxRuns-2)
	assert.Equal(t, "with little room", stepAt(s, msAt("11h30m")), "run 09:00, run 10:00, next 11:00")
	s.Waiting = make([]fsm.WaitingTime, schedule.MaxRuns)
	assert.Equal(t, "without room", stepAt(s, msAt("11h30m")), "nothing")

	s.NextMs, s.SinceMs = 0, msAt("10h40m")
	s.Former = &fsm.FormerTimes{Cron: "30 * * * *", Timezone: "UTC", NextMs: msAt("9h30m")}
	assert.Equal(t, "after a change", stepAt(s, msAt("11h30m")), "run 09:30, run 10:30, next 11:00")
	s.SinceMs = msAt("17h")
	s.Former = &fsm.FormerTimes{Cron: "* * * * *", Timezone: "UTC", NextMs: msAt("0h")}
	assert.Contains(t, stepAt(s, msAt("17h30m")), "missed 21 until 00:20, run 00:21, ", "run 17:00, next 18:00")

	restored := fsm.Schedule{Overlap: schedule.OverlapQueueAll, NextMs: msAt("11h"), Restored: true}
	assert.Equal(t, "after a restore", stepAt(restored, msAt("11h30m")), "uncertain 11:00, next 12:00")
}
