package schedule

import (
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // images and minimal hosts have no time zones

	"pgregory.net/rapid"
)

func parse(t testing.TB, expression, zone string) *Times {
	t.Helper()
	times, err := Parse(expression, zone)
	if err != nil {
		t.Fatal(err)
	}
	return times
}

// The expected times are written with their offsets, as time zone databases have them for these
// nights. They must not change with another version of the parser.
func TestRunTimesFollowClockChanges(t *testing.T) {
	for _, c := range []struct {
		zone, expression, from string
		want                   string
	}{
		// Berlin skips 02:00 to 03:00.
		{"Europe/Berlin", "30 2 * * *", "2026-03-28T12:00:00+01:00", "2026-03-29T03:30:00+02:00 2026-03-30T02:30:00+02:00"},
		{"Europe/Berlin", "0 2 * * *", "2026-03-28T12:00:00+01:00", "2026-03-29T03:00:00+02:00 2026-03-30T02:00:00+02:00"},
		{"Europe/Berlin", "0 3 * * *", "2026-03-28T12:00:00+01:00", "2026-03-29T03:00:00+02:00 2026-03-30T03:00:00+02:00"},
		{"Europe/Berlin", "0 * * * *", "2026-03-29T00:30:00+01:00", "2026-03-29T01:00:00+01:00 2026-03-29T03:00:00+02:00 2026-03-29T04:00:00+02:00"},
		// It repeats 02:00 to 03:00.
		{"Europe/Berlin", "30 2 * * *", "2026-10-24T12:00:00+02:00", "2026-10-25T02:30:00+02:00 2026-10-26T02:30:00+01:00"},
		{"Europe/Berlin", "0 3 * * *", "2026-10-24T12:00:00+02:00", "2026-10-25T03:00:00+01:00 2026-10-26T03:00:00+01:00"},
		{"Europe/Berlin", "0 * * * *", "2026-10-25T01:30:00+02:00", "2026-10-25T02:00:00+02:00 2026-10-25T02:00:00+01:00 2026-10-25T03:00:00+01:00"},
		{"Europe/Berlin", "*/30 * * * *", "2026-10-25T02:15:00+02:00", "2026-10-25T02:30:00+02:00 2026-10-25T02:00:00+01:00 2026-10-25T02:30:00+01:00 2026-10-25T03:00:00+01:00"},
		{"Europe/Berlin", "@every 90m", "2026-10-25T01:00:00+02:00", "2026-10-25T02:30:00+02:00 2026-10-25T03:00:00+01:00 2026-10-25T04:30:00+01:00"},
		{"Europe/Berlin", "@daily", "2026-10-24T12:00:00+02:00", "2026-10-25T00:00:00+02:00 2026-10-26T00:00:00+01:00"},
		{"America/New_York", "30 1 * * *", "2026-10-31T12:00:00-04:00", "2026-11-01T01:30:00-04:00 2026-11-02T01:30:00-05:00"},
		// Lord Howe Island moves its clocks by half an hour.
		{"Australia/Lord_Howe", "45 1 * * *", "2026-04-04T12:00:00+11:00", "2026-04-05T01:45:00+11:00 2026-04-06T01:45:00+10:30"},
		{"Australia/Lord_Howe", "15 2 * * *", "2026-10-03T12:00:00+10:30", "2026-10-04T02:45:00+11:00 2026-10-05T02:15:00+11:00"},
		// Midnight was skipped in São Paulo.
		{"America/Sao_Paulo", "0 0 * * *", "2018-11-03T12:00:00-03:00", "2018-11-04T01:00:00-02:00 2018-11-05T00:00:00-02:00"},
		{"", "0 2 29 2 *", "2026-01-01T00:00:00Z", "2028-02-29T02:00:00Z 2032-02-29T02:00:00Z"},
		{"UTC", "0 0 1 * 1", "2026-12-24T00:00:00Z", "2026-12-28T00:00:00Z 2027-01-01T00:00:00Z 2027-01-04T00:00:00Z"},
	} {
		times := parse(t, c.expression, c.zone)
		at, err := time.Parse(time.RFC3339, c.from)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for range strings.Fields(c.want) {
			at = times.After(at)
			got = append(got, at.Format(time.RFC3339))
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%s in %s:\n got %v\nwant %s", c.expression, c.zone, got, c.want)
		}
	}
}

// A daily schedule runs once on each day, wherever and at whatever time.
func TestEachDayHasOneRun(t *testing.T) {
	zones := []string{"Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "America/Sao_Paulo", "Asia/Tehran", "Africa/Casablanca", "Antarctica/Troll", "Pacific/Chatham", "Asia/Beirut", "UTC"}
	rapid.Check(t, func(r *rapid.T) {
		zone := rapid.SampledFrom(zones).Draw(r, "zone")
		minute, hour := rapid.IntRange(0, 59).Draw(r, "minute"), rapid.IntRange(0, 23).Draw(r, "hour")
		spec := time.Date(2000, 1, 1, hour, minute, 0, 0, time.UTC).Format("4 15 * * *")
		times := parse(t, spec, zone)
		at := times.After(time.Date(rapid.IntRange(2012, 2036).Draw(r, "year"), 1, rapid.IntRange(1, 365).Draw(r, "day"), 12, 0, 0, 0, times.zone))
		for range 60 {
			next := times.After(at)
			if want := at.Add(36*time.Hour - time.Duration(at.Hour())*time.Hour); next.YearDay() != want.YearDay() {
				r.Fatalf("%s in %s: %v follows %v", spec, zone, next, at)
			}
			at = next
		}
	})
}

func TestDueAtCatchesUpOrCountsMissedRunsAfterAnOutage(t *testing.T) {
	start := time.Date(2026, 12, 21, 2, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		name, expression string
		away, catchUp    time.Duration
		run, next        time.Duration // after start; run -1: none
		missed           uint64
	}{
		{"before its time", "0 2 * * *", -time.Second, 24 * time.Hour, -1, 0, 0},
		{"at its time", "0 2 * * *", 0, 24 * time.Hour, 0, 24 * time.Hour, 0},
		{"a minute late", "0 2 * * *", time.Minute, 0, -1, 24 * time.Hour, 1},
		{"three days", "0 2 * * *", 80 * time.Hour, 24 * time.Hour, 72 * time.Hour, 96 * time.Hour, 3},
		{"three days, every minute", "* * * * *", 72*time.Hour + time.Second, 24 * time.Hour, 72 * time.Hour, 72*time.Hour + time.Minute, MaxMissed},
		{"too long ago", "0 2 * * *", 20 * time.Hour, 12 * time.Hour, -1, 24 * time.Hour, 1},
		{"a year of seconds", "@every 1s", 365 * 24 * time.Hour, time.Hour, 365 * 24 * time.Hour, 365*24*time.Hour + time.Second, MaxMissed},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := parse(t, c.expression, "UTC").DueAt(start, start.Add(c.away), c.catchUp)
			if c.run < 0 && !d.Run.IsZero() {
				t.Errorf("Run = %v, want none", d.Run)
			}
			if c.run >= 0 && !d.Run.Equal(start.Add(c.run)) {
				t.Errorf("Run = %v, want %v", d.Run, start.Add(c.run))
			}
			if !d.Next.Equal(start.Add(c.next)) {
				t.Errorf("Next = %v, want %v", d.Next, start.Add(c.next))
			}
			if d.Missed != c.missed {
				t.Errorf("Missed = %d, want %d", d.Missed, c.missed)
			}
			if (d.Missed > 0) != !d.Last.IsZero() {
				t.Errorf("got %d missed times and the last one %v, want a last one if and only if some were missed", d.Missed, d.Last)
			}
			if !d.Last.IsZero() && !d.Last.Before(d.Next) {
				t.Errorf("the last missed time: got %v, want one before the next, %v", d.Last, d.Next)
			}
		})
	}
}

func TestWrongExpressionsAreExplained(t *testing.T) {
	for _, c := range []struct{ expression, zone, says string }{
		{"", "", "not a cron expression"},
		{"61 * * * *", "", "not a cron expression"},
		{"* * * * * *", "", "not a cron expression"},
		{"CRON_TZ=Europe/Berlin 0 2 * * *", "", "time zone separately"},
		{"0 0 30 2 *", "", "never"},
		{"0 2 * * *", "Europe/Berln", "such as Europe/Berlin"},
		{"0 2 * * *", "Local", "must have a name"},
		{"@every 0s", "", "not a cron expression"},
	} {
		if _, err := Parse(c.expression, c.zone); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%q in %q: %v, want it to say %q", c.expression, c.zone, err, c.says)
		}
	}
}
