package replica

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Clock provides the log time of an fsm.State; see raftstore.LogClock. It is safe for concurrent use.
type Clock struct{ log raftstore.LogClock }

// NewClock returns a clock for one node. clock defaults to time.Now.
func NewClock(clock func() time.Time) *Clock {
	return &Clock{log: raftstore.LogClock{Clock: clock}}
}

// Now returns the log time.
func (c *Clock) Now() time.Time { return c.log.Now() }

// Machine.Clock is optional, so the methods below accept a nil receiver. A state whose ClockMs is 0 has no log time
// yet, and leaves the clock alone.

// observe passes the log time of the latest applied entry to the clock, so that this node can continue from it if it
// becomes the leader.
func (c *Clock) observe(s *fsm.State) {
	if c == nil {
		return
	}
	if ms := s.ClockMs(); ms != 0 {
		c.log.Observe(time.UnixMilli(ms))
	}
}

// reset sets the clock to the log time of a state that was just restored. Unlike observe, it may move the clock back.
func (c *Clock) reset(s *fsm.State) {
	if ms := s.ClockMs(); c != nil && ms != 0 {
		c.log.Reset(time.UnixMilli(ms))
	}
}

// wall returns the node's own wall-clock time.
func (c *Clock) wall() time.Time {
	if c == nil || c.log.Clock == nil {
		return time.Now()
	}
	return c.log.Clock()
}
