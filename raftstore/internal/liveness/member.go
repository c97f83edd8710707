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

// Member is what this node knows about another member. It outlives connections.
type Member struct {
	peer        raftnode.Peer
	cancel      context.CancelFunc
	Hello       Hello     // the latest one; empty before the first
	process     string    // its incarnation; empty if the last known process died and no new one was seen
	LastContact time.Time // its latest hello or echo
	incoming    time.Time // last activity on its connection to this node
	Up          bool      // this node's connection to it is open
	down        bool      // the latest dial failed
	problem     string
	reconnected chan struct{} // closed and replaced with each new connection
	// Results of the latest poll: behind is how many entries it lacked of those committed a poll earlier, and late is
	// when it first fell behind.
	behind      uint64
	late        time.Time
	LastPoll    wire.Reply // its answer
	clock       clockReading
	echoes      echoes
	link        *peerrpc.Link
	stallsForIt bool // it says that its large messages to this node do not get through
	Warning     string
	Eligibility *wire.Fitness // nil for an earlier release
	standing    standing
}

// InboundActive reports whether the member can connect to this node.
func (st *Member) InboundActive() bool { return time.Since(st.incoming) < SilenceTimeout }

// FullyConnected reports whether this node and the member could serve each other: both can connect, and large messages get through.
func (st *Member) FullyConnected() bool { return st.Up && st.InboundActive() && !st.LinkStalled() }

// LinkStalled is like Stalls, but also counts the member's findings.
func (st *Member) LinkStalled() bool { return st.OutboundStalled() || st.stallsForIt }

// OutboundStalled reports whether this node has found that large messages to the member, or their answers, do not get through.
func (st *Member) OutboundStalled() bool { return st.link.Stalled() }

// CouldVote reports whether the member answers, has its data, and has reported no problem. It may be behind.
func (st *Member) CouldVote() bool { return st.Up && !st.Hello.LostData && st.LastPoll.Detail == "" }

// PollIsFresh says whether the member's answers to polls arrive, so that Poll is current.
func (st *Member) PollIsFresh() bool { return time.Since(st.standing.asked) < SilenceTimeout }

// CannotWritePrefix reports whether the member has said that it cannot write its log.
func (st *Member) CannotWrite() bool {
	return strings.Contains(st.LastPoll.Detail, errs.CannotWritePrefix)
}

// ClockAhead returns how far the member's wall clock is ahead of one that reads now, or 0 if unknown.
func (st *Member) ClockAhead(now time.Time) time.Duration { return st.clock.aheadOf(now) }

// ProblemJoining is the problem of a member that is waiting for its vote.
const ProblemJoining = "it gets its vote once it has caught up"

// Health describes the member as the node self sees it. joining means that it is waiting for its vote.
func (st *Member) Health(self raftnode.Peer, joining bool) (healthy bool, problem string) {
	switch {
	case !st.Up || time.Since(st.LastContact) >= SilenceTimeout:
		return false, st.problem
	case st.Hello.LostData:
		return false, "it has lost data and stays out of the cluster until a leader admits it again"
	case st.LastPoll.Detail != "":
		return false, st.LastPoll.Detail
	case st.LinkStalled():
		return false, fmt.Sprintf("large messages between it and %s get lost, although small ones arrive; check the MTU", self.ID)
	case st.behind >= format.MinIndexGap && time.Since(st.late) > SilenceTimeout:
		return false, "it has yet to receive a snapshot"
	case st.behind > 0 && time.Since(st.late) > SilenceTimeout:
		return false, fmt.Sprintf("it is %d log entries behind", st.behind)
	case !st.InboundActive():
		return true, fmt.Sprintf("it cannot connect to %s at %s", self.ID, self.Addr)
	case st.echoes.flapping():
		return true, fmt.Sprintf("its answers to %s were late or lost several times within %s; check the network between them, and the load of both", self.ID, flapsWithin)
	case joining:
		return true, ProblemJoining
	}
	return true, st.problem
}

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

// Raft needs no synchronized clocks, but applications may, so members report their time to each other.

// clockReading is a sample of a member's clock. It is zero if the member's release doesn't report one.
type clockReading struct {
	shown time.Time
	at    time.Time // when it was sampled, on our monotonic clock, which adjustments don't affect
}

func readClock(theirMs int64, at time.Time) (r clockReading) {
	if theirMs != 0 {
		r = clockReading{time.UnixMilli(theirMs), at}
	}
	return r
}

// aheadOf returns how far the member's clock is ahead of a clock that currently reads now.
func (r clockReading) aheadOf(now time.Time) time.Duration {
	if r.shown.IsZero() {
		return 0
	}
	return r.shown.Add(time.Since(r.at)).Sub(now)
}
