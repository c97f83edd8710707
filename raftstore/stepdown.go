package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// A handover needs a leader that can still write and replicate. One that cannot steps down instead, and then tells the
// follower with the longest log to campaign, so that the cluster need not wait for a timer.

// diskFailed is called after each failed append. A leader steps down.
func (s *Store) diskFailed(err error) {
	term := s.node.Leadership.View().Term
	led := s.node.StepDown(term, err)
	level := slog.LevelError
	if s.diskErrors.SeenRecently("") { // the leader keeps sending, and Status keeps reporting it
		level = slog.LevelDebug
	}
	s.log.Log(context.Background(), level, "raftstore: write to the raft log failed", "leader", led, "error", err)
	if !led || !s.node.Gate.Enter() {
		return
	}
	end := s.node.Position()
	if w := s.node.PendingWrite(); w != nil { // it counts in a vote
		end.Index = w.Last()
	}
	s.node.Background.Go(func() {
		defer s.node.Gate.Leave()
		// The followers may still be writing the same entries. One that lacks them would not get the others' votes.
		time.Sleep(min(2*s.storage.Log.Syncs.Expected(), s.cfg.Profile.Heartbeat/2))
		if err := s.nameSuccessor(term, end); err != nil {
			s.log.Warn("raftstore: could not hand leadership over after a disk failure", "error", err)
		}
	})
}

// mayGiveWay reports whether a stall may be this leader's fault: its appends keep failing, but the other voters could elect
// one of themselves.
func (s *Store) mayGiveWay() bool { return !s.canReplicateToMajority() && len(s.electableVoters()) > 0 }

// giveWay ends a term in which commits have stalled. With the longest log, the node would win again, so it defers its candidacy.
func (s *Store) giveWay(term uint64, why string) {
	s.leader.gaveWay.Store(new(time.Now()))
	if !s.node.StepDown(term, fmt.Errorf("%w: the leader has stepped down, because %s", raft.ErrLeadershipLost, why)) {
		return
	}
	s.leader.stall.Store(nil)
	s.log.Error("raftstore: stepping down, because the log does not reach the other voters; check the network and its MTU", "why", why)
	if err := s.nameSuccessor(term, format.Position{}); err != nil { // the others need no vote from this node
		s.log.Warn("raftstore: could not start an election; waiting for the timers instead", "error", err)
	}
}

// stallsToMajority reports whether so many of this node's links lose large messages that it could not commit one.
func (s *Store) stallsToMajority() bool {
	stalled := len(s.votersWhere((*liveness.Member).Stalls))
	return stalled > 0 && len(s.node.Voters())-stalled < s.node.Quorum()
}

// defersCandidacy reports whether this node would probably stall as the leader.
func (s *Store) defersCandidacy() bool {
	at := s.leader.gaveWay.Load()
	return (at != nil && time.Since(*at) < election.DeferralHeartbeats*s.cfg.Profile.Heartbeat) || s.stallsToMajority()
}

var (
	errAbstains = errors.New("this node takes no part in elections until it has caught up")
	errDefers   = errors.New("this node cannot replicate large entries; check its network and the MTU")
)

// refusesElection returns why this node refuses another node's request for a vote, or to campaign. It is nil if there is no reason.
func (s *Store) refusesElection(request any) error {
	if s.membership.Replaying() {
		return errAbstains
	}
	if _, named := request.(*raft.TimeoutNowRequest); named && s.defersCandidacy() {
		return errDefers
	}
	return nil
}

func (s *Store) canReplicateToMajority() bool {
	reached := 0
	for _, srv := range s.node.Voters() { // including this node, for which nothing fails
		st, _ := s.liveness.Member(string(srv.ID))
		confirmed := s.transport.Failing(srv.ID) && st.Stalls() // this is sooner if large commands make the timeouts long
		if !confirmed && !s.transport.CannotReplicate(srv.ID) {
			reached++
		}
	}
	return reached >= s.node.Quorum()
}

// backers returns how many votes this node could expect if the leader took no part in the next election.
func (s *Store) backers() int {
	leader := s.LeaderID()
	sound := s.votersWhere(func(st *liveness.Member) bool { return st.Linked() && st.CouldVote() })
	return 1 + len(slices.DeleteFunc(sound, func(id string) bool { return id == leader }))
}

// electableVoters returns the other voters that could be elected without this node, which may not reach all of their backers.
func (s *Store) electableVoters() []string {
	sound := len(s.votersWhere((*liveness.Member).CouldVote)) // release 0.7.0 does not count its backers
	couldWin := func(st *liveness.Member) bool {
		return st.CouldVote() && cmp.Or(st.Poll.Backers, sound) >= s.node.Quorum()
	}
	return s.votersWhere(couldWin)
}

// nameSuccessor starts the election that follows this node's term. end is the log that a candidate needs for this node's vote.
func (s *Store) nameSuccessor(term uint64, end format.Position) error {
	best := s.election.Successor(s.node.Gate.Open, term, end)
	if best == s.cfg.NodeID {
		return s.campaignAgain(term)
	}
	if addr := s.node.AddrOf(best); addr != "" {
		return s.transport.StartElection(raftnode.Peer{ID: best, Addr: addr})
	}
	return nil
}

// campaignAgain begins an election if this node's disk recovers before raft's own timer is due.
func (s *Store) campaignAgain(term uint64) error {
	ctx, cancel := context.WithTimeout(s.node.Gate.Open, s.cfg.Profile.Heartbeat)
	defer cancel()
	for retry.Sleep(ctx, time.Millisecond) && !s.election.IsOver(term) {
		if s.node.PendingWrite() == nil && s.storage.Problem() == "" {
			return s.campaign()
		}
	}
	return nil
}

// campaign makes this node a candidate at once.
func (s *Store) campaign() error {
	return s.inbox.Call(&raft.TimeoutNowRequest{RPCHeader: s.node.Header()}, nil).Error
}

// takeOver replaces the dead leader of a term, unless another node does.
func (s *Store) takeOver(term uint64) {
	if s.membership.Replaying() {
		return
	}
	s.election.TakeOver(term, func() error {
		s.metrics.takeovers.Inc()
		return s.campaign()
	})
}
