package units

import (
	"fmt"
	"testing"
	"time"
	_ "time/tzdata" // images and minimal hosts have no time zones

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestADateIsAWholeDay(t *testing.T) {
	now := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct{ zone, from, to, first, last string }{
		{"Europe/Berlin", "2025-11-01", "2025-11-05", "2025-11-01T00:00:00+01:00", "2025-11-05T23:59:59+01:00"},
		{"Europe/Berlin", "2025-03-30", "2025-03-30", "2025-03-30T00:00:00+01:00", "2025-03-30T23:59:59+02:00"},
		{"Europe/Berlin", "2025-10-26", "2025-10-26", "2025-10-26T00:00:00+02:00", "2025-10-26T23:59:59+01:00"},
		{"America/Havana", "2025-03-09", "2025-11-01", "2025-03-09T01:00:00-04:00", "2025-11-01T23:59:59-04:00"},
		{"America/Santiago", "2025-04-05", "2025-04-05", "2025-04-05T00:00:00-03:00", "2025-04-05T23:59:59-04:00"},
		{"Asia/Tokyo", "2025-01-01T05:00:00Z", "2027-01-01T05:00:00Z", "2025-01-01T05:00:00Z", "2027-01-01T05:00:00Z"},
		{"UTC", "2026-05-01", "2026-06-01", "2026-05-01T00:00:00Z", "2026-06-01T12:00:00Z"},
		{"UTC", "2026-07-01", "2026-07-01", "2026-07-01T00:00:00Z", "2026-07-01T23:59:59Z"},
	} {
		var from, to PeriodEnd
		zone, err := time.LoadLocation(c.zone)
		what := fmt.Sprintf("%+v: ", c)
		assert.ErrorIs(t, what+"the zone", err, nil)
		assert.ErrorIs(t, what+"reading the start", from.UnmarshalText([]byte(c.from)), nil)
		assert.ErrorIs(t, what+"reading the end", to.UnmarshalText([]byte(c.to)), nil)
		first, last, _ := ResolvePeriod(from, to, zone, now)
		assert.Equal(t, what+"the first moment", first.Format(time.RFC3339), c.first)
		assert.Equal(t, what+"the last moment", last.Format(time.RFC3339), c.last)
	}
}
