package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// A leadership transfer follows section 3.10 of Ongaro's thesis. Raft's own is not used, because it refuses commands while it waits for
// a follower that lags, and goes on refusing them after it has failed (https://github.com/hashicorp/raft/issues/696).

const (
	// maxTransferStep limits how long each of the two steps of a transfer refuses commands. The election timeout grows with the
	// slowest disk, which may be neither the leader's nor its successor's.
	maxTransferStep = 5 * time.Second
	transferPoll    = 200 * time.Microsecond
)

var errTransferTimeout = errors.New("leadership transfer timeout")

// awaitSuccessor waits until the voter toID has the whole log, and accepts commands meanwhile. If toID is empty, it prefers the
// voters that could lead. Failing that, any will do, because a leader that cannot do its work still accepts commands.
func (su *succession) awaitSuccessor(ctx context.Context, toID string) (raft.Server, error) {
	var fit []string
	if toID == "" {
		if fit = su.fitVoters(); len(fit) == 0 {
			su.CheckMembers(ctx)
			fit = su.fitVoters()
		}
	}
	if len(fit) > 0 {
		if to, found := su.awaitUpToDate(ctx, func(id string) bool { return slices.Contains(fit, id) }); found {
			return to, nil
		}
	}
	if to, found := su.awaitUpToDate(ctx, func(id string) bool { return toID == "" || id == toID }); found {
		return to, nil
	}
	if !su.IsLeader() {
		return raft.Server{}, su.node.NotLeaderError()
	}
	return raft.Server{}, fmt.Errorf("%s does not respond or lacks log entries", cmp.Or(toID, "every other voter"))
}

// awaitUpToDate waits for an election timeout until one of the wanted voters has the log as it is now.
func (su *succession) awaitUpToDate(ctx context.Context, wanted func(id string) bool) (_ raft.Server, found bool) {
	ctx, cancel := context.WithTimeout(ctx, su.election.Timeout())
	defer cancel()
	end := su.node.Position()
	for more := true; more && su.IsLeader(); more = retry.Sleep(ctx, time.Millisecond) {
		for _, v := range su.node.Voters() {
			if wanted(string(v.ID)) && su.liveness.HasLog(string(v.ID), end) && !su.transport.LastSendFailed(v.ID) {
				return v, true
			}
		}
	}
	return raft.Server{}, false
}

// fitVoters returns the other voters that could lead, by their latest reports. If some of them have all of this node's
// checked duties, it returns only those.
func (su *succession) fitVoters() []string {
	var fit, best []string
	duties := su.duties.current().unfinished()
	for _, srv := range su.node.Voters() {
		m := su.reporter.member(srv)
		if m.ID == su.cfg.NodeID || !m.Healthy || m.CannotLead != "" || su.verifier.findings.of(m.ID) != "" {
			continue
		}
		fit = append(fit, m.ID)
		st, _ := su.liveness.Member(m.ID)
		lacks := func(d *Duty) bool { return st.Eligibility == nil || !slices.Contains(st.Eligibility.Duties, d.Name) }
		if !slices.ContainsFunc(duties, lacks) {
			best = append(best, m.ID)
		}
	}
	if len(best) > 0 {
		return best
	}
	return fit
}

// transferTo refuses commands until a voter has the whole log, and then has it campaign. It returns raft's errors.
func (su *succession) transferTo(to raft.Server) error {
	term, limit := su.node.Leadership.View().Term, min(su.election.Timeout(), maxTransferStep)
	abort, ok := su.node.BeginTransfer(term)
	switch {
	case ok:
		defer abort()
	case su.IsLeader():
		return raft.ErrLeadershipTransferInProgress
	}
	for began := time.Now(); ok && su.node.IsLeaderInTerm(term); time.Sleep(transferPoll) {
		// Commands in flight may have yet to reach the log. But they may also be waiting for a state machine that hangs.
		drained := su.proposer.awaited.Load() == 0 || time.Since(began) > limit/2
		if drained && su.liveness.HasLog(string(to.ID), format.Position{Term: term, Index: su.node.Raft.LastIndex()}) {
			return su.awaitElection(raftnode.PeerOf(to), term, limit)
		}
		if time.Since(began) > limit {
			return errTransferTimeout
		}
	}
	return raft.ErrNotLeader
}

// awaitElection tells a voter to campaign, and succeeds if that ends this node's term. Even then it waits for the next
// leader, up to limit, because a node that is about to close may be needed for its vote.
func (su *succession) awaitElection(to raftnode.Peer, term uint64, limit time.Duration) error {
	ctx, fail := context.WithCancelCause(context.Background())
	defer time.AfterFunc(limit, func() { fail(errTransferTimeout) }).Stop()
	su.node.Background.Go(func() {
		if err := su.transport.SendTimeoutNow(to); err != nil {
			fail(err)
		}
	})
	replaced, release := su.node.UntilDeposed(ctx, su.cfg.NodeID)
	defer release()
	<-replaced.Done()
	if su.node.IsLeaderInTerm(term) || su.node.Leadership.View().State == raftnode.Closed {
		return cmp.Or(context.Cause(ctx), raft.ErrRaftShutdown)
	}
	return nil
}
