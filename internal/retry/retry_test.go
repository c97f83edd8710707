package retry

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestBackoffStaysInBounds(t *testing.T) {
	b := Backoff{Min: time.Millisecond, Max: time.Second}
	var drawn []time.Duration
	for n := range 200 {
		ceiling := time.Second
		if n < 9 {
			ceiling = time.Millisecond << n
		}
		got := b.Next()
		if got < 0 || got > ceiling {
			t.Fatalf("wait %d: got %v, want 0 to %v", n, got, ceiling)
		}
		drawn = append(drawn, got)
	}
	// The probability that either fails by chance is 2⁻¹⁸⁰.
	if longest := slices.Max(drawn); longest < 500*time.Millisecond {
		t.Fatalf("the longest wait: got %v, want at least 500ms", longest)
	}
	if shortest := slices.Min(drawn[20:]); shortest > 500*time.Millisecond {
		t.Fatalf("the shortest wait after the first 20: got %v, want at most 500ms", shortest)
	}
	b.Reset()
	if got := b.Next(); got > time.Millisecond {
		t.Fatalf("%v after reset", got)
	}
	if got := (&Backoff{}).Next(); got != 0 {
		t.Fatalf("%v from the zero back-off", got)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if (&Backoff{Min: time.Hour, Max: time.Hour}).Wait(ctx) {
		t.Fatal("slept although the context had ended")
	}
}

func TestExponentialPausesDoubleUpToTheMaximum(t *testing.T) {
	e := Exponential{Min: 2, Max: 9}
	assert.Elements(t, "the pauses", []time.Duration{e.Next(), e.Next(), e.Next(), e.Next(), e.Next()}, []time.Duration{2, 4, 8, 9, 9})
	e.Shorten(3)
	assert.Elements(t, "the shortened pauses", []time.Duration{e.Next(), e.Next()}, []time.Duration{3, 6})
	e.Reset()
	e.Shorten(5)
	assert.Equal(t, "the pause after a reset", e.Next(), 2)
}

func TestLoopsThatBeginApartTickTogether(t *testing.T) {
	for began, want := range map[time.Duration]time.Duration{
		0:                      time.Second,
		499 * time.Millisecond: time.Second,
		501 * time.Millisecond: 2 * time.Second, // the pause is at least half an interval
		999 * time.Millisecond: 2 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			midnight := time.Now()
			time.Sleep(began)
			Tick(t.Context(), time.Second)
			assert.Equal(t, "the first tick of a loop that begins after "+began.String(), time.Since(midnight), want)
			time.Sleep(100 * time.Millisecond)
			Tick(t.Context(), time.Second)
			assert.Equal(t, "its second tick", time.Since(midnight), want+time.Second)
		})
	}
}
