package liveness

import (
	"time"
)

// echoTracker detects a flapping link from late or missing echoes. Raft copes with such a link, but every command that
// hits a gap has to wait it out.
type echoTracker struct {
	outstandingSince time.Time    // when the oldest echo without a response was sent, or zero
	gaps             [3]time.Time // when the latest gaps ended, newest first
}

const (
	// lateEchoThreshold is longer than a normal round trip, even on a busy machine or over a long distance.
	lateEchoThreshold = time.Second
	// flappingWindow is the period within which three gaps count as flapping.
	flappingWindow = 30 * time.Second
)

// recordSent records that an echo was sent. Only the oldest outstanding echo is timed.
func (e *echoTracker) recordSent() {
	if e.outstandingSince.IsZero() {
		e.outstandingSince = time.Now()
	}
}

// recordResponse records the response to an echo, which counts as a gap if it is late.
func (e *echoTracker) recordResponse() {
	if !e.outstandingSince.IsZero() && time.Since(e.outstandingSince) > lateEchoThreshold {
		e.recordGap()
	}
	e.outstandingSince = time.Time{}
}

// recordBreak records that the connection broke, which counts as a gap if an echo was outstanding.
func (e *echoTracker) recordBreak() {
	if !e.outstandingSince.IsZero() {
		e.recordGap()
	}
	e.outstandingSince = time.Time{}
}

// recordGap records a gap that ends now, and forgets the oldest one.
func (e *echoTracker) recordGap() { e.gaps = [...]time.Time{time.Now(), e.gaps[0], e.gaps[1]} }

// isFlapping reports whether there were three gaps within flappingWindow.
func (e *echoTracker) isFlapping() bool { return time.Since(e.gaps[len(e.gaps)-1]) < flappingWindow }
