package keytree

import "time"

// JSON can write the years 0 to 9999, in zones that are less than a day from UTC.
const widestOffset = 24*60*60 - 60

var (
	firstSecond = time.Date(0, time.January, 1, 0, 0, 0, 0, time.UTC).Unix()
	lastSecond  = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC).Unix()
	easternmost = time.FixedZone("", widestOffset)
	westernmost = time.FixedZone("", -widestOffset)
)

// canonical returns the one form of an instant that a key holds, without a monotonic reading. It is in UTC, unless JSON cannot write
// that: a client may send 9999-12-31T23:00:00-05:00, which must not make all snapshots fail.
func canonical(t time.Time) time.Time {
	switch second := t.Unix(); {
	case second < firstSecond:
		return t.In(easternmost)
	case second > lastSecond:
		return t.In(westernmost)
	}
	return t.UTC()
}
