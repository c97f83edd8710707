package raftstore

import (
	"sync"
	"time"
)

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

	mu  sync.Mutex
	own reading

	// These are only used by a Replicated, whose nodes tell each other their log time.
	other        reading // of the node that had applied the most
	otherApplied uint64
	replacedAt   uint64 // the index at which the state was last replaced
}

// reading is a log time, with the time on the node's own clock when it was learned.
type reading struct {
	stamp time.Time // zero if there is none yet; then the wall clock is used
	heard time.Time
}

func (r reading) at(now time.Time) time.Time {
	if r.stamp.IsZero() {
		return now
	}
	return r.stamp.Add(now.Sub(r.heard))
}

// advance replaces the reading with a later one.
func (r *reading) advance(to reading) {
	if !to.stamp.IsZero() && (r.stamp.IsZero() || to.stamp.After(r.at(to.heard))) {
		*r = to
	}
}

// Now returns the log time.
func (c *LogClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own.at(c.local())
}

// Observe advances the clock to a timestamp from the log. An earlier timestamp is ignored, because it was
// merely delayed.
func (c *LogClock) Observe(stamp time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own.advance(reading{stamp, c.local()})
}

// Reset sets the clock to the latest timestamp of a state that replaces the current one. That may be earlier, because
// an archive from another cluster has a log time of its own.
func (c *LogClock) Reset(stamp time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own = reading{stamp, c.local()}
	if c.otherApplied >= c.replacedAt {
		c.own.advance(c.other)
	}
}

// hear takes over the log time of another node, unless that node may still have a state that was replaced.
func (c *LogClock) hear(stamp time.Time, applied uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if applied < c.replacedAt {
		return
	}
	heard := reading{stamp, c.local()}
	c.own.advance(heard)
	switch {
	case applied > c.otherApplied:
		c.other, c.otherApplied = heard, applied
	case applied == c.otherApplied:
		c.other.advance(heard)
	}
}

// replacing announces that the state is about to be replaced with the one at an index.
func (c *LogClock) replacing(index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.replacedAt = index
}

// knownMs returns the log time in Unix milliseconds, or 0 if the log has none yet.
func (c *LogClock) knownMs() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.own.stamp.IsZero() {
		return 0
	}
	return c.own.at(c.local()).UnixMilli()
}

func (c *LogClock) local() time.Time {
	if c.Clock == nil {
		return time.Now()
	}
	return c.Clock()
}
