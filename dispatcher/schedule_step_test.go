package dispatcher

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestATimeFromAWrongClockDoesNotStallASchedule(t *testing.T) {
	now := time.Date(2026, 6, 1, 12, 30, 0, 0, time.UTC)
	nextYear := now.AddDate(1, 0, 0).UnixMilli()
	for name, s := range map[string]*fsm.Schedule{
		"changed": {SinceMs: nextYear},
		"handled": {SinceMs: now.UnixMilli(), HandledMs: nextYear},
	} {
		s.Cron, s.Timezone = "0 * * * *", "UTC"
		step, err := nextStep(fsm.New().View(), s, now, fsm.CommandVersion)
		if next := time.UnixMilli(step.GetNextMs()); err != nil || next.Sub(now) != 30*time.Minute {
			t.Errorf("%s next year: the next run is at %v (%v), want 13:00 today", name, next, err)
		}
	}
}
