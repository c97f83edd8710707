package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// Heartbeats don't depend on commits, so raft would keep a leader that commits nothing, or commits slowly, or that the
// other nodes' commands cannot reach. Each leader therefore checks once a second whether it should go on (progressWatch).
// If it can still replicate, it hands over to a better node; see handover.go. Otherwise it steps down, which is the second
// half of this file.

// A handover needs a leader that can still write and replicate. One that cannot steps down instead, and then tells the
// follower with the longest log to campaign, so that the cluster need not wait for a timer.

// onDiskFailure is called by the storage after each failed append. A leader steps down, and starts an election in the
// background.
func (su *succession) onDiskFailure(err error) {
	term := su.node.Leadership.View().Term
	led := su.node.StepDown(term, err)
	level := slog.LevelError
	if su.diskErrors.SeenRecently("") { // don't flood the log: the leader keeps sending, and Status reports it
		level = slog.LevelDebug
	}
	su.log.Log(context.Background(), level, "raftstore: write to the raft log failed", "leader", led, "error", err)
	if !led || !su.node.Gate.Enter() {
		return
	}
	end := su.node.Position()
	if w := su.node.PendingWrite(); w != nil { // raft includes it when it compares logs for a vote
		end.Index = w.LastIndex()
	}
	su.node.Background.Go(func() {
		defer su.node.Gate.Leave()
		// The followers may still be writing the same entries. One that lacks them would not get the others' votes.
		time.Sleep(min(2*su.storage.Log.Syncs.Expected(), su.cfg.Profile.Heartbeat/2))
		if err := su.startElection(term, end); err != nil {
			su.log.Warn("raftstore: could not hand leadership over after a disk failure", "error", err)
		}
	})
}

// shouldStepDown reports whether a stall may be this leader's fault. That takes two things: its appends to a majority keep
// failing, and another voter could do better. Such a voter could either be elected without this node, or has the working
// links to a majority that this node lacks.
func (su *succession) shouldStepDown() bool {
	if su.canReplicateToMajority() {
		return false
	}
	// A voter of the second kind needs this node's vote too. So the link between the two must work, and the voter must have
	// this node's log.
	winsWithOwnVote := func(peer *liveness.Member) bool {
		behind := format.Position{Term: peer.LastPoll.Term, Index: peer.LastPoll.Index}.Before(su.node.Position())
		return peer.CouldVote() && peer.FullyConnected() && !behind && peer.LastPoll.Backers+1 >= su.node.Quorum()
	}
	return len(su.electableVoters()) > 0 || (su.quorumLinksStalled() && len(su.votersWhere(winsWithOwnVote)) > 0)
}

// stepDownAfterStall ends a term in which commits have stalled, and starts an election. With the longest log, this node
// would win again, so it defers its candidacy for a while.
func (su *succession) stepDownAfterStall(term uint64, reason string) {
	su.leader.steppedDownAt.Store(new(time.Now()))
	if !su.node.StepDown(term, fmt.Errorf("%w: the leader has stepped down, because %s", raft.ErrLeadershipLost, reason)) {
		return
	}
	su.leader.stall.Store(nil)
	su.log.Error("raftstore: stepping down, because the log does not reach the other voters; check the network and its MTU", "why", reason)
	if err := su.startElection(term, format.Position{}); err != nil { // shouldStepDown has found a voter that can win
		su.log.Warn("raftstore: could not start an election; waiting for the timers instead", "error", err)
	}
}

// quorumLinksStalled reports whether some of this node's links lose large messages, and too few others work for it to
// commit a large entry.
func (su *succession) quorumLinksStalled() bool {
	lost := su.votersWhere(func(peer *liveness.Member) bool { return peer.OutboundStalled() || !peer.Up })
	return len(su.votersWhere((*liveness.Member).OutboundStalled)) > 0 && len(su.node.Voters())-len(lost) < su.node.Quorum()
}

// canReplicateToMajority reports whether the voters to which this node's appends don't keep failing make a majority.
func (su *succession) canReplicateToMajority() bool {
	reached := 0
	for _, srv := range su.node.Voters() { // including this node, for which nothing fails
		peer, _ := su.liveness.Member(string(srv.ID))
		// One failure is enough if a probe confirms it. That is known sooner if large commands make the timeouts long.
		confirmed := su.transport.LastSendFailed(srv.ID) && peer.OutboundStalled()
		if !confirmed && !su.transport.CannotReplicate(srv.ID) {
			reached++
		}
	}
	return reached >= su.node.Quorum()
}

// expectedVotes returns how many votes this node could expect, including its own, if the leader took no part in the next
// election. The other members learn it as wire.Reply.Backers.
func (su *succession) expectedVotes() int {
	leader := su.LeaderID()
	reachable := su.votersWhere(func(peer *liveness.Member) bool { return peer.FullyConnected() && peer.CouldVote() })
	return 1 + len(slices.DeleteFunc(reachable, func(id string) bool { return id == leader }))
}

// electableVoters returns the other voters that could be elected without this node. It goes by their own counts of
// expectedVotes, because this node may not reach all the nodes that would vote for them.
func (su *succession) electableVoters() []string {
	couldVote := len(su.votersWhere((*liveness.Member).CouldVote)) // an estimate for release 0.7.0, which reports no count
	couldWin := func(peer *liveness.Member) bool {
		return peer.CouldVote() && cmp.Or(peer.LastPoll.Backers, couldVote) >= su.node.Quorum()
	}
	return su.votersWhere(couldWin)
}
