package units

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/wording"
)

func TestWhatIsPrintedCanBeParsed(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		n := r.Int64() >> (1 + r.IntN(62))
		text := wording.Memory(float64(n >> 20))
		if got, err := ParseSize(text); err != nil || got != n>>20<<20 {
			t.Fatalf("%s = %d, %v; want %d", text, got, err, n>>20<<20)
		}
		text = FormatSize(n)
		if got, err := ParseSize(text); err != nil || max(got-n, n-got) > n/19 {
			t.Fatalf("%s = %d, %v; want about %d", text, got, err, n)
		}
		d := time.Duration(n)
		for _, text := range []string{d.String(), fmt.Sprintf("%d d %d min %v", d/Day, d%Day/time.Minute, d%time.Minute)} {
			if got, err := ParseDuration(text); err != nil || got != d {
				t.Fatalf("%s = %v, %v; want %v", text, got, err, d)
			}
		}
	}
}

func TestAmbiguousAndOverflowingValuesAreRefused(t *testing.T) {
	for _, text := range []string{"", "g", "1.5", "1,5g", "-1g", "1e3g", "NaN", "Inf", "8192p", "9223372036854775808", "1g1m"} {
		if got, err := ParseSize(text); err == nil {
			t.Errorf("size %q = %d, want an error", text, got)
		}
	}
	for _, text := range []string{"", "d", "5", "1h30", "6M", "1y", "-1d", "NaN", "Infd", "213504d", "100000d100000d100000d"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("duration %q = %v, want an error", text, got)
		}
	}
}

func TestNoneIsZeroAndALaterMMeansMinutes(t *testing.T) {
	for text, want := range map[string]time.Duration{"None": 0, "1H30M": 90 * time.Minute} {
		got, err := ParseDuration(text)
		assert.NoError(t, err)
		assert.Equal(t, text, got, want)
	}
}
