package logtime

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
		"Spark": "06/01/02 15:04:05 INFO ", "Python": "2006-01-02 15:04:05,000 - ", "Mesos": "I0102 15:04:05.000000  ", "with a zone": "[2006-01-02T15:04:05.000Z07:00] ",
		"JSON": `{"ts":"2006-01-02T15:04:05.000Z","msg":`,
	} {
		for _, zone := range []int{0, 2, -8} {
			if name == "JSON" && zone != 0 {
				continue
			}
			before := at(layout, zone, 10*time.Second) + "a\n\tat A.a\n" + at(layout, zone, 59*time.Minute) + "b\nTraceback\n"
			after := at(layout, zone, 61*time.Minute) + "c\n\tat A.b\n" + at(layout, zone, 50*time.Minute) + "late"
			var out strings.Builder
			w := NewFilter(&out, since, started, func() { t.Errorf("%s, zone %d: got a warning, want none", name, zone) })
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

func TestOutputWithoutTimestampsIsWrittenWithOneWarning(t *testing.T) {
	var out strings.Builder
	w := NewFilter(&out, time.Unix(3600, 0), time.Unix(0, 0), func() { out.WriteString("warning\n") })
	w.Write([]byte("no\ntimes"))
	for range 2 {
		w.Flush()
		if got, want := out.String(), "warning\nno\ntimes"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
