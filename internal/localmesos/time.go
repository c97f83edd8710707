package localmesos

import (
	"math"
	"strconv"
	"time"
)

// This file converts times and durations to and from the forms that Mesos uses.

// durationUnits are the units of durations in stout, Mesos' utility library, smallest first.
var durationUnits = []struct {
	name string
	size time.Duration
}{
	{"ns", time.Nanosecond}, {"us", time.Microsecond}, {"ms", time.Millisecond}, {"secs", time.Second},
	{"mins", time.Minute}, {"hrs", time.Hour}, {"days", 24 * time.Hour}, {"weeks", 7 * 24 * time.Hour},
}

// formatDuration formats a duration as Mesos does (stout's duration.hpp), for messages and for an executor's
// environment. It uses the largest unit that fits, or the next smaller one if the result would not be a whole number.
func formatDuration(d time.Duration) string {
	if d < 0 {
		return "-" + formatDuration(-d)
	}
	unit := 0
	for i, u := range durationUnits {
		if d >= u.size {
			unit = i
		}
	}
	if unit > 0 && d%durationUnits[unit].size != 0 {
		unit--
	}
	u := durationUnits[unit]
	return strconv.FormatFloat(float64(d)/float64(u.size), 'g', 15, 64) + u.name
}

// maxSeconds is the longest duration that Go and Mesos can represent, in seconds.
const maxSeconds = math.MaxInt64 / 1e9

// seconds converts one of Mesos' durations in seconds.
func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// unixSeconds returns t in Unix seconds, or 0 for the zero time.
func unixSeconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixNano()) / 1e9
}
