package liveness

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// After each echo, the Monitor polls the member with the Position call. The poll uses the RPC connection, so it also
// reveals whether that connection has stalled while the small echoes still get through.

// pollPosition polls a member, and records its response. The log position is kept in Positions, so that a loss of data
// is detected if the member comes back with a shorter log.
//
// connected ends with the liveness connection. committed is this node's commit index after the previous poll, which a
// healthy member has reached by now.
func (m *Monitor) pollPosition(connected context.Context, member *Member, committed uint64) {
	ctx, cancel := context.WithTimeout(connected, EchoInterval)
	defer cancel()
	before, _ := m.Member(member.peer.ID)
	asked := time.Now()
	r, err := m.peers.Call(ctx, member.peer, "Position", peerrpc.Request{Fitness: true})
	defer m.checkLink(connected, member, errors.Is(err, context.DeadlineExceeded))
	if err != nil {
		return
	}
	responded := time.Now()
	member.link.ObserveRoundTrip(responded.Sub(asked))
	m.cfg.OnPoll(member.peer.ID, r, responded.Sub(asked))
	m.Positions.Record(member.peer.ID, format.Position{Term: r.Term, Index: r.Index})
	m.recordEligibility(&before, asked, r)
	m.mu.Lock()
	defer m.mu.Unlock()
	member.LastPoll = r
	member.inboundStalled = slices.Contains(r.Stalled, m.node.ID)
	// Assume that the member has read its clock halfway through the round trip.
	member.clock = readClock(r.ClockMs, asked.Add(responded.Sub(asked)/2))
	switch {
	case r.Index >= committed:
		member.behind, member.behindSince = 0, time.Time{}
	case member.behindSince.IsZero():
		member.behindSince = time.Now()
		fallthrough
	default:
		member.behind = committed - r.Index
	}
}

// checkLink passes the outcome of a poll on to the member's peerrpc.Link, and tells it whether to probe the link.
//
// The link is suspect if appends fail on it, or if the member is at either end of another link that has stalled. If the
// member is at fault, all links to it are affected, and the node that happens to notice that first must not seem worse
// off than the others.
func (m *Monitor) checkLink(connected context.Context, member *Member, timedOut bool) {
	suspect := m.cfg.AppendsFailing(member.peer.ID)
	m.mu.Lock()
	// If the echo is outstanding too, the member is unreachable altogether.
	silent := timedOut && !member.echoes.outstandingSince.IsZero()
	suspect = suspect || len(member.LastPoll.Stalled) > 0
	for _, other := range m.members {
		suspect = suspect || (other.Up && slices.Contains(other.LastPoll.Stalled, member.peer.ID))
	}
	m.mu.Unlock()
	if silent {
		member.link.ObserveSilence()
	} else {
		member.link.ObservePoll(connected, timedOut, suspect)
	}
}

// HasLog reports whether a member is up, and is known to have the log up to end.
func (m *Monitor) HasLog(id string, end format.Position) bool {
	member, _ := m.Member(id)
	return member.Up && !m.Positions.Of(id).Before(end)
}

// LogPositions records the latest known log position of each other node, from polls and from acknowledged appends. It
// is safe for concurrent use.
type LogPositions struct {
	mu   sync.Mutex
	logs map[string]format.Position
}

// Record records that the log of the node id has reached p, unless a later position is already known.
func (l *LogPositions) Record(id string, p format.Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.logs[id] = l.logs[id].Max(p)
}

// Of returns a node's position, or zero if none is known.
func (l *LogPositions) Of(id string) format.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.logs[id]
}
