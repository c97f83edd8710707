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
func (s *Store) awaitSuccessor(ctx context.Context, toID string) (raft.Server, error) {
	var fit []string
	if toID == "" {
		if fit = s.fitVoters(); len(fit) == 0 {
			s.CheckMembers(ctx)
			fit = s.fitVoters()
		}
	}
	if len(fit) > 0 {
		if to, found := s.awaitUpToDate(ctx, func(id string) bool { return slices.Contains(fit, id) }); found {
			return to, nil
		}
	}
	if to, found := s.awaitUpToDate(ctx, func(id string) bool { return toID == "" || id == toID }); found {
		return to, nil
	}
	if !s.IsLeader() {
		return raft.Server{}, s.node.NotLeader()
	}
	return raft.Server{}, fmt.Errorf("%s does not respond or lacks log entries", cmp.Or(toID, "every other voter"))
}

// awaitUpToDate waits for an election timeout until one of the wanted voters has the log as it is now.
func (s *Store) awaitUpToDate(ctx context.Context, wanted func(id string) bool) (_ raft.Server, found bool) {
	ctx, cancel := context.WithTimeout(ctx, s.election.Timeout())
	defer cancel()
	end := s.node.Position()
	for more := true; more && s.IsLeader(); more = retry.Sleep(ctx, time.Millisecond) {
		for _, v := range s.node.Voters() {
			if wanted(string(v.ID)) && s.liveness.HasLog(string(v.ID), end) && !s.transport.Failing(v.ID) {
				return v, true
			}
		}
	}
	return raft.Server{}, false
}

// fitVoters returns the other voters that could lead, by their latest reports. If some of them have all of this node's
// checked duties, it returns only those.
func (s *Store) fitVoters() []string {
	var fit, best []string
	duties := s.duties.current().unfinished()
	for _, srv := range s.node.Voters() {
		m := s.member(srv)
		if m.ID == s.cfg.NodeID || !m.Healthy || m.CannotLead != "" || s.findings.of(m.ID) != "" {
			continue
		}
		fit = append(fit, m.ID)
		st, _ := s.liveness.Member(m.ID)
		lacks := func(d *Duty) bool { return st.Fitness == nil || !slices.Contains(st.Fitness.Duties, d.Name) }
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
func (s *Store) transferTo(to raft.Server) error {
	term, limit := s.node.Leadership.View().Term, min(s.election.Timeout(), maxTransferStep)
	abort, ok := s.node.BeginTransfer(term)
	switch {
	case ok:
		defer abort()
	case s.IsLeader():
		return raft.ErrLeadershipTransferInProgress
	}
	for began := time.Now(); ok && s.node.LeadsIn(term); time.Sleep(transferPoll) {
		// Commands in flight may have yet to reach the log. But they may also be waiting for a state machine that hangs.
		drained := s.awaited.Load() == 0 || time.Since(began) > limit/2
		if drained && s.liveness.HasLog(string(to.ID), format.Position{Term: term, Index: s.node.Raft.LastIndex()}) {
			return s.awaitElection(raftnode.PeerOf(to), term, limit)
		}
		if time.Since(began) > limit {
			return errTransferTimeout
		}
	}
	return raft.ErrNotLeader
}

// awaitElection tells a voter to campaign, and succeeds if that ends this node's term. Even then it waits for the next
// leader, up to limit, because a node that is about to close may be needed for its vote.
func (s *Store) awaitElection(to raftnode.Peer, term uint64, limit time.Duration) error {
	ctx, fail := context.WithCancelCause(context.Background())
	defer time.AfterFunc(limit, func() { fail(errTransferTimeout) }).Stop()
	s.node.Background.Go(func() {
		if err := s.transport.StartElection(to); err != nil {
			fail(err)
		}
	})
	replaced, release := s.node.UntilDeposed(ctx, s.cfg.NodeID)
	defer release()
	<-replaced.Done()
	if s.node.LeadsIn(term) || s.node.Leadership.View().State == raftnode.Closed {
		return cmp.Or(context.Cause(ctx), raft.ErrRaftShutdown)
	}
	return nil
}
