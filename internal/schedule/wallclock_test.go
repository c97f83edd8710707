package schedule_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/schedule"
)

// between returns the times in a period. It checks that Before finds the same ones, and that After doesn't
// depend on where it starts.
func between(t *testing.T, times *schedule.Times, from, until time.Time) (all []time.Time) {
	t.Helper()
	for at := times.After(from.Add(-time.Second)); at.Before(until); at = times.After(at) {
		if n := len(all); n > 0 {
			if before := times.Before(at); !before.Equal(all[n-1]) {
				t.Errorf("before %v: %v, want %v", at, before, all[n-1])
			}
			if after := times.After(at.Add(-time.Second)); !after.Equal(at) {
				t.Errorf("just before %v, the next is %v", at, after)
			}
		}
		all = append(all, at)
	}
	return all
}

func TestEachTimeOfDayComesOnceWhenClocksChange(t *testing.T) {
	for _, c := range []struct{ cron, zone, day, want string }{
		{"0 1,2 * * *", "America/New_York", "2026-11-01", "01:00-04 02:00-05"},
		{"0 1,2 * * *", "Europe/Berlin", "2026-10-25", "01:00+02 02:00+02"},
		{"30 2,3 * * *", "Europe/Berlin", "2026-10-25", "02:30+02 03:30+01"},
		{"0,20,40 2 * * *", "Europe/Berlin", "2026-03-29", "03:00+02 03:20+02 03:40+02"},
		{"0 2,3 * * *", "Europe/Berlin", "2026-03-29", "03:00+02"},
		{"15,50 2 * * *", "Australia/Lord_Howe", "2026-10-04", "02:45+11 02:50+11"},
		{"20,40 2 * * *", "Australia/Lord_Howe", "2026-10-04", "02:40+11 02:50+11"},
		{"@daily", "America/Santiago", "2026-09-06", "01:00-03"},
		{"30 23 * * *", "America/Santiago", "2026-04-04", "23:30-03"},
	} {
		times, err := schedule.Parse(c.cron, c.zone)
		if err != nil {
			t.Fatal(err)
		}
		day, _ := time.Parse(time.DateOnly, c.day)
		var got []string
		for _, at := range between(t, times, day.AddDate(0, 0, -2), day.AddDate(0, 0, 3)) {
			if at.Format(time.DateOnly) == c.day {
				got = append(got, at.Format("15:04-07"))
			}
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("'%s' on %s in %s: %v, want %s", c.cron, c.day, c.zone, got, c.want)
		}
	}
}

func TestSpecialDaysOfTheMonthAndIntervalsAreSupported(t *testing.T) {
	from := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for cron, want := range map[string]string{
		"0 0 L * *": "Jan-31 Feb-28 Mar-31", "0 0 15W * *": "Jan-15 Feb-16 Mar-16", "0 0 LW * *": "Jan-30 Feb-27 Mar-31",
		"0 0 * * FRI#2": "Jan-09 Feb-13 Mar-13", "0 0 * * 5#L": "Jan-30 Feb-27 Mar-27", "@every 720h": "Jan-11 Feb-10 Mar-12",
	} {
		times, err := schedule.Parse(cron, "")
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, at := range between(t, times.Through(from.AddDate(0, 0, 100)), from, from.AddDate(0, 3, 0)) {
			got = append(got, at.Format("Jan-02"))
		}
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("'%s': %v, want %s", cron, got, want)
		}
	}
}
