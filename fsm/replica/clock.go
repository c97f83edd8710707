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

// observe feeds the state's latest timestamp to the clock.
func (c *Clock) observe(s *fsm.State) {
	if c == nil {
		return
	}
	if ms := s.ClockMs(); ms != 0 {
		c.log.Observe(time.UnixMilli(ms))
	}
}

// reset sets the clock to the latest timestamp of a state that was just restored.
func (c *Clock) reset(s *fsm.State) {
	if ms := s.ClockMs(); c != nil && ms != 0 {
		c.log.Reset(time.UnixMilli(ms))
	}
}

// wall returns the time on the node's own clock.
func (c *Clock) wall() time.Time {
	if c == nil || c.log.Clock == nil {
		return time.Now()
	}
	return c.log.Clock()
}
