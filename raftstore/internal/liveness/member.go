package liveness

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// Member is what this node knows about another member. It outlives individual connections, but not a change of the
// member's address.
//
// The Monitor updates its own Members under Monitor.mu, and hands out copies, which need no lock. The zero value
// describes a member that is down.
type Member struct {
	peer   raftnode.Peer
	cancel context.CancelFunc // ends the member's stayConnected

	// The state of the liveness connections.
	Hello           Hello         // the latest one; zero before the first
	liveIncarnation string        // identifies the member's process; "" from its known death until a new one is seen
	LastContact     time.Time     // when its latest hello or echo arrived
	lastInbound     time.Time     // the latest activity on its connection to this node
	Up              bool          // this node's connection to it is open
	dialFailed      bool          // this node's latest dial has failed
	problem         string        // the error of that dial, or a mismatch of the timers
	refusal         error         // set if its latest hello was below the Floor
	reconnected     chan struct{} // closed and replaced with each new connection

	// The results of echoes and polls.
	behind         uint64        // how many entries it lacked of those that were committed a poll earlier
	behindSince    time.Time     // when behind last rose from 0; zero while behind is 0
	LastPoll       peerrpc.Reply // the member's latest response to a poll
	clock          clockReading
	echoes         echoTracker
	link           *peerrpc.Link    // shared by all copies
	inboundStalled bool             // it says that its large messages to this node do not get through
	Warning        string           // what it says needs attention
	Eligibility    *peerrpc.Fitness // nil before its first response
	report         eligibilityReport
}

// MayBeUp reports whether the member is up, or this node has lost its connection, and no new dial has failed yet.
func (m *Member) MayBeUp() bool { return m.Up || (m.Hello.ID != "" && !m.dialFailed) }

// InboundActive reports whether the member can connect to this node.
func (m *Member) InboundActive() bool { return time.Since(m.lastInbound) < SilenceTimeout }

// FullyConnected reports whether this node and the member could serve each other: both can connect, and large messages get through.
func (m *Member) FullyConnected() bool { return m.Up && m.InboundActive() && !m.LinkStalled() }

// LinkStalled reports whether either end has found that large messages between this node and the member do not get through.
func (m *Member) LinkStalled() bool { return m.OutboundStalled() || m.inboundStalled }

// OutboundStalled reports whether this node has found that large messages to the member, or their responses, do not get
// through.
func (m *Member) OutboundStalled() bool { return m.link.Stalled() }

// CouldVote reports whether the member responds, has its data, and has reported no problem that keeps it from serving. Its
// log may be behind.
func (m *Member) CouldVote() bool {
	return m.Up && !m.Hello.LostData && (m.LastPoll.Detail == "" || m.LastPoll.Harmless)
}

// PollIsFresh reports whether the member has recently responded to a poll, so that LastPoll is current.
func (m *Member) PollIsFresh() bool { return time.Since(m.report.askedAt) < SilenceTimeout }

// CannotWrite reports whether the member has said that it cannot write its log.
func (m *Member) CannotWrite() bool {
	if m.LastPoll.Disk == 0 { // release 0.9.0 sends only the text of its problem
		return strings.Contains(m.LastPoll.Detail, errs.CannotWritePrefix)
	}
	return m.LastPoll.Disk == peerrpc.DiskFails
}

// ClockAhead returns how far the member's wall clock is ahead of a clock that currently reads now, or 0 if that is unknown.
func (m *Member) ClockAhead(now time.Time) time.Duration { return m.clock.aheadOf(now) }

// unansweredTimeout is how long a healthy member may leave its polls unanswered. It leaves time to find a stalled link first.
const unansweredTimeout = 2 * SilenceTimeout

// ProblemJoining is the problem that Health returns for a member that is waiting for its vote.
const ProblemJoining = "it gets its vote once it has caught up"

// Health reports whether the member is healthy as seen from the node self, and describes its most serious problem, if
// any. A healthy member can have a minor problem. joining means that the member is waiting for its vote.
func (m *Member) Health(self raftnode.Peer, joining bool) (healthy bool, problem string) {
	switch {
	case !m.Up || time.Since(m.LastContact) >= SilenceTimeout:
		return false, m.problem
	case m.Hello.LostData:
		return false, "it has lost data and stays out of the cluster until a leader admits it again"
	case m.LastPoll.Detail != "":
		return false, m.LastPoll.Detail
	case m.LinkStalled():
		return false, fmt.Sprintf("large messages between it and %s get lost, although small ones arrive; check the MTU", self.ID)
	case !m.report.askedAt.IsZero() && time.Since(m.report.askedAt) > unansweredTimeout:
		return false, "it is connected, but does not say how it is; check its log, or restart it"
	case m.behind >= format.MinIndexGap && time.Since(m.behindSince) > SilenceTimeout: // skipped indexes are not entries
		return false, "it has yet to receive a snapshot"
	case m.behind > 0 && time.Since(m.behindSince) > SilenceTimeout:
		return false, fmt.Sprintf("it is %d log entries behind", m.behind)
	case !m.InboundActive():
		return true, fmt.Sprintf("it cannot connect to %s at %s", self.ID, self.Addr)
	case m.echoes.isFlapping():
		return true, fmt.Sprintf(
			"its answers to %s were late or lost several times within %s; check the network between them, and the load of both",
			self.ID, flappingWindow)
	case joining:
		return true, ProblemJoining
	}
	return true, m.problem
}
