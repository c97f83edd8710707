package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

func TestDurationsAreFormattedInReadableUnits(t *testing.T) {
	for ms, want := range map[int64]string{
		-5: "0.0 s", 0: "0.0 s", 1234: "1.2 s", 9_999: "10.0 s", 10_000: "10 s", 59_999: "59 s", 60_000: "1 min", 61_000: "1 min 1 s",
		3_600_000: "1 h", 5_400_000: "1 h 30 min", 90_000_000: "1 d 1 h", 86_400_000_000: "1000 d",
	} {
		if got := span(1000, 1000+ms); got != want {
			t.Errorf("%d ms: got %q, want %q", ms, got, want)
		}
	}
}

func TestNumbersAreFormattedWithDecimalsAndSeparators(t *testing.T) {
	for f, want := range map[float64]string{1: "1.0", 0.5: "0.5", 0: "0.0", 1000000: "1000000.0", 2.25: "2.25"} {
		if got := decimal(f); got != want {
			t.Errorf("%v: got %q, want %q", f, got, want)
		}
	}
	for n, want := range map[int]string{-1: "0", 0: "0", 999: "999", 1000: "1,000", 1234567: "1,234,567"} {
		if got := withCommas(n); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
}

func TestInvalidTimestampsAreOmitted(t *testing.T) {
	p := newBackend(t).pages(testConfig())
	nan := 0.0
	for _, seconds := range []float64{0, -1, 1e18, nan / nan} {
		if text := p.stateText(&fsm.Status{Timestamp: seconds}); strings.Contains(text, "Time") {
			t.Errorf("timestamp %v: got %v, want no time", seconds, text)
		}
	}
	cfg := testConfig()
	cfg.Location = time.FixedZone("CET", 3600)
	if at := newBackend(t).pages(cfg).at(testStart); at.Text != "2026/11/22 12:24:17" || at.ISO != "2026-11-22T12:24:17.000+01:00" {
		t.Errorf("got %+v, want 2026/11/22 12:24:17 at +01:00", at)
	}
}
