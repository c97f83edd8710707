package liveness

import (
	"time"
)

// clockReading is a sample of a member's wall clock. Raft needs no synchronized clocks, but applications may, so
// members report their time to each other. The reading is zero if the member's release doesn't report one.
type clockReading struct {
	reported time.Time
	at       time.Time // when it was sampled, on this node's monotonic clock, which adjustments don't affect
}

// readClock returns the reading for a member's Unix time in milliseconds, which is 0 if the member has reported none.
func readClock(reportedMs int64, at time.Time) (r clockReading) {
	if reportedMs != 0 {
		r = clockReading{time.UnixMilli(reportedMs), at}
	}
	return r
}

// aheadOf returns how far the member's clock is ahead of a clock that currently reads now.
func (r clockReading) aheadOf(now time.Time) time.Duration {
	if r.reported.IsZero() {
		return 0
	}
	return r.reported.Add(time.Since(r.at)).Sub(now)
}
