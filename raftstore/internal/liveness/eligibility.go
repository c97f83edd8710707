package liveness

import (
	"context"
	"fmt"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
)

// A member is eligible for leadership if it keeps up with the log, and passes the program's own checks. Each node
// assesses itself, and reports the result when it is polled.

// eligibilityReport is what a member has said about itself on the current liveness connection. It is reset with each
// new connection, because the previous one may have led to another process.
type eligibilityReport struct {
	askedAt          time.Time // when the request for this report was sent; zero before the first response
	ineligibleReason string    // "" if the member is eligible
	committed        uint64    // the member's commit index
}

// IneligibleReason returns why the member could not take over as the leader, or "" if it could.
func (m *Member) IneligibleReason() string {
	if m.report.askedAt.IsZero() {
		return "it has yet to report whether it has caught up"
	}
	return m.report.ineligibleReason
}

// CommitIndex returns the commit index that the member, normally the leader, has last reported, or 0 if it is down. ok
// is false while the result of the first dial, or the first response on a connection, is still outstanding.
func (m *Member) CommitIndex() (index uint64, ok bool) {
	if !m.Up {
		return 0, m.dialFailed || !m.LastContact.IsZero()
	}
	return m.report.committed, !m.report.askedAt.IsZero()
}

// ConnectionToken returns a value that changes whenever this node connects to the member. It is only meant to be compared.
func (m *Member) ConnectionToken() <-chan struct{} { return m.reconnected }

// RefreshEligibility asks the member id for its eligibility ahead of the next poll, and waits up to EchoInterval for
// the response. It does nothing if the member is down.
func (m *Monitor) RefreshEligibility(ctx context.Context, id string) {
	member, _ := m.Member(id)
	if !member.Up {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, EchoInterval)
	defer cancel()
	asked := time.Now()
	if r, err := m.peers.AskFitness(ctx, member.peer); err == nil {
		m.recordEligibility(&member, asked, r)
	}
}

// ConfirmEligibility is like RefreshEligibility, but discards the member's previous report if no new one arrives.
func (m *Monitor) ConfirmEligibility(ctx context.Context, id string) {
	began := time.Now()
	m.RefreshEligibility(ctx, id)
	m.mu.Lock()
	defer m.mu.Unlock()
	if member := m.members[id]; member != nil && member.report.askedAt.Before(began) {
		member.report = eligibilityReport{}
	}
}

// recordEligibility records the eligibility in the response r. asked is when the request was sent, and before is a copy
// of the member from that time.
func (m *Monitor) recordEligibility(before *Member, asked time.Time, r peerrpc.Reply) {
	if r.Fitness == nil { // the member has been replaced by one below the Floor
		return
	}
	next := eligibilityReport{askedAt: asked, ineligibleReason: r.CannotLead, committed: r.Fitness.Committed}
	m.mu.Lock()
	defer m.mu.Unlock()
	// Drop the response if the member has reconnected since, or if a later request has overtaken it.
	if member := m.members[before.peer.ID]; member != nil && member.reconnected == before.reconnected && !asked.Before(member.report.askedAt) {
		member.report, member.Eligibility = next, r.Fitness
		member.Warning = r.Warning
	}
}

// CatchUpTracker tells whether a node keeps up with the log. Under load, no node has applied everything that is
// committed. So the tracker sets the current commit index as a target, and the node keeps up as long as it reaches each
// target within SilenceTimeout.
//
// The zero value describes a node that has yet to catch up. A CatchUpTracker is not safe for concurrent use.
type CatchUpTracker struct {
	caughtUp    bool
	lag         uint64 // committed minus applied, at the latest observation
	target      uint64 // the commit index at targetSetAt
	targetSetAt time.Time
}

// Observe records the node's applied index and the cluster's commit index. Once the node has reached the target,
// committed becomes the next one.
func (t *CatchUpTracker) Observe(applied, committed uint64) {
	t.lag = committed - min(applied, committed)
	inTime := time.Since(t.targetSetAt) < SilenceTimeout
	if applied < min(t.target, committed) {
		t.caughtUp = t.caughtUp && inTime
		return
	}
	t.caughtUp = t.lag == 0 || inTime
	t.target, t.targetSetAt = committed, time.Now()
}

// CaughtUp reports whether the node has caught up, and has not fallen behind since.
func (t *CatchUpTracker) CaughtUp() bool { return t.caughtUp }

// Problem describes how far the node is behind, or returns "" if it keeps up.
func (t *CatchUpTracker) Problem() string {
	switch {
	case t.caughtUp:
		return ""
	case t.lag == 0, t.lag >= format.MinIndexGap: // skipped indexes are not entries
		return "it has yet to catch up with the log"
	}
	return fmt.Sprintf("it has yet to catch up with the log, and to apply %d of its entries", t.lag)
}
