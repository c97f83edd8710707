package raftstore

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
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

// gaveWay records that a leader has stepped down because it could not replicate an entry.
type gaveWay struct {
	why       string
	at, until time.Time // the node reports itself as unhealthy for this period
}

// maxUnhealthy limits that period, and so the pause between two attempts if all nodes share a fault.
const maxUnhealthy = 2 * time.Minute

// giveWay steps down if the stall is this leader's fault, as far as it can tell: its appends keep failing, but the other
// voters are sound, and could elect one of themselves.
//
// The node then reports itself as unhealthy for twice as long as the stall has lasted. If the next leader has the same fault,
// that leader finds no sound majority until then. So its own stall lasts twice as long, and the attempts back off.
func (s *Store) giveWay(term uint64, st stall) {
	if s.canReplicateToMajority() || !s.othersFormMajority() {
		return
	}
	record := &gaveWay{why: st.why, at: time.Now(), until: time.Now().Add(min(2*time.Since(st.since), maxUnhealthy))}
	if !s.node.StepDown(term, fmt.Errorf("%w: the leader has stepped down, because %s", raft.ErrLeadershipLost, st.why)) {
		return
	}
	s.election.DeferCandidacy()
	s.leader.gaveWay.Store(record)
	s.leader.stall.Store(nil)
	s.log.Error("raftstore: stepping down, because the log does not reach the other voters; check the network and its MTU", "why", st.why)
	if err := s.nameSuccessor(term, format.Position{}); err != nil { // the others need no vote from this node
		s.log.Warn("raftstore: could not start an election; waiting for the timers instead", "error", err)
	}
}

// gaveWayProblem returns "" unless this node has given way lately.
func (s *Store) gaveWayProblem() string {
	g := s.leader.gaveWay.Load()
	if g == nil || time.Now().After(g.until) {
		return ""
	}
	return fmt.Sprintf("it stepped down as the leader at %s, because %s; check its network and the MTU", timeOfDay(g.at), g.why)
}

func (s *Store) canReplicateToMajority() bool {
	reached := 0
	for _, srv := range s.node.Voters() { // including this node, for which nothing fails
		if !s.transport.CannotReplicate(srv.ID) {
			reached++
		}
	}
	return reached >= s.node.Quorum()
}

// othersFormMajority reports whether another voter is connected to a sound majority without this node. This node may be unable
// to reach some of those itself.
func (s *Store) othersFormMajority() bool {
	sound := len(s.votersWhere((*liveness.Member).CouldVote))
	unsound := len(s.votersWhere(func(st *liveness.Member) bool { return st.Up })) - sound
	couldWin := s.votersWhere(func(st *liveness.Member) bool {
		votes := st.Reach - unsound
		switch {
		case st.Reach == 0: // not even its answers to polls get through
			votes = sound
		case st.Linked(): // it has counted this node
			votes--
		}
		return st.CouldVote() && votes >= s.node.Quorum()
	})
	return len(couldWin) > 0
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
