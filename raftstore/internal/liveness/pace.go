package liveness

import (
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// CatchUpTracker tells whether a node keeps up with the log. Under load, no node has applied everything. So it is enough to apply,
// within SilenceTimeout, what was committed at an earlier moment. The zero value has yet to catch up.
type CatchUpTracker struct {
	keepsUp bool
	lacks   uint64
	goal    uint64
	goalAt  time.Time
}

// Observe records how far the node has come, and how far the log.
func (p *CatchUpTracker) Observe(applied, committed uint64) {
	p.lacks = committed - min(applied, committed)
	inTime := time.Since(p.goalAt) < SilenceTimeout
	if applied < min(p.goal, committed) {
		p.keepsUp = p.keepsUp && inTime
		return
	}
	p.keepsUp = p.lacks == 0 || inTime
	p.goal, p.goalAt = committed, time.Now()
}

// CaughtUp reports whether the node has caught up, and has not fallen behind since.
func (p *CatchUpTracker) CaughtUp() bool { return p.keepsUp }

// Problem returns "" if the node keeps up.
func (p *CatchUpTracker) Problem() string {
	switch {
	case p.keepsUp:
		return ""
	case p.lacks == 0, p.lacks >= format.MinIndexGap: // skipped indexes are not entries
		return "it has yet to catch up with the log"
	}
	return fmt.Sprintf("it has yet to catch up with the log, and to apply %d of its entries", p.lacks)
}
