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
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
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
	reconnected     chan struct{} // closed and replaced with each new connection

	// The results of echoes and polls.
	behind         uint64     // how many entries it lacked of those that were committed a poll earlier
	behindSince    time.Time  // when behind last rose from 0; zero while behind is 0
	LastPoll       wire.Reply // the member's latest response to a poll
	clock          clockReading
	echoes         echoTracker
	link           *peerrpc.Link // shared by all copies
	inboundStalled bool          // it says that its large messages to this node do not get through
	Warning        string        // what it says needs attention
	Eligibility    *wire.Fitness // nil before its first response, and for releases before 0.7.0
	report         eligibilityReport
}

// InboundActive reports whether the member can connect to this node.
func (m *Member) InboundActive() bool { return time.Since(m.lastInbound) < SilenceTimeout }

// FullyConnected reports whether this node and the member could serve each other: both can connect, and large messages get through.
func (m *Member) FullyConnected() bool { return m.Up && m.InboundActive() && !m.LinkStalled() }

// LinkStalled reports whether either end has found that large messages between this node and the member do not get through.
func (m *Member) LinkStalled() bool { return m.OutboundStalled() || m.inboundStalled }

// OutboundStalled reports whether this node has found that large messages to the member, or their responses, do not get
// through.
func (m *Member) OutboundStalled() bool { return m.link.Stalled() }

// CouldVote reports whether the member responds, has its data, and has reported no problem. Its log may be behind.
func (m *Member) CouldVote() bool { return m.Up && !m.Hello.LostData && m.LastPoll.Detail == "" }

// PollIsFresh reports whether the member has recently responded to a poll, so that LastPoll is current.
func (m *Member) PollIsFresh() bool { return time.Since(m.report.asked) < SilenceTimeout }

// CannotWrite reports whether the member has said that it cannot write its log.
func (m *Member) CannotWrite() bool {
	return strings.Contains(m.LastPoll.Detail, errs.CannotWritePrefix)
}

// ClockAhead returns how far the member's wall clock is ahead of a clock that currently reads now, or 0 if that is unknown.
func (m *Member) ClockAhead(now time.Time) time.Duration { return m.clock.aheadOf(now) }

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

// echoTracker detects a flapping link from late or missing echoes. Raft copes with such a link, but every command that
// hits a gap has to wait it out.
type echoTracker struct {
	outstandingSince time.Time    // when the oldest echo without a response was sent, or zero
	gaps             [3]time.Time // when the latest gaps ended, newest first
}

const (
	// lateEcho is longer than a normal round trip, even on a busy machine or over a long distance.
	lateEcho = time.Second
	// flappingWindow is the period within which three gaps count as flapping.
	flappingWindow = 30 * time.Second
)

func (e *echoTracker) recordSent() {
	if e.outstandingSince.IsZero() {
		e.outstandingSince = time.Now()
	}
}

// recordEnd records a response, or that the connection broke. Either counts as a gap if an echo was outstanding, and
// has come late or is lost.
func (e *echoTracker) recordEnd(broke bool) {
	if !e.outstandingSince.IsZero() && (broke || time.Since(e.outstandingSince) > lateEcho) {
		e.gaps = [...]time.Time{time.Now(), e.gaps[0], e.gaps[1]}
	}
	e.outstandingSince = time.Time{}
}

// isFlapping reports whether there were three gaps within flappingWindow.
func (e *echoTracker) isFlapping() bool { return time.Since(e.gaps[len(e.gaps)-1]) < flappingWindow }

// clockReading is a sample of a member's wall clock. Raft needs no synchronized clocks, but applications may, so
// members report their time to each other. The reading is zero if the member's release doesn't report one.
type clockReading struct {
	reported time.Time
	at       time.Time // when it was sampled, on this node's monotonic clock, which adjustments don't affect
}

// readClock returns the reading for a member's Unix time in milliseconds, which is 0 if the member has reported none.
func readClock(theirMs int64, at time.Time) (r clockReading) {
	if theirMs != 0 {
		r = clockReading{time.UnixMilli(theirMs), at}
	}
	return r
}

// aheadOf returns how far the member's clock is ahead of a clock that currently reads now.
func (r clockReading) aheadOf(now time.Time) time.Duration {
	if r.reported.IsZero() {
		return 0
	}
	return r.reported.Add(time.Since(r.at)).Sub(now)
}
