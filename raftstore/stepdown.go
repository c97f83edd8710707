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

// A handover needs a leader that can still write and replicate. One that cannot steps down instead, and then tells the
// follower with the longest log to campaign, so that the cluster need not wait for a timer; see campaign.go.

// onDiskFailure is called by the storage after each failed append. A leader steps down, and starts an election in the
// background.
func (su *succession) onDiskFailure(err error) {
	term := su.node.Leadership.View().Term
	wasLeader := su.node.StepDown(term, err)
	level := slog.LevelError
	if su.diskErrors.SeenRecently("") { // don't flood the log: the leader keeps sending, and Status reports it
		level = slog.LevelDebug
	}
	su.log.Log(context.Background(), level, "raftstore: write to the raft log failed", "leader", wasLeader, "error", err)
	if !wasLeader || !su.node.Gate.Enter() {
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

// shouldStepDown reports whether a stall may be this leader's fault: its appends to a majority keep failing, and another
// voter could do better.
func (su *succession) shouldStepDown() bool {
	if su.canReplicateToMajority() {
		return false
	}
	if len(su.electableVoters()) > 0 {
		return true
	}
	// No voter can win without this node. One that needs its vote is better only if this node's links are known to be at fault.
	return su.quorumLinksStalled() && len(su.votersWhere(su.canWinWithOurVote)) > 0
}

// canWinWithOurVote reports whether peer would have a majority if this node voted for it too. To get that vote, peer needs
// a working link to this node, and a log that is not behind this node's.
func (su *succession) canWinWithOurVote(peer *liveness.Member) bool {
	behind := format.Position{Term: peer.LastPoll.Term, Index: peer.LastPoll.Index}.Before(su.node.Position())
	getsOurVote := peer.FullyConnected() && !behind
	return peer.CouldVote() && getsOurVote && peer.LastPoll.Backers+1 >= su.node.Quorum()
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
		failureConfirmed := su.transport.LastSendFailed(srv.ID) && peer.OutboundStalled()
		if !failureConfirmed && !su.transport.CannotReplicate(srv.ID) {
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
	canWinWithoutUs := func(peer *liveness.Member) bool {
		return peer.CouldVote() && cmp.Or(peer.LastPoll.Backers, couldVote) >= su.node.Quorum()
	}
	return su.votersWhere(canWinWithoutUs)
}
