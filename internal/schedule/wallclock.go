package schedule

import "time"

// This file handles daylight saving time; see Times for the rules. It distinguishes an instant, which is an ordinary
// time.Time, from a reading, which is what the clocks of a zone show. A reading is represented as a time in UTC. When
// the clocks go forward, the readings in the gap never occur, and when they go back, some occur twice.

// afterOnWallClock returns the first matching time after from, or the zero time. It evaluates the expression on
// readings, which know no daylight saving time, and then looks up the instant of each reading.
func (t *Times) afterOnWallClock(from time.Time) (first time.Time) {
	reading := readingOf(from)
	if start, gap := lastGap(from); from.Sub(start) < gap { // times that were moved forward may be still to come
		reading = reading.Add(-gap)
	}
	for {
		if reading = t.spec.Next(reading); reading.IsZero() {
			return first
		}
		at, moved := t.instantOf(reading)
		if !at.After(from) {
			continue
		}
		if first.IsZero() || at.Before(first) {
			first = at
		}
		// A reading in a gap has been moved forward, so a later reading may have an earlier instant. Keep looking then.
		if !moved {
			return first
		}
	}
}

// readingOf returns what the clocks in at's zone show at that instant.
func readingOf(at time.Time) time.Time { return at.Add(offsetOf(at)).UTC() }

// offsetOf returns the offset from UTC of at's zone at that instant.
func offsetOf(at time.Time) time.Duration {
	_, seconds := at.Zone()
	return time.Duration(seconds) * time.Second
}

// lastGap returns when the clocks were last changed before at, and by how much they went forward. gap is negative if
// they went back, and 0 if they were never changed.
func lastGap(at time.Time) (start time.Time, gap time.Duration) {
	if start, _ = at.ZoneBounds(); start.IsZero() {
		return start, 0
	}
	return start, offsetOf(at) - offsetOf(start.Add(-time.Second))
}

// instantOf returns the instant at which the zone's clocks first show a reading. If they skip it, the reading is moved
// forward by the length of the gap, and moved is true.
func (t *Times) instantOf(reading time.Time) (at time.Time, moved bool) {
	const day = 24 * time.Hour // more than any offset, and less than the time between two changes
	// Try the offsets that apply a day before and a day after. They differ only around a change of the clocks.
	byEarlier := reading.Add(-offsetOf(reading.Add(-day).In(t.zone))).In(t.zone)
	byLater := reading.Add(-offsetOf(reading.Add(day).In(t.zone))).In(t.zone)
	switch {
	case readingOf(byEarlier).Equal(reading):
		return byEarlier, false
	case readingOf(byLater).Equal(reading):
		return byLater, false
	}
	return byEarlier, true
}
