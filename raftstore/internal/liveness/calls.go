package liveness

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

// Echoes are one byte long, so they pass a link that drops large packets. But TCP delivers nothing after a lost packet, so one
// large command or result blocks all later calls to that member. A leader never sees a command that is lost on its way.

const (
	// stalledPolls is how many polls in a row must time out while their echoes return. After a short outage, TCP resumes sooner.
	stalledPolls = 4
	// stallCounts is for how long a link whose calls have stalled is avoided. Nothing would show that it has been repaired.
	stallCounts = 10 * time.Minute
)

// calls is what is known about the calls between this node and a member.
type calls struct {
	missed      int       // polls in a row during which the connection has not moved
	progress    uint64    // see peerrpc.Client.Progress
	stalled     time.Time // when this node's calls last stalled
	theirsStall bool      // the member says so of its own
}

// CallsStall reports whether this node's calls to the member have stalled lately.
func (st *Member) CallsStall() bool { return time.Since(st.calls.stalled) < stallCounts }

// checkCalls must be called after each poll. It closes a connection that has stalled, so that its callers can try again.
func (m *Monitor) checkCalls(st *Member, timedOut bool) {
	progress := m.peers.Progress(st.peer)
	m.mu.Lock()
	c := &st.calls
	c.missed++
	if !timedOut || progress != c.progress || !st.echoes.due.IsZero() {
		c.missed, c.progress = 0, progress
	}
	stalled := c.missed == stalledPolls
	if stalled {
		c.missed, c.stalled = 0, time.Now()
	}
	m.mu.Unlock()
	if stalled {
		m.node.Log.Warn("raftstore: calls to a member stall, although small packets arrive; check the MTU", "member", st.peer.ID)
		m.mux.HangUp(func(c network.Connection) bool { return c.To == st.peer.ID && c.Kind == network.KindRPC })
	}
}
