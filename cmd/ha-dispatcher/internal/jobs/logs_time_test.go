package jobs

import (
	"strings"
	"testing"
	"time"
)

// The times in an output are those of its agent, in any time zone.
func TestEarlierLinesAreDroppedInEveryFormatAndZone(t *testing.T) {
	started := time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)
	since := started.Add(time.Hour)
	at := func(layout string, zone int, after time.Duration) string {
		return started.Add(after).In(time.FixedZone("", zone*3600)).Format(layout)
	}
	for name, layout := range map[string]string{
		"Spark": "06/01/02 15:04:05 INFO ", "Python": "2006-01-02 15:04:05,000 - ", "Mesos": "I0102 15:04:05.000000  ",
		"Clusterd": "I20060102 15:04:05.000000  ", "with a zone": "[2006-01-02T15:04:05.000Z07:00] ",
		"JSON": `{"ts":"2006-01-02T15:04:05.000Z","msg":`,
	} {
		for _, zone := range []int{0, 2, -8} {
			if name == "JSON" && zone != 0 {
				continue
			}
			before := at(layout, zone, 15*time.Minute) + "a\n\tat A.a\n" + at(layout, zone, 59*time.Minute) + "b\nTraceback\n"
			after := at(layout, zone, 61*time.Minute) + "c\n\tat A.b\n" + at(layout, zone, 58*time.Minute) + "late"
			var out strings.Builder
			sample := &timeSample{Launched: started, Written: started.Add(61 * time.Minute), Exact: true}
			sample.Write([]byte(after))
			w := newTimeFilter(&out, since, sample, func(string) { t.Errorf("%s, zone %d: got a warning, want none", name, zone) })
			for _, part := range strings.SplitAfter(before+after, "1") { // as it arrives
				if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
					t.Fatalf("Write() = %d, %v, want %d, nil", n, err, len(part))
				}
			}
			w.Flush()
			if out.String() != after {
				t.Errorf("%s, zone %d: got %q, want %q", name, zone, out.String(), after)
			}
		}
	}
}

func TestLinesThatMayBeRecentAreKept(t *testing.T) {
	const early, late, mesos = "26/12/17 12:00:05 a\n", "26/12/17 12:59:00 b\n", "I1217 14:59:00.0 exited\n"
	launched := time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		output, followed string
		written          time.Duration // minutes after the launch; --since is at 55
		exact            bool
		want             string // "!" is a warning
	}{
		"a late first line":          {late, "", 59, true, late},
		"an unknown time of writing": {late, "", 60, false, "!" + late},
		"a quiet job":                {early + "trace\n", "", 0, true, ""},
		"a quiet job that continues": {early + "trace\n", "new\n", 0, true, "new\n"},
		"no timestamps":              {"no\ntimes", "", 59, true, "!no\ntimes"},
		"no timestamps at the end":   {early + "26/12/17 12:50:00 b\nresult", "", 59, true, "!result"},
		"no timestamps at the start": {"hello\n" + late, "", 59, true, "!" + late},
		"two zones":                  {early + late + mesos, "", 59, true, late + mesos},
		"no output":                  {"", "", 0, true, ""},
	} {
		sample := &timeSample{Launched: launched, Written: launched.Add(c.written * time.Minute), Exact: c.exact}
		sample.Write([]byte(c.output))
		var out strings.Builder
		w := newTimeFilter(&out, launched.Add(55*time.Minute), sample, func(string) { out.WriteString("!") })
		w.Write([]byte(c.output + c.followed))
		if err := w.Flush(); err != nil || out.String() != c.want {
			t.Errorf("%s: got %q, %v, want %q", name, out.String(), err, c.want)
		}
	}
}
