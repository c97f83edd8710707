package liveness

import "time"

// echoes detects a flapping link from late or missing echoes. Raft copes with such a link, but every
// command that hits a gap has to wait it out.
type echoes struct {
	due  time.Time    // when the oldest unanswered echo was sent, or zero
	late [3]time.Time // when the latest gaps occurred
}

const (
	// lateEcho is longer than a normal round trip, even on a busy machine or over a long distance.
	lateEcho = time.Second
	// flapsWithin is the period within which three gaps count as flapping.
	flapsWithin = 30 * time.Second
)

func (e *echoes) sent() {
	if e.due.IsZero() {
		e.due = time.Now()
	}
}

// end records a reply or a broken connection. It counts as a gap if an echo was outstanding and either came
// late or was lost.
func (e *echoes) end(broke bool) {
	if !e.due.IsZero() && (broke || time.Since(e.due) > lateEcho) {
		e.late = [...]time.Time{time.Now(), e.late[0], e.late[1]}
	}
	e.due = time.Time{}
}

// flapping reports whether there were three gaps within flapsWithin.
func (e *echoes) flapping() bool { return time.Since(e.late[len(e.late)-1]) < flapsWithin }
