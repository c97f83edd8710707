package raftstore

import (
	"context"
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// Heartbeats don't depend on commits, so raft would keep a leader that commits nothing, or commits slowly, or that the
// other nodes' commands cannot reach. Each leader therefore checks once a second whether it should go on (progressWatch).
// If it can still replicate, it hands over to a better node, which the second half of this file finds. Otherwise it steps
// down; see stepdown.go.

const (
	// handoverChecks is the number of consecutive checks that must find a better leader before this node hands over. One
	// check is not enough, because the nodes don't all notice a failure at the same time.
	handoverChecks = 3
	// probeChecks is added to handoverChecks if some of the leader's links have stalled, because the other nodes then need
	// time to probe their own links.
	probeChecks = 2

	// The limits of the pause between two attempts to give leadership away; see tryBeginAttempt.
	minAttemptDelay, maxAttemptDelay = 10 * time.Second, 10 * time.Minute
	// pausesUntilReset is how many times the current pause must pass without an attempt for the backoff to start over.
	pausesUntilReset = 8
)

// progressWatch is what the progress checks remember from one to the next. Only the goroutine of watchProgress uses it.
type progressWatch struct {
	*succession
	committed   uint64    // the commit index at the latest check
	progressAt  time.Time // when the commit index last moved, or nothing was waiting for it
	worseChecks int       // consecutive checks in which another node was the better leader

	// These describe the latest attempt to give leadership away.
	attemptDelay time.Duration // how long to wait before the next attempt
	attemptedAt  time.Time
	attemptTerm  uint64 // the term in which the attempt was made
}

// tickJitter is subtracted from a limit of whole ticks. Otherwise, a late start would leave the time just short of the limit at
// the tick that should reach it, and the check would wait for the next one.
const tickJitter = liveness.EchoInterval / 2

// watchProgress runs the progress checks until the node closes.
func (su *succession) watchProgress() {
	w := progressWatch{succession: su, progressAt: time.Now()}
	for retry.Tick(su.node.Gate.Ctx, liveness.EchoInterval) {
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
		w.committed, w.progressAt = committed, time.Now()
		if w.leader.stall.Swap(nil) != nil {
			w.log.Info("raftstore: commits are no longer stalled")
		}
	}
	if time.Since(w.progressAt) <= liveness.SilenceTimeout-tickJitter {
		return false
	}
	current := stall{w.progressAt, w.reporter.describeUncommitted(committed + 1)}
	if w.leader.stall.Swap(&current) == nil {
		w.log.Error("raftstore: this leader cannot commit anything", "why", current.reason)
	}
	// If several nodes share the fault, leadership could bounce between them, which is why tryBeginAttempt imposes a pause.
	// It cannot bounce back once probes have confirmed that this node's links to a majority have stalled. A leader steps
	// down only for a voter that expects a majority, and expectedVotes counts no votes across stalled links. So a
	// successor will not step down for this node, and the pause is skipped.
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
	if term == w.attemptTerm {
		return true
	}
	if waited < w.attemptDelay {
		return false
	}
	if waited > pausesUntilReset*w.attemptDelay { // the latest attempt was long ago, so start over
		w.attemptDelay = 0
	}
	w.attemptDelay = min(max(2*w.attemptDelay, minAttemptDelay), maxAttemptDelay)
	w.attemptedAt = time.Now()
	w.attemptTerm = term
	return true
}

// A leader needs connections in both directions: outgoing ones carry the log, and incoming ones carry the
// followers' commands. Raft only notices when outgoing ones break. So each node counts the voters that it is
// connected to both ways, including itself, and the leader hands over to a node with a higher count. Every
// such handover raises the leader's count, so these can't go around in circles.
//
// A leader also hands over if its disk is much slower than those of a majority, because every commit waits for its own sync. That
// can lower the count, and the work of leading can itself slow a disk down. So those handovers back off; see tryBeginAttempt.

// votersWhere returns the ids of the other voters for which matches returns true.
func (su *succession) votersWhere(matches func(*liveness.Member) bool) (ids []string) {
	for _, srv := range su.node.Voters() {
		if peer, other := su.liveness.Member(string(srv.ID)); other && matches(&peer) {
			ids = append(ids, string(srv.ID))
		}
	}
	return ids
}

// reachableVoters returns how many voters this node could serve as the leader, including itself.
func (su *succession) reachableVoters() int {
	n := len(su.votersWhere((*liveness.Member).FullyConnected))
	if su.node.IsVoter(su.cfg.NodeID) {
		n++
	}
	return n
}

// fasterVoters returns the voters that have a much faster disk than this node, and can reach a majority. It returns nil
// unless a majority has such disks, because commits would otherwise still wait for a slow one.
func (su *succession) fasterVoters() []string {
	localSyncTime := su.storage.Log.Syncs.Median() // one slow sync is no reason to move
	faster := func(peer *liveness.Member) bool {
		return peer.CouldVote() && election.IsMuchSlower(localSyncTime, peer.LastPoll.SyncTime)
	}
	if len(su.votersWhere(faster)) < su.node.Quorum() {
		return nil
	}
	return su.votersWhere(func(peer *liveness.Member) bool { return faster(peer) && peer.LastPoll.Reach >= su.node.Quorum() })
}

// betterConnectedVoters returns the voters that could serve more nodes than this one, unless their disks are much slower. If this
// node's links to a majority lose large messages, disks don't matter, and any voter that could be elected without it is better too.
func (su *succession) betterConnectedVoters() []string {
	localSyncTime := su.storage.Log.Syncs.Median()
	minReach := max(su.reachableVoters()+1, su.node.Quorum())
	linksStalled := su.quorumLinksStalled()
	better := su.votersWhere(func(peer *liveness.Member) bool {
		diskAcceptable := linksStalled || !election.IsMuchSlower(peer.LastPoll.SyncTime, localSyncTime)
		return peer.CouldVote() && peer.LastPoll.Reach >= minReach && diskAcceptable
	})
	if !linksStalled {
		return better
	}
	// The voters' reports may not get through either, so include those without one. A voter that is no better off rejects the handover.
	unknown := su.votersWhere(func(peer *liveness.Member) bool { return peer.CouldVote() && !peer.PollIsFresh() })
	return slices.Concat(better, su.electableVoters(), unknown)
}

// handOverToOneOf transfers leadership to one of the candidates, and reports whether it has. It does not if only this node
// is eligible. description says what is better about the candidates, and completes the log message.
func (su *succession) handOverToOneOf(candidates []string, description string) (done bool) {
	// If the lock is taken, another such handover is running, or a restore, which needs this leader.
	if len(candidates) == 0 || !su.leader.restoreLock.TryLock() {
		return false
	}
	defer su.leader.restoreLock.Unlock()
	if !su.node.Gate.Enter() {
		return false
	}
	defer su.node.Gate.Leave()
	ctx, cancel := context.WithTimeout(context.Background(), 3*eligibilityTimeout)
	defer cancel()
	to, err := su.firstEligible(ctx, su.leader.untried(candidates))
	if err == nil {
		err = su.transferLocal(ctx, to)
	}
	su.leader.failedTargets = append(su.leader.failedTargets, to)
	if err == nil {
		su.leader.failedTargets = nil
	}
	if err == nil || !su.leader.failedHandovers.SeenRecently(description) {
		su.log.Warn("raftstore: handing leadership to a node "+description, "to", to, "error", err)
	}
	return err == nil
}

// untried returns the candidates to which no handover has failed yet, because such a handover may keep failing. Once all
// have failed, it starts over. The caller holds restoreLock.
func (l *leaderState) untried(candidates []string) []string {
	left := slices.DeleteFunc(slices.Clone(candidates), func(id string) bool { return slices.Contains(l.failedTargets, id) })
	if len(left) > 0 {
		return left
	}
	l.failedTargets = slices.DeleteFunc(l.failedTargets, func(id string) bool { return slices.Contains(candidates, id) })
	return candidates
}

// firstEligible asks all candidates at once, and returns the first to respond that it could do this node's duties. If this
// node is not eligible either, any candidate will do.
func (su *succession) firstEligible(ctx context.Context, candidates []string) (string, error) {
	type response struct {
		id  string
		err error
	}
	if su.defersCandidacy() {
		return candidates[0], nil // the candidates' responses might not even arrive
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	duties := su.duties.names()
	responses := make(chan response, len(candidates))
	for _, id := range candidates {
		su.node.Background.Go(func() {
			_, err := su.askEligible(ctx, raftnode.Peer{ID: id, Addr: su.node.AddrOf(id)}, duties)
			responses <- response{id, err}
		})
	}
	var last response
	for range candidates {
		if last = <-responses; last.err == nil {
			return last.id, nil
		}
	}
	if su.checker.checkEligible(ctx, duties) != nil {
		return candidates[0], nil
	}
	return last.id, last.err
}
