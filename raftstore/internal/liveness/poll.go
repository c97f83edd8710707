package liveness

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// pollPosition records the member's log position, so that data loss is detected if it comes back with a
// shorter log, and compares the position with the commit index of the previous poll.
func (m *Monitor) pollPosition(connected context.Context, st *Member, committed uint64) {
	ctx, cancel := context.WithTimeout(connected, EchoInterval)
	defer cancel()
	before, _ := m.Member(st.peer.ID)
	asked := time.Now()
	r, err := m.peers.Call(ctx, st.peer, "Position", wire.Request{Fitness: true})
	defer m.checkLink(connected, st, errors.Is(err, context.DeadlineExceeded))
	if err != nil {
		return
	}
	answered := time.Now()
	st.link.ObserveRoundTrip(answered.Sub(asked))
	m.cfg.OnPoll(st.peer.ID, r, answered.Sub(asked))
	m.Positions.Record(st.peer.ID, format.Position{Term: r.Term, Index: r.Index})
	m.recordFitness(ctx, &before, asked, r)
	m.mu.Lock()
	defer m.mu.Unlock()
	st.LastPoll, st.stallsForIt = r, slices.Contains(r.Stalled, m.node.ID)
	st.clock = readClock(r.ClockMs, asked.Add(answered.Sub(asked)/2))
	switch {
	case r.Index >= committed:
		st.behind, st.late = 0, time.Time{}
	case st.late.IsZero():
		st.late = time.Now()
		fallthrough
	default:
		st.behind = committed - r.Index
	}
}

// checkLink follows each poll. A link is suspect if appends fail on it, or if its member is at either end of a link that stalls. If the
// fault is at this member, all links to it have it, and the node that notices it first must not seem worse off than the others.
func (m *Monitor) checkLink(connected context.Context, st *Member, timedOut bool) {
	suspect := m.cfg.AppendsFailing(st.peer.ID)
	m.mu.Lock()
	silent := timedOut && !st.echoes.due.IsZero()
	suspect = suspect || len(st.LastPoll.Stalled) > 0
	for _, other := range m.members {
		suspect = suspect || (other.Up && slices.Contains(other.LastPoll.Stalled, st.peer.ID))
	}
	m.mu.Unlock()
	if silent {
		st.link.ObserveSilence()
	} else {
		st.link.ObservePoll(connected, timedOut, suspect)
	}
}

// HasLog reports whether a member is up, and is known to have the log up to end.
func (m *Monitor) HasLog(id string, end format.Position) bool {
	st, _ := m.Member(id)
	return st.Up && !m.Positions.Of(id).Before(end)
}

// LogPositions records the latest known log position of each other node.
type LogPositions struct {
	mu   sync.Mutex
	logs map[string]format.Position
}

// Record notes that a node's log reaches p, unless a later position is known.
func (l *LogPositions) Record(id string, p format.Position) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logs[id].Before(p) {
		l.logs[id] = p
	}
}

// Of returns a node's position, or zero if none is known.
func (l *LogPositions) Of(id string) format.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.logs[id]
}
