package raftstore

import (
	"slices"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/liveness"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// voterView answers questions about the other voters, by what they have last reported. None of its methods blocks.
type voterView struct {
	node     *raftnode.Node
	liveness *liveness.Monitor
}

// where returns the ids of the other voters for which matches returns true.
func (v *voterView) where(matches func(*liveness.Member) bool) (ids []string) {
	for _, srv := range v.node.Voters() {
		if peer, other := v.liveness.Member(string(srv.ID)); other && matches(&peer) {
			ids = append(ids, string(srv.ID))
		}
	}
	return ids
}

// processes returns the latest known incarnations of the other voters. One that seems down counts too, because this node's own
// links may be the cause.
func (v *voterView) processes() (incarnations []string) {
	for _, srv := range v.node.Voters() {
		if peer, other := v.liveness.Member(string(srv.ID)); other {
			incarnations = append(incarnations, peer.Hello.Incarnation)
		}
	}
	return incarnations
}

// reachable returns how many voters this node could serve as the leader, including itself.
func (v *voterView) reachable() int {
	n := len(v.where((*liveness.Member).FullyConnected))
	if v.node.IsVoter(v.node.ID) {
		n++
	}
	return n
}

// expectedVotes returns how many votes this node could expect, including its own, if the leader took no part in the next
// election. The other members learn it as peerrpc.Reply.Backers.
func (v *voterView) expectedVotes() int {
	leader := v.node.ReportedLeader().ID
	connected := v.where(func(peer *liveness.Member) bool { return peer.FullyConnected() && peer.CouldVote() })
	return 1 + len(slices.DeleteFunc(connected, func(id string) bool { return id == leader }))
}

// electable returns the other voters that could be elected without this node. It goes by their own counts of
// expectedVotes, because this node may not reach all the nodes that would vote for them.
func (v *voterView) electable() []string {
	return v.where(func(peer *liveness.Member) bool { return peer.CouldVote() && peer.LastPoll.Backers >= v.node.Quorum() })
}

// possibleWinners returns the other voters that could win an election, with or without this node's vote.
func (v *voterView) possibleWinners() []string {
	return slices.Concat(v.electable(), v.where(v.canWinWithOurVote))
}

// canWinWithOurVote reports whether peer would have a majority if this node voted for it too. To get that vote, peer needs
// a working link to this node, and a log that is not behind this node's.
func (v *voterView) canWinWithOurVote(peer *liveness.Member) bool {
	behind := format.Position{Term: peer.LastPoll.Term, Index: peer.LastPoll.Index}.Before(v.node.Position())
	getsOurVote := peer.FullyConnected() && !behind
	return peer.CouldVote() && getsOurVote && peer.LastPoll.Backers+1 >= v.node.Quorum()
}

// quorumLinksStalled reports whether some of this node's links lose large messages, and too few others work for it to
// commit a large entry.
func (v *voterView) quorumLinksStalled() bool {
	lost := v.where(func(peer *liveness.Member) bool { return peer.OutboundStalled() || !peer.Up })
	return len(v.where((*liveness.Member).OutboundStalled)) > 0 && len(v.node.Voters())-len(lost) < v.node.Quorum()
}

// othersMakeMajority reports whether enough other voters may be up for this node to have a majority.
func (v *voterView) othersMakeMajority() bool {
	return len(v.where((*liveness.Member).MayBeUp))+1 >= v.node.Quorum()
}

// snapshotAllowance returns how long a snapshot counts as progress although it shows none: twice as long as the voters' latest
// ones took. The nodes take their snapshots at different times, so leadership would otherwise move with each long one. A single
// very long one may have been stuck, so it counts only up to maxSnapshotAllowance. own is the time of this node's latest.
func (v *voterView) snapshotAllowance(own time.Duration) time.Duration {
	times := []time.Duration{0, own}
	for _, srv := range v.node.Voters() {
		peer, _ := v.liveness.Member(string(srv.ID))
		times = append(times, peer.LastPoll.SnapshotTime)
	}
	slices.Sort(times)
	longest, secondLongest := times[len(times)-1], times[len(times)-2]
	return max(minSnapshotAllowance, min(2*longest, maxSnapshotAllowance), 2*secondLongest)
}
