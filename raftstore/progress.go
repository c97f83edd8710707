package raftstore

import (
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// Heartbeats don't depend on commits. So raft would keep a leader that commits nothing, or does so slowly, or that the other
// nodes' commands cannot reach. Each leader therefore checks once a second whether it should go on.

const (
	// betterChecks is in how many checks in a row another node must be the better leader, because nodes don't all notice a
	// failure at the same time.
	betterChecks = 3
	// probeChecks is added if some of the leader's links have stalled. The others then need the time to probe their own.
	probeChecks = 2

	// The pause between two attempts to give leadership away that may not help.
	minAttemptPause, maxAttemptPause = 10 * time.Second, 10 * time.Minute
)

// progressWatch is what the checks remember.
type progressWatch struct {
	*succession
	committed uint64
	since     time.Time // when the commit index last moved, or nothing was waiting for it
	outdone   int       // checks in a row in which another node was the better leader

	pause     time.Duration // after the latest attempt
	attempted time.Time
	term      uint64 // of that attempt
}

// watchProgress runs the checks until the node closes.
func (su *succession) watchProgress() {
	w := progressWatch{succession: su, since: time.Now()}
	for retry.Sleep(su.node.Gate.Ctx, liveness.EchoInterval) {
		if !w.checkCommits() {
			w.checkRivals()
		}
	}
}

// checkCommits reports whether commits have stalled, and gives way if another leader might do better.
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
	current := stall{w.since, w.reporter.whyNotCommitted(committed + 1)}
	if w.leader.stall.Swap(&current) == nil {
		w.log.Error("raftstore: this leader cannot commit anything", "why", current.why)
	}
	// If probes have confirmed the fault, no pause is needed: this node's links no longer count, so a successor with the same
	// fault finds no majority to give way to.
	if w.mayGiveWay() && (w.stallsToMajority() || w.mayAttempt()) {
		w.giveWay(view.Term, current.why)
	}
	return true
}

// checkRivals hands over to a node with a faster disk, or with more links.
func (w *progressWatch) checkRivals() {
	if !w.IsLeader() {
		w.outdone = 0
		return
	}
	faster, connected := w.fasterVoters(), w.betterConnectedVoters()
	w.outdone++
	if len(faster) == 0 && len(connected) == 0 {
		w.outdone = 0
	}
	needed := betterChecks
	if w.reachableVoters() >= w.node.Quorum() && len(w.votersWhere((*liveness.Member).LinkStalled)) > 0 {
		needed += probeChecks
	}
	if w.outdone < needed {
		return
	}
	w.outdone = 0
	if len(faster) > 0 && !w.mayAttempt() {
		faster = nil
	}
	w.node.Background.Go(func() {
		if !w.yield(faster, "whose disk is much faster") {
			w.yield(connected, "that is connected to more members")
		}
	})
}

// mayAttempt reports whether the pause after the latest attempt is over, and if so begins the next. The pause doubles as long as
// attempts follow each other closely, as they do if all nodes share the fault. An attempt that leaves this node in office
// may be repeated at once.
func (w *progressWatch) mayAttempt() bool {
	term, waited := w.node.Leadership.View().Term, time.Since(w.attempted)
	if term == w.term {
		return true
	}
	if waited < w.pause {
		return false
	}
	if waited > 8*w.pause {
		w.pause = 0
	}
	w.pause, w.attempted = min(max(2*w.pause, minAttemptPause), maxAttemptPause), time.Now()
	w.term = term
	return true
}
