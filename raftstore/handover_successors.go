package raftstore

import (
	"slices"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
)

// This file has the evidence for the reasons in handover_reasons.go. Each function returns the voters that would do better than this
// leader, by what they have last reported. The stalls come first, and then the comparisons of links and disks.

const (
	// handoverChecks is the number of consecutive checks that must find a better leader in a comparison of the nodes. One
	// check is not enough, because the nodes don't all notice a failure at the same time.
	handoverChecks = 3
	// probeChecks is added to handoverChecks if some of the leader's links have stalled, because the other nodes then need
	// time to probe their own links.
	probeChecks = 2
)

// successorsAfterFailedAppends returns the voters that could be elected without this node, if commits have stalled because its
// appends to a majority keep failing.
func (w *progressWatch) successorsAfterFailedAppends() []string {
	if w.stalls.commits.Load() == nil || w.canReplicateToMajority() {
		return nil
	}
	return w.voters.electable()
}

// successorsBeyondStalledLinks is like successorsAfterFailedAppends, but needs probes to confirm that this node's links are at
// fault. A voter that needs this node's vote is then better too. Leadership cannot come back, because expectedVotes counts no
// votes across stalled links.
func (w *progressWatch) successorsBeyondStalledLinks() []string {
	if w.stalls.commits.Load() == nil || w.canReplicateToMajority() || !w.voters.quorumLinksStalled() {
		return nil
	}
	return w.voters.possibleWinners()
}

// successorsThatAreAhead returns the idle voters that have applied an entry for which this node's applier is still needed.
// A command that is slow on every node keeps them busy too.
func (w *progressWatch) successorsThatAreAhead() []string {
	if w.checksBehind() == 0 {
		return nil
	}
	return w.idleWinners(w.isAhead)
}

// isOutpaced reports whether an entry has waited for stallChecks, and the voters that have been ahead for streak checks have
// needed at most a quarter of that time.
func (w *progressWatch) isOutpaced(streak int) bool {
	own := w.checksBehind()
	return own >= stallChecks && streak >= 3*(own-streak)
}

// isStuckBehind reports whether the applier is outpaced, and does not move at all.
func (w *progressWatch) isStuckBehind(streak int) bool {
	return w.applyStall.Checks >= stallChecks && w.isOutpaced(streak)
}

// isFarBehind reports whether the applier has not moved during a long lead of other voters, which a passing fault may have held
// up at first. A new leader is also behind while it is outpaced, because it serves nothing until it has caught up. Any other
// leader that moves is only slow, which may be due to the load of leading.
func (w *progressWatch) isFarBehind(streak int) bool {
	confirmed, _, _ := w.node.Leadership.Watch()
	return min(streak, w.applyStall.Checks) >= longStallChecks || (confirmed == nil && w.isOutpaced(streak))
}

// successorsThatAreIdle returns the idle voters after a long stall of the commands or the applier. It leaves those that are
// ahead of a stalled applier to successorsThatAreAhead. The others may not even have learned of the commit.
func (w *progressWatch) successorsThatAreIdle() []string {
	commandsStalled := w.stalls.commands.Load() != nil
	if !commandsStalled && w.applyStall.Checks < longStallChecks {
		return nil
	}
	return w.idleWinners(func(peer *liveness.Member) bool { return commandsStalled || !w.isAhead(peer) })
}

// isAhead reports whether a member has applied more of the log than this node.
func (w *progressWatch) isAhead(peer *liveness.Member) bool {
	return peer.Eligibility != nil && peer.Eligibility.Applied > w.applier.applied.get()
}

// idleWinners returns those of possibleWinners that have nothing left to apply, and for which matches returns true.
func (w *progressWatch) idleWinners(matches func(*liveness.Member) bool) []string {
	idle := w.voters.where(func(peer *liveness.Member) bool {
		return peer.PollIsFresh() && !peer.LastPoll.Applying && matches(peer)
	})
	return slices.DeleteFunc(w.voters.possibleWinners(), func(id string) bool { return !slices.Contains(idle, id) })
}

// successorsForStalledTask returns the voters that could take over, if a task has stalled.
func (w *progressWatch) successorsForStalledTask() []string {
	if w.stalls.task.Load() == nil {
		return nil
	}
	return w.voters.where(func(peer *liveness.Member) bool { return peer.CouldVote() && peer.IneligibleReason() == "" })
}

// successorsWithMajorityState returns the nodes that have agreed with the majority, if this one has not; see Verify.
func (w *progressWatch) successorsWithMajorityState() []string {
	return w.findings.betterThan(w.node.ID)
}

// canReplicateToMajority reports whether the voters to which this node's appends don't keep failing make a majority.
func (w *progressWatch) canReplicateToMajority() bool {
	reached := 0
	for _, srv := range w.node.Voters() { // including this node, for which nothing fails
		peer, _ := w.liveness.Member(string(srv.ID))
		// One failure is enough if a probe confirms it. That is known sooner if large commands make the timeouts long.
		failureConfirmed := w.transport.LastSendFailed(srv.ID) && peer.OutboundStalled()
		if !failureConfirmed && !w.transport.CannotReplicate(srv.ID) {
			reached++
		}
	}
	return reached >= w.node.Quorum()
}

// A leader needs connections in both directions: outgoing ones carry the log, and incoming ones carry the
// followers' commands. Raft only notices when outgoing ones break. So each node counts the voters that it is
// connected to both ways, including itself, and the leader hands over to a node with a higher count. Every
// such handover raises the leader's count, so these can't go around in circles.
//
// A leader also hands over if its disk is much slower than those of a majority, because every commit waits for its own sync. That
// can lower the count, and the work of leading can itself slow a disk down. So those handovers have a growingPause.

// isSteadilyWorse reports whether streak checks are enough for a comparison of links or disks.
func (w *progressWatch) isSteadilyWorse(streak int) bool {
	if w.voters.reachable() >= w.node.Quorum() && len(w.voters.where((*liveness.Member).LinkStalled)) > 0 {
		return streak >= handoverChecks+probeChecks
	}
	return streak >= handoverChecks
}

// fasterVoters returns the voters that have a much faster disk than this node, and can reach a majority. It returns nil
// unless a majority has such disks, because commits would otherwise still wait for a slow one.
func (w *progressWatch) fasterVoters() []string {
	localSyncTime := w.storage.Log.Syncs.Median() // one slow sync is no reason to move
	faster := func(peer *liveness.Member) bool {
		return peer.CouldVote() && election.IsMuchSlower(localSyncTime, peer.LastPoll.SyncTime)
	}
	if len(w.voters.where(faster)) < w.node.Quorum() {
		return nil
	}
	return w.voters.where(func(peer *liveness.Member) bool { return faster(peer) && peer.LastPoll.Reach >= w.node.Quorum() })
}

// betterConnectedVoters returns the voters that could serve more nodes than this one, unless their disks are much slower. If this
// node's links to a majority lose large messages, disks don't matter, and any voter that could be elected without it is better too.
func (w *progressWatch) betterConnectedVoters() []string {
	localSyncTime := w.storage.Log.Syncs.Median()
	minReach := max(w.voters.reachable()+1, w.node.Quorum())
	linksStalled := w.voters.quorumLinksStalled()
	better := w.voters.where(func(peer *liveness.Member) bool {
		diskAcceptable := linksStalled || !election.IsMuchSlower(peer.LastPoll.SyncTime, localSyncTime)
		return peer.CouldVote() && peer.LastPoll.Reach >= minReach && diskAcceptable
	})
	if !linksStalled {
		return better
	}
	// The voters' reports may not get through either, so include those without one. A voter that is no better off rejects the handover.
	unknown := w.voters.where(func(peer *liveness.Member) bool { return peer.CouldVote() && !peer.PollIsFresh() })
	return slices.Concat(better, w.voters.electable(), unknown)
}

// successorsOfMajorityBuild returns the voters of another build, if they are a majority whose outcomes have matched. It returns nil
// if the voters ran the same builds at the latest switch, because that has then chosen this one.
func (w *progressWatch) successorsOfMajorityBuild() []string {
	g := w.builds
	if ep, _, _ := w.node.Leadership.Watch(); ep == nil || !g.inEffect() {
		return nil
	}
	builds := g.votersBuilds()
	for _, b := range builds {
		if b == g.own() || slices.Equal(builds, w.applier.builds().Voters) {
			continue
		}
		ids := w.voters.where(func(peer *liveness.Member) bool {
			s := polled(peer)
			return s != nil && s.Build == b && s.Compared && s.Mismatch == "" && !s.Unable
		})
		if len(ids) >= w.node.Quorum() {
			return ids
		}
	}
	return nil
}
