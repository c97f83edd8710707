package liveness

import "time"

// Raft needs no synchronized clocks, but applications may, so members report their time to each other.

// clockReading is a sample of a member's clock. It is zero if the member's release doesn't report one.
type clockReading struct {
	shown time.Time
	at    time.Time // when it was sampled, on our monotonic clock, which adjustments don't affect
}

func readClock(theirMs int64, at time.Time) (r clockReading) {
	if theirMs != 0 {
		r = clockReading{time.UnixMilli(theirMs), at}
	}
	return r
}

// aheadOf returns how far the member's clock is ahead of a clock that currently reads now.
func (r clockReading) aheadOf(now time.Time) time.Duration {
	if r.shown.IsZero() {
		return 0
	}
	return r.shown.Add(time.Since(r.at)).Sub(now)
}
