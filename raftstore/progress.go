package raftstore

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// Heartbeats don't depend on commits, so raft would keep a leader that commits nothing, or commits slowly, or that the
// other nodes' commands cannot reach. Each leader therefore checks once a second whether it should go on (progressWatch).
// If it can still replicate, it hands over to a better node; see handover.go. Otherwise it steps down; see stepdown.go.

const (
	// handoverChecks is in how many consecutive checks another node must be the better leader before this one hands over.
	// Nodes don't all notice a failure at the same time.
	handoverChecks = 3
	// probeChecks is added to handoverChecks if some of the leader's links have stalled, because the other nodes then need
	// time to probe their own links.
	probeChecks = 2

	// The limits of the pause between two attempts to give leadership away; see tryBeginAttempt.
	minAttemptPause, maxAttemptPause = 10 * time.Second, 10 * time.Minute
	// pausesUntilReset is how many times the current pause must pass without an attempt for the backoff to start over.
	pausesUntilReset = 8
)

// progressWatch is what the progress checks remember from one to the next. Only the goroutine of watchProgress uses it.
type progressWatch struct {
	*succession
	committed   uint64    // the commit index at the latest check
	since       time.Time // when the commit index last moved, or nothing was waiting for it
	worseChecks int       // consecutive checks in which another node was the better leader

	// These describe the latest attempt to give leadership away.
	pause       time.Duration // how long to wait before the next attempt
	attemptedAt time.Time
	term        uint64 // the term in which the attempt was made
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
	if term == w.term {
		return true
	}
	if waited < w.pause {
		return false
	}
	if waited > pausesUntilReset*w.pause { // the latest attempt was long ago, so start over
		w.pause = 0
	}
	w.pause = min(max(2*w.pause, minAttemptPause), maxAttemptPause)
	w.attemptedAt = time.Now()
	w.term = term
	return true
}
