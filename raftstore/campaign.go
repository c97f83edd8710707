package raftstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/election"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/membership"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/workaround"
)

// This file decides when a node campaigns, apart from raft's own timer. A node defers its candidacy if it would probably
// stall as the leader. It starts an election early after it has stepped down, or when the leader has crashed.

// campaigner steps down, and starts or avoids elections.
type campaigner struct {
	cfg        *Config
	node       *raftnode.Node
	storage    *storage.Storage
	transport  workaround.Transport
	inbox      *workaround.Inbox
	election   *election.Coordinator
	membership *membership.Manager
	metrics    *metrics
	stalls     *stalls
	voters     *voterView

	steppedDownAt atomic.Pointer[time.Time] // when this node last stepped down because of a stall
	diskErrors    telemetry.RecentMessages  // limits how often onDiskFailure logs an error
	handovers     handoverSeries
}

// handoverSeries records a series of handovers to this node. The series ends when the node has served for lastingTenure, when it
// hands over itself, or after maxHandoverGap. It also ends when too many other voters restart, because they are then the cause.
type handoverSeries struct {
	mu            sync.Mutex
	first, latest time.Time
	processes     []string // the incarnations of the other voters at the latest handover
}

const (
	// maxHandoverGap is the longest time between two handovers of one series.
	maxHandoverGap = 10 * time.Second
	// lastingTenure is how long a node must serve as the leader to show that it can.
	lastingTenure = 2 * time.Second
)

// record notes a handover to this node. processes are the incarnations of the other voters.
func (h *handoverSeries) record(processes []string, quorum int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if !h.continues(processes, quorum) {
		h.first = now
	}
	h.latest = now
	h.processes = processes
}

// continues reports whether the latest handover is recent, and a quorum of other voters has run since. h.mu must be held.
func (h *handoverSeries) continues(processes []string, quorum int) bool {
	survivors := 0
	for _, p := range processes {
		if slices.Contains(h.processes, p) {
			survivors++
		}
	}
	return survivors >= quorum && time.Since(h.latest) <= maxHandoverGap
}

// end ends the series.
func (h *handoverSeries) end() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest = time.Time{}
}

// isTooLong reports whether a series has several handovers, and has lasted for handoverPatience.
func (h *handoverSeries) isTooLong(processes []string, quorum int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.latest.After(h.first) && h.continues(processes, quorum) && time.Since(h.first) > handoverPatience
}

// watchTenure ends the series of handovers if a confirmed epoch lasts. It returns after lastingTenure, or when the epoch ends.
func (c *campaigner) watchTenure(ep *raftnode.Epoch) {
	if retry.Sleep(ep.Ctx, lastingTenure) {
		c.handovers.end()
	}
}

// keepsLosingLeadership reports whether this node has soon lost the leadership after several handovers. A node with very slow links
// would otherwise be handed the leadership for ever because of its state, and nobody would be served.
func (c *campaigner) keepsLosingLeadership() bool {
	return c.handovers.isTooLong(c.voters.processes(), c.node.Quorum()) && c.node.Raft.State() != raft.Leader
}

// deferral returns why this node should let others campaign first, or nil. It would probably stall as the leader if it is stuck, if
// its links lose large messages, or if it has just stepped down because of a stall.
func (c *campaigner) deferral() error {
	if st := c.stalls.stuck(); st != nil {
		return errors.New(st.problem)
	}
	if c.voters.quorumLinksStalled() {
		return errLinksStalled
	}
	if at := c.steppedDownAt.Load(); at != nil && time.Since(*at) < election.DeferralHeartbeats*c.cfg.Profile.Heartbeat {
		return errSteppedDown
	}
	return nil
}

// defersCandidacy reports whether there is a deferral, or a backlog that this node would have to apply before it could serve.
func (c *campaigner) defersCandidacy() bool { return c.deferral() != nil || c.stalls.backlog.Load() }

// The reasons for which a node rejects a message of an election.
var (
	errAbstains     = errors.New("this node takes no part in elections until it has caught up")
	errLinksStalled = errors.New("this node cannot replicate large entries; check its network and the MTU")
	errSteppedDown  = errors.New("this node has just stepped down, because its work had stalled; see its log")
)

// electionObjection returns why this node rejects another node's request for a vote or to campaign, or nil. The Inbox calls
// it before raft sees the request. It also records each handover that it accepts.
func (c *campaigner) electionObjection(request any) error {
	if c.membership.Replaying() {
		return errAbstains
	}
	if _, isTimeoutNow := request.(*raft.TimeoutNowRequest); isTimeoutNow {
		if err := c.deferral(); err != nil {
			return err
		}
		c.handovers.record(c.voters.processes(), c.node.Quorum())
	}
	return nil
}

// startElection tells the best voter to campaign, after this node has stepped down in term. end is the log position that a
// candidate needs for this node's vote. If no voter can win without that vote, this node campaigns again itself.
func (c *campaigner) startElection(term uint64, end format.Position) error {
	best := c.election.ChooseSuccessor(c.node.Gate.Ctx, term, end)
	if best == c.node.ID {
		return c.campaignAgain(term)
	}
	if addr := c.node.AddrOf(best); addr != "" {
		return c.transport.SendTimeoutNow(raftnode.Peer{ID: best, Addr: addr})
	}
	return nil
}

// campaignAgain campaigns as soon as this node's disk has recovered. It gives up once another election has begun, or when
// raft's own timer is due.
func (c *campaigner) campaignAgain(term uint64) error {
	ctx, cancel := context.WithTimeout(c.node.Gate.Ctx, c.cfg.Profile.Heartbeat)
	defer cancel()
	for retry.Sleep(ctx, time.Millisecond) && !c.election.TermEnded(term) {
		if c.node.PendingWrite() == nil && c.storage.Problem() == "" {
			return c.campaign()
		}
	}
	return nil
}

// campaign makes this node a candidate at once, by giving its raft a TimeoutNow message.
func (c *campaigner) campaign() error {
	return c.inbox.Deliver(&raft.TimeoutNowRequest{RPCHeader: c.node.Header()}, nil).Error
}

// campaignAfterCrash is called by the crash detector when the leader of a term has died. This node campaigns without
// waiting for a timeout, unless another node does.
func (c *campaigner) campaignAfterCrash(term uint64) {
	if c.membership.Replaying() {
		return
	}
	c.election.CampaignAfterCrash(term, func() error {
		c.metrics.takeovers.Inc()
		return c.campaign()
	})
}
