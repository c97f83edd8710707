package liveness

import (
	"context"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// standing is what a member has said on the current connection. An earlier one may have led to another process.
type standing struct {
	asked      time.Time // for the latest answer; zero before the first
	cannotLead string
	committed  uint64
	pace       CatchUpTracker // only for an earlier release, which does not judge itself
}

// IneligibleReason returns why the member could not take over, or "".
func (st *Member) IneligibleReason() string {
	if st.standing.asked.IsZero() {
		return "it has yet to report whether it has caught up"
	}
	return st.standing.cannotLead
}

// CommitIndex returns how far the log of a leader is committed, or 0 if it cannot be asked. ok is false while the
// first answer is on its way.
func (st *Member) CommitIndex() (index uint64, ok bool) {
	if !st.Up {
		return 0, st.down || !st.LastContact.IsZero()
	}
	return st.standing.committed, !st.standing.asked.IsZero()
}

// ConnectionToken returns a value that changes whenever this node connects to the member.
func (st *Member) ConnectionToken() <-chan struct{} { return st.reconnected }

// RefreshEligibility updates what is known about a member's fitness, ahead of the next poll.
func (m *Monitor) RefreshEligibility(ctx context.Context, id string) {
	st, _ := m.Member(id)
	if !st.Up {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, EchoInterval)
	defer cancel()
	asked := time.Now()
	if r, err := m.peers.Call(ctx, st.peer, "Position", wire.Request{Fitness: true}); err == nil {
		m.recordFitness(ctx, &st, asked, r)
	}
}

// recordFitness records the answer to a poll. before is a copy of the member from the time of the question.
func (m *Monitor) recordFitness(ctx context.Context, before *Member, asked time.Time, r wire.Reply) {
	next := standing{asked: asked, cannotLead: r.CannotLead, pace: before.standing.pace}
	if r.Fitness != nil {
		next.committed = r.Fitness.Committed
	} else {
		m.judge(ctx, before, r.Index, &next.pace)
		next.cannotLead, next.committed = next.pace.Problem(), r.Index
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if st := m.members[before.peer.ID]; st != nil && st.reconnected == before.reconnected && !asked.Before(st.standing.asked) {
		st.standing, st.Eligibility = next, r.Fitness
		st.Warning = r.Warning
	}
}

// judge notes the pace of a member of an earlier release. Only its hello says what it has applied, and that takes a new
// connection. So once it has caught up, the end of its log stands in for that.
func (m *Monitor) judge(ctx context.Context, st *Member, stored uint64, pace *CatchUpTracker) {
	committed := m.node.Raft.CommitIndex()
	switch {
	case committed == 0: // this node has just started itself
	case pace.CaughtUp():
		pace.Observe(stored, committed)
	case st.Hello.Applied >= committed:
		pace.Observe(st.Hello.Applied, committed)
	default:
		if h, err := m.Probe(ctx, st.peer); err == nil {
			pace.Observe(h.Applied, committed)
		}
	}
}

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
