package raftstore

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// This file decides when a node campaigns, apart from raft's own timer. A node defers its candidacy if it would probably
// stall as the leader. It starts an election early after it has stepped down, or when the leader has crashed.

// deferral returns why this node should let others campaign first, or nil. It would probably stall as the leader if it is stuck, if
// its links lose large messages, or if it has just stepped down because of a stall.
func (su *succession) deferral() error {
	if st := su.stalls.stuck(); st != nil {
		return errors.New(st.problem)
	}
	if su.quorumLinksStalled() {
		return errLinksStalled
	}
	if at := su.leader.steppedDownAt.Load(); at != nil && time.Since(*at) < election.DeferralHeartbeats*su.cfg.Profile.Heartbeat {
		return errSteppedDown
	}
	return nil
}

// defersCandidacy reports whether there is a deferral, or a backlog that this node would have to apply before it could serve.
func (su *succession) defersCandidacy() bool { return su.deferral() != nil || su.stalls.backlog.Load() }

// The reasons for which a node rejects a message of an election.
var (
	errAbstains     = errors.New("this node takes no part in elections until it has caught up")
	errLinksStalled = errors.New("this node cannot replicate large entries; check its network and the MTU")
	errSteppedDown  = errors.New("this node has just stepped down, because its work had stalled; see its log")
)

// electionObjection returns why this node rejects another node's request for a vote or to campaign, or nil. The Inbox calls
// it before raft sees the request.
func (su *succession) electionObjection(request any) error {
	if su.membership.Replaying() {
		return errAbstains
	}
	if _, isTimeoutNow := request.(*raft.TimeoutNowRequest); isTimeoutNow {
		return su.deferral()
	}
	return nil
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
