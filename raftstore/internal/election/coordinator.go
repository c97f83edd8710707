package election

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// stage is a node's part in an election, as it tells the others. The numbers are sent in wire.Reply.Stage.
type stage int

const (
	unreported stage = iota // the node runs a release before 0.6.0
	following               // it has no reason to stand
	waiting                 // it has lost the leader, but it is not its turn
	claiming                // it will stand unless another node has a better claim
	saving                  // it stands, and is writing its term and its vote
	canvassing              // it is waiting for votes
	leading                 // only reported, and taken from the node's leadership
)

// Config connects a Coordinator to the rest of the node.
type Config struct {
	HeartbeatTimeout, ElectionTimeout time.Duration // of the profile
	// SyncTime returns how long this node's next sync is likely to take.
	SyncTime func() time.Duration
	// ShouldDefer reports whether this node should leave the election to the others, as long as they come to a result in time.
	ShouldDefer func() bool
}

// Coordinator follows a node through elections. It is safe for concurrent use.
type Coordinator struct {
	node  *raftnode.Node
	peers *peerrpc.Client
	cfg   Config

	mu           sync.Mutex
	stage        stage
	bid          *bid          // the current one, or nil
	round        *preVoteRound // the latest one
	denials      int           // of votes, while it is canvassing
	lastLeader   string
	ledTerm      uint64 // the term in which lastLeader led
	askedTerm    uint64 // the highest in which another node has asked for a vote
	failures     failures
	waitingSince time.Time        // for its turn; zero once it has campaigned or knows a leader
	speeds       map[string]speed // of the other members
}

// bid is one attempt to stand for election.
type bid struct {
	term   uint64 // in which the node would stand
	ctx    context.Context
	cancel context.CancelFunc
}

// New returns a coordinator for a node whose raft has yet to start.
func New(node *raftnode.Node, peers *peerrpc.Client, cfg Config) *Coordinator {
	return &Coordinator{node: node, peers: peers, cfg: cfg, stage: following, speeds: make(map[string]speed)}
}

// Start must be called once raft exists, and before its timers run.
func (c *Coordinator) Start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.adaptTimeout()
}

// Observe must be called for each of raft's observations, on the goroutine that makes it, so that the coordinator is never behind.
func (c *Coordinator) Observe(event any) {
	switch e := event.(type) {
	case raft.RaftState:
		if e != raft.Candidate {
			c.stopCampaigning()
		}
	case raft.LeaderObservation:
		if e.LeaderID != "" {
			c.leaderKnown(string(e.LeaderID))
		}
	case raft.RequestVoteRequest:
		c.voteRequested(e.Term)
	}
}

func (c *Coordinator) stopCampaigning() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endBid()
}

func (c *Coordinator) leaderKnown(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastLeader, c.ledTerm = id, c.node.Raft.CurrentTerm()
	c.failures, c.waitingSince = failures{}, time.Time{}
	c.endBid()
	c.adaptTimeout()
}

// voteRequested makes way for a node that already stands.
func (c *Coordinator) voteRequested(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.askedTerm = max(c.askedTerm, term)
	if c.bid != nil && c.bid.term <= term && c.stage < saving {
		c.endBid()
	}
}

// beginBid replaces the current bid. The caller holds mu.
func (c *Coordinator) beginBid(term uint64) *bid {
	c.endBid()
	c.bid = &bid{term: term}
	c.bid.ctx, c.bid.cancel = context.WithCancel(c.node.Gate.Ctx)
	c.stage = waiting
	return c.bid
}

// endBid ends the current bid, if any. The caller holds mu.
func (c *Coordinator) endBid() {
	if c.bid != nil {
		c.bid.cancel()
		c.bid = nil
	}
	c.stage = following
}

// abandon ends a bid, unless it has ended already.
func (c *Coordinator) abandon(b *bid) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bid == b {
		c.endBid()
	}
}

// advance moves a bid to a stage. It returns false if the bid has ended.
func (c *Coordinator) advance(b *bid, to stage) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bid != b {
		return false
	}
	c.stage, c.waitingSince = to, cmp.Or(c.waitingSince, time.Now())
	return true
}

// FillReply adds this node's part in elections to its answer to the Position call.
func (c *Coordinator) FillReply(r *wire.Reply) {
	r.SyncTime = c.cfg.SyncTime()
	c.mu.Lock()
	defer c.mu.Unlock()
	r.Stage, r.LedTerm = int(c.stage), c.ledTerm
	if c.node.IsLeader() {
		r.Stage = int(leading)
	}
}
