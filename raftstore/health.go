package raftstore

import (
	"context"
	"fmt"
	"time"
)

// memberState is what this node knows about another member. It outlives connections.
type memberState struct {
	peer    xPeer
	cancel  context.CancelFunc
	hello   hello  // the latest one; empty before the first
	process string // its incarnation; empty if the last known process died and no new one was seen
	contact time.Time
	heard   time.Time // last activity on its connection to this node
	up      bool
	down    bool // the latest dial failed
	problem string

	// Results of the latest beat: trouble is the problem that the member reported, behind is how many entries
	// it lacked of those committed a beat earlier, and late is when it first fell behind.
	trouble string
	behind  uint64
	late    time.Time
	better  int // consecutive beats in which it would have been a better leader
	clock   clockReading
	echoes  echoes
}

// connects reports whether the member can connect to this node.
func (st *memberState) connects() bool { return time.Since(st.heard) < silentAfter }

// clockAhead returns how far the member's wall clock is ahead of one that reads now, or 0 if unknown.
func (st *memberState) clockAhead(now time.Time) time.Duration { return st.clock.aheadOf(now) }

// health describes the member as the node self sees it. joining means that it is waiting for its vote.
func (st *memberState) health(self xPeer, joining bool) (healthy bool, problem string) {
	switch {
	case !st.up || time.Since(st.contact) >= silentAfter:
		return false, st.problem
	case st.hello.Forgot:
		return false, "it has lost data and stays out of the cluster until a leader admits it again"
	case st.trouble != "":
		return false, st.trouble
	case st.behind > 0 && time.Since(st.late) > silentAfter:
		return false, fmt.Sprintf("it is %d log entries behind", st.behind)
	case !st.connects():
		return true, fmt.Sprintf("it cannot connect to %s at %s", self.ID, self.Addr)
	case st.echoes.flap():
		return true, fmt.Sprintf("its answers to %s were late or lost several times within %s; check the network between them, and the load of both", self.ID, flapsWithin)
	case joining:
		return true, "it gets its vote once it has caught up"
	}
	return true, st.problem
}
