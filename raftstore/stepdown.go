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

// A handover needs a leader that can still write and replicate. One that cannot steps down instead, and then tells the
// follower with the longest log to campaign, so that the cluster need not wait for a timer.

// diskFailed is called after each failed append. A leader steps down.
func (su *succession) diskFailed(err error) {
	term := su.node.Leadership.View().Term
	led := su.node.StepDown(term, err)
	level := slog.LevelError
	if su.diskErrors.SeenRecently("") { // the leader keeps sending, and Status keeps reporting it
		level = slog.LevelDebug
	}
	su.log.Log(context.Background(), level, "raftstore: write to the raft log failed", "leader", led, "error", err)
	if !led || !su.node.Gate.Enter() {
		return
	}
	end := su.node.Position()
	if w := su.node.PendingWrite(); w != nil { // it counts in a vote
		end.Index = w.LastIndex()
	}
	su.node.Background.Go(func() {
		defer su.node.Gate.Leave()
		// The followers may still be writing the same entries. One that lacks them would not get the others' votes.
		time.Sleep(min(2*su.storage.Log.Syncs.Expected(), su.cfg.Profile.Heartbeat/2))
		if err := su.nameSuccessor(term, end); err != nil {
			su.log.Warn("raftstore: could not hand leadership over after a disk failure", "error", err)
		}
	})
}

// mayGiveWay reports whether a stall may be this leader's fault: its appends keep failing, but the other voters could elect
// one of themselves, or one of them has the working links to a majority that this node lacks.
func (su *succession) mayGiveWay() bool {
	if su.canReplicateToMajority() {
		return false
	}
	// Such a voter needs this node's vote too. So the link between the two must work, and the voter must have this node's log.
	bridges := func(st *liveness.Member) bool {
		behind := format.Position{Term: st.LastPoll.Term, Index: st.LastPoll.Index}.Before(su.node.Position())
		return st.CouldVote() && st.FullyConnected() && !behind && st.LastPoll.Backers+1 >= su.node.Quorum()
	}
	return len(su.electableVoters()) > 0 || (su.stallsToMajority() && len(su.votersWhere(bridges)) > 0)
}

// giveWay ends a term in which commits have stalled. With the longest log, the node would win again, so it defers its candidacy.
func (su *succession) giveWay(term uint64, why string) {
	su.leader.gaveWay.Store(new(time.Now()))
	if !su.node.StepDown(term, fmt.Errorf("%w: the leader has stepped down, because %s", raft.ErrLeadershipLost, why)) {
		return
	}
	su.leader.stall.Store(nil)
	su.log.Error("raftstore: stepping down, because the log does not reach the other voters; check the network and its MTU", "why", why)
	if err := su.nameSuccessor(term, format.Position{}); err != nil { // mayGiveWay has found a voter that can win
		su.log.Warn("raftstore: could not start an election; waiting for the timers instead", "error", err)
	}
}

// stallsToMajority reports whether some of this node's links lose large messages, and too few others work for it to commit one.
func (su *succession) stallsToMajority() bool {
	lost := su.votersWhere(func(st *liveness.Member) bool { return st.OutboundStalled() || !st.Up })
	return len(su.votersWhere((*liveness.Member).OutboundStalled)) > 0 && len(su.node.Voters())-len(lost) < su.node.Quorum()
}

// defersCandidacy reports whether this node would probably stall as the leader.
func (su *succession) defersCandidacy() bool {
	at := su.leader.gaveWay.Load()
	return (at != nil && time.Since(*at) < election.DeferralHeartbeats*su.cfg.Profile.Heartbeat) || su.stallsToMajority()
}

var (
	errAbstains = errors.New("this node takes no part in elections until it has caught up")
	errDefers   = errors.New("this node cannot replicate large entries; check its network and the MTU")
)

// refusesElection returns why this node refuses another node's request for a vote, or to campaign. It is nil if there is no reason.
func (su *succession) refusesElection(request any) error {
	if su.membership.Replaying() {
		return errAbstains
	}
	if _, named := request.(*raft.TimeoutNowRequest); named && su.defersCandidacy() {
		return errDefers
	}
	return nil
}

func (su *succession) canReplicateToMajority() bool {
	reached := 0
	for _, srv := range su.node.Voters() { // including this node, for which nothing fails
		st, _ := su.liveness.Member(string(srv.ID))
		confirmed := su.transport.LastSendFailed(srv.ID) && st.OutboundStalled() // this is sooner if large commands make the timeouts long
		if !confirmed && !su.transport.CannotReplicate(srv.ID) {
			reached++
		}
	}
	return reached >= su.node.Quorum()
}

// backers returns how many votes this node could expect if the leader took no part in the next election.
func (su *succession) backers() int {
	leader := su.LeaderID()
	sound := su.votersWhere(func(st *liveness.Member) bool { return st.FullyConnected() && st.CouldVote() })
	return 1 + len(slices.DeleteFunc(sound, func(id string) bool { return id == leader }))
}

// electableVoters returns the other voters that could be elected without this node, which may not reach all of their backers.
func (su *succession) electableVoters() []string {
	sound := len(su.votersWhere((*liveness.Member).CouldVote)) // release 0.7.0 does not count its backers
	couldWin := func(st *liveness.Member) bool {
		return st.CouldVote() && cmp.Or(st.LastPoll.Backers, sound) >= su.node.Quorum()
	}
	return su.votersWhere(couldWin)
}

// nameSuccessor starts the election that follows this node's term. end is the log that a candidate needs for this node's vote.
func (su *succession) nameSuccessor(term uint64, end format.Position) error {
	best := su.election.ChooseSuccessor(su.node.Gate.Ctx, term, end)
	if best == su.cfg.NodeID {
		return su.campaignAgain(term)
	}
	if addr := su.node.AddrOf(best); addr != "" {
		return su.transport.SendTimeoutNow(raftnode.Peer{ID: best, Addr: addr})
	}
	return nil
}

// campaignAgain begins an election if this node's disk recovers before raft's own timer is due.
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

// campaign makes this node a candidate at once.
func (su *succession) campaign() error {
	return su.inbox.Deliver(&raft.TimeoutNowRequest{RPCHeader: su.node.Header()}, nil).Error
}

// takeOver replaces the dead leader of a term, unless another node does.
func (su *succession) takeOver(term uint64) {
	if su.membership.Replaying() {
		return
	}
	su.election.CampaignAfterCrash(term, func() error {
		su.metrics.takeovers.Inc()
		return su.campaign()
	})
}
