package raftstore

import (
	"sync"
	"time"
)

// Apply must not read a clock, so time enters the state machine only as timestamps that the leader adds to commands. This
// file has the clock behind those timestamps.

// LogClock provides the log time: the latest timestamp in the log plus what this node's monotonic
// clock has measured since. Waits that are measured in log time depend neither on adjusted clocks
// nor on differences between nodes. It begins at the first leader's wall-clock time. After all
// nodes were down, it continues from the latest timestamp.
//
// Replicate has its own; see Timed. A Machine that needs one adds Now to each command, as a
// Stamper. It passes the timestamps to Observe in Apply, and the latest one to Reset in Restore.
//
// The zero value is ready to use, and safe for concurrent use.
type LogClock struct {
	// Clock is the node's own clock. Default time.Now.
	Clock func() time.Time

	mu  sync.Mutex // guards the fields below
	own clockReading

	// Only traits.clock uses the remaining fields. The nodes tell each other their log time when they connect, because the
	// log does not record the time that has passed since its last command.
	peer        clockReading  // from the node that had applied the most
	peerApplied uint64        // that node's applied index
	replacedAt  uint64        // the index at which the state was last replaced, or the log time has last stood still
	pausedAt    time.Time     // on the node's own clock; zero unless a switch of builds is running
	pauses      time.Duration // the sum of the earlier ones
}

// clockReading is a log time, together with the time on the node's own clock at which it was observed.
type clockReading struct {
	stamp      time.Time // zero if there is none yet; then the wall clock is used
	observedAt time.Time
}

// at extrapolates the reading to the time now on the node's own clock.
func (r clockReading) at(now time.Time) time.Time {
	if r.stamp.IsZero() {
		return now
	}
	return r.stamp.Add(now.Sub(r.observedAt))
}

// advance replaces r with to, if that makes the log time later.
func (r *clockReading) advance(to clockReading) {
	if !to.stamp.IsZero() && (r.stamp.IsZero() || to.stamp.After(r.at(to.observedAt))) {
		*r = to
	}
}

// Now returns the log time.
func (c *LogClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own.at(c.running())
}

// Observe advances the clock to a timestamp from the log. An earlier timestamp is ignored, because it was
// merely delayed.
func (c *LogClock) Observe(stamp time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own.advance(clockReading{stamp, c.running()})
}

// Reset sets the clock to the latest timestamp of a state that replaces the current one. That may be earlier, because
// an archive from another cluster has a log time of its own.
func (c *LogClock) Reset(stamp time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own = clockReading{stamp, c.running()}
	// A peer that had already reached the new state has the same history, and may know a later time.
	if c.peerApplied >= c.replacedAt {
		c.own.advance(c.peer)
	}
}

// observePeer advances the clock to the log time of another node, which has applied the given index. It ignores a node that
// may still have the state from before the latest replacement, whose log time may be unrelated.
func (c *LogClock) observePeer(stamp time.Time, applied uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if applied < c.replacedAt {
		return
	}
	received := clockReading{stamp, c.running()}
	c.own.advance(received)
	switch {
	case applied > c.peerApplied:
		c.peer, c.peerApplied = received, applied
	case applied == c.peerApplied:
		c.peer.advance(received)
	}
}

// beforeRestore records that the state is about to be replaced with the one at an index. Reset follows.
func (c *LogClock) beforeRestore(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replacedAt = index
}

// preserve returns a function that undoes any Reset in between, unless that has made the log time later.
func (c *LogClock) preserve() (restore func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.own
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.own.advance(before)
	}
}

// knownMs returns the log time in Unix milliseconds, or 0 if the log has none yet.
func (c *LogClock) knownMs() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.own.stamp.IsZero() {
		return 0
	}
	return c.own.at(c.running()).UnixMilli()
}

// pause makes the log time stand still at a timestamp from the entry at an index. That may set it back on a node that was behind, so the
// nodes that have yet to apply the entry no longer count.
func (c *LogClock) pause(index uint64, stamp time.Time) {
	c.mu.Lock()
	if c.pausedAt.IsZero() {
		c.pausedAt = c.local()
	}
	c.replacedAt = index
	c.mu.Unlock()
	c.Reset(stamp)
}

// resume makes the log time go on from where it stood. It must follow pause.
func (c *LogClock) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pauses += c.local().Sub(c.pausedAt)
	c.pausedAt = time.Time{}
}

// running reads the node's own clock, without the pauses. The caller holds mu.
func (c *LogClock) running() time.Time {
	if c.pausedAt.IsZero() {
		return c.local().Add(-c.pauses)
	}
	return c.pausedAt.Add(-c.pauses)
}

// local reads the node's own clock.
func (c *LogClock) local() time.Time {
	if c.Clock == nil {
		return time.Now()
	}
	return c.Clock()
}
