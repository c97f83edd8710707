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

// Heartbeats don't depend on commits, so raft would keep a leader that commits nothing, or commits slowly, or that the
// other nodes' commands cannot reach. Each leader therefore checks once a second whether it should go on (progressWatch).
// If it can still replicate, it hands over to a better node; see handover.go. Otherwise it steps down, which is the second
// half of this file.

const (
	// handoverChecks is in how many consecutive checks another node must be the better leader before this one hands over.
	// Nodes don't all notice a failure at the same time.
	handoverChecks = 3
	// probeChecks is added to that if some of the leader's links have stalled. The others then need time to probe their
	// own.
	probeChecks = 2

	// The limits of the pause between two attempts to give leadership away; see tryBeginAttempt.
	minAttemptPause, maxAttemptPause = 10 * time.Second, 10 * time.Minute
)

// progressWatch is what the progress checks remember from one to the next. Only the goroutine of watchProgress uses it.
type progressWatch struct {
	*succession
	committed   uint64    // the commit index at the latest check
	since       time.Time // when the commit index last moved, or nothing was waiting for it
	worseChecks int       // consecutive checks in which another node was the better leader

	// These describe the latest attempt to give leadership away.
	pause       time.Duration // how long to wait after it
	attemptedAt time.Time
	term        uint64 // in which it was made
}

// watchProgress runs the progress checks until the node closes.
func (su *succession) watchProgress() {
	w := progressWatch{succession: su, since: time.Now()}
	for retry.Sleep(su.node.Gate.Ctx, liveness.EchoInterval) {
		if !w.checkCommits() {
			w.checkForBetterLeader()
		}
	}
}

// checkCommits reports whether commits have stalled: this node leads and has uncommitted entries, but its commit index has
// not moved for liveness.SilenceTimeout. It records the stall for Status, and steps down if another leader might do better.
func (w *progressWatch) checkCommits() (stalled bool) {
	view, committed := w.node.Leadership.View(), w.node.Raft.CommitIndex()
	if !view.State.Leads() || committed != w.committed || committed >= w.node.Raft.LastIndex() {
		w.committed, w.since = committed, time.Now()
		if w.leader.stall.Swap(nil) != nil {
			w.log.Info("raftstore: commits are no longer stalled")
		}
	}
	if time.Since(w.since) <= liveness.SilenceTimeout {
		return false
	}
	current := stall{w.since, w.reporter.describeUncommitted(committed + 1)}
	if w.leader.stall.Swap(&current) == nil {
		w.log.Error("raftstore: this leader cannot commit anything", "why", current.reason)
	}
	// If probes have confirmed the fault, no pause is needed: this node's links no longer count, so a successor with the same
	// fault finds no majority to step down for.
	if w.shouldStepDown() && (w.quorumLinksStalled() || w.tryBeginAttempt()) {
		w.stepDownAfterStall(view.Term, current.reason)
	}
	return true
}

// checkForBetterLeader starts a handover if, for several checks in a row, another node has had a much faster disk or more
// working links.
func (w *progressWatch) checkForBetterLeader() {
	if !w.IsLeader() {
		w.worseChecks = 0
		return
	}
	faster, connected := w.fasterVoters(), w.betterConnectedVoters()
	w.worseChecks++
	if len(faster) == 0 && len(connected) == 0 {
		w.worseChecks = 0
	}
	needed := handoverChecks
	if w.reachableVoters() >= w.node.Quorum() && len(w.votersWhere((*liveness.Member).LinkStalled)) > 0 {
		needed += probeChecks
	}
	if w.worseChecks < needed {
		return
	}
	w.worseChecks = 0
	if len(faster) > 0 && !w.tryBeginAttempt() {
		faster = nil
	}
	w.node.Background.Go(func() {
		if !w.handOverToOneOf(faster, "whose disk is much faster") {
			w.handOverToOneOf(connected, "that is connected to more members")
		}
	})
}

// tryBeginAttempt reports whether this node may try to give leadership away now, and if so, records the attempt. If all
// nodes share the fault, leadership would keep moving, so the pause doubles as long as attempts follow each other closely.
// An attempt that has left this node the leader of the same term may be repeated at once.
func (w *progressWatch) tryBeginAttempt() bool {
	term, waited := w.node.Leadership.View().Term, time.Since(w.attemptedAt)
	if term == w.term {
		return true
	}
	if waited < w.pause {
		return false
	}
	if waited > 8*w.pause { // the latest attempt was long ago, so start over
		w.pause = 0
	}
	w.pause, w.attemptedAt = min(max(2*w.pause, minAttemptPause), maxAttemptPause), time.Now()
	w.term = term
	return true
}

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

// defersCandidacy reports whether this node should let others campaign first, because it would probably stall as the
// leader.
func (su *succession) defersCandidacy() bool {
	at := su.leader.steppedDownAt.Load()
	return (at != nil && time.Since(*at) < election.DeferralHeartbeats*su.cfg.Profile.Heartbeat) || su.quorumLinksStalled()
}

// The reasons for which a node rejects a message of an election.
var (
	errAbstains = errors.New("this node takes no part in elections until it has caught up")
	errDefers   = errors.New("this node cannot replicate large entries; check its network and the MTU")
)

// electionObjection returns why this node rejects another node's request for a vote or to campaign, or nil. The Inbox calls
// it before raft sees the request.
func (su *succession) electionObjection(request any) error {
	if su.membership.Replaying() {
		return errAbstains
	}
	if _, named := request.(*raft.TimeoutNowRequest); named && su.defersCandidacy() {
		return errDefers
	}
	return nil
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

// startElection tells the best voter to campaign, after this node has stepped down in term. end is the log position that a
// candidate needs for this node's vote. If no voter can win without that vote, this node campaigns again itself.
func (su *succession) startElection(term uint64, end format.Position) error {
	best := su.election.ChooseSuccessor(su.node.Gate.Ctx, term, end)
	if best == su.cfg.NodeID {
		return su.campaignAgain(term)
	}
	if addr := su.node.AddrOf(best); addr != "" {
		return su.transport.SendTimeoutNow(raftnode.Peer{ID: best, Addr: addr})
	}
	return nil
}

// campaignAgain campaigns as soon as this node's disk has recovered. It gives up once another election has begun, or when
// raft's own timer is due.
func (su *succession) campaignAgain(term uint64) error {
	ctx, cancel := context.WithTimeout(su.node.Gate.Ctx, su.cfg.Profile.Heartbeat)
	defer cancel()
	for retry.Sleep(ctx, time.Millisecond) && !su.election.TermEnded(term) {
		if su.node.PendingWrite() == nil && su.storage.Problem() == "" {
			return su.campaign()
		}
	}
	return nil
}

// campaign makes this node a candidate at once, by giving its raft a TimeoutNow message.
func (su *succession) campaign() error {
	return su.inbox.Deliver(&raft.TimeoutNowRequest{RPCHeader: su.node.Header()}, nil).Error
}

// campaignAfterCrash is called by the crash detector when the leader of a term has died. This node campaigns without
// waiting for a timeout, unless another node does.
func (su *succession) campaignAfterCrash(term uint64) {
	if su.membership.Replaying() {
		return
	}
	su.election.CampaignAfterCrash(term, func() error {
		su.metrics.takeovers.Inc()
		return su.campaign()
	})
}
