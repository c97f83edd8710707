package election

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
)

// A node makes an attempt to campaign when the crash detector fires, or when raft asks for pre-votes. Before it may
// campaign, it bids: it announces its intention, and compares itself with the other voters. An attempt passes through
// these stages:
//
//	stageWaiting <-> stageBidding -> stageSaving -> stageRequestingVotes
//
// It ends, and the node is back at stageFollowing, when a leader is known, raft stops being a candidate, or another
// node campaigns first. turn.go decides when a node may go from bidding to saving.

// stage is a node's part in an election, as it tells the others. The numbers are sent in peerrpc.Reply.Stage, so they must
// not change. The code also relies on their order: from stageSaving on, the node is campaigning.
type stage int

const (
	stageFollowing       stage = iota + 1 // it has no reason to campaign
	stageWaiting                          // it has lost the leader, but it is not its turn
	stageBidding                          // it will campaign unless another node has a better bid
	stageSaving                           // it is campaigning, and is writing its term and its vote
	stageRequestingVotes                  // it is waiting for votes, and can still win
	stageLeading                          // it is the leader; only reported by Report, and never stored
)

// Config connects a Coordinator to the rest of the node.
type Config struct {
	HeartbeatTimeout, ElectionTimeout time.Duration // as configured in the node's profile
	// SyncTime returns how long this node's next sync is likely to take.
	SyncTime func() time.Duration
	// ShouldDefer reports whether this node should leave the election to the others, because it would probably stall as
	// the leader. The node still campaigns if they come to no result in time.
	ShouldDefer func() bool
}

// Coordinator tracks a node's part in elections, and adapts raft's election timeout. It is safe for concurrent use.
type Coordinator struct {
	node  *raftnode.Node
	peers *peerrpc.Client
	cfg   Config

	// mu guards the fields below. It is never held during a write or a call to another node, so that Report can
	// respond while the disk hangs.
	mu           sync.Mutex
	stage        stage
	attempt      *attempt      // the current one, or nil
	round        *preVoteRound // the latest round of pre-votes, or nil
	denials      int           // how many voters have denied their vote or failed to respond, in stageRequestingVotes
	lastLeader   string        // the ID of the latest leader that this node has known
	ledTerm      uint64        // the term in which lastLeader led
	askedTerm    uint64        // the highest term in which another node has asked for this node's vote
	failures     failures
	waitingSince time.Time          // when the node began to wait for its turn; zero once it has campaigned or knows a leader
	latencies    map[string]latency // the latencies of the other members, by ID
}

// attempt is one attempt to get a turn to campaign. Attempts are compared by pointer, so that the goroutine of one that
// has been replaced cannot change the stage.
type attempt struct {
	term   uint64          // the term in which the node would campaign
	ctx    context.Context // ends with the attempt
	cancel context.CancelFunc
}

// New returns a coordinator for a node whose raft has yet to start.
func New(node *raftnode.Node, peers *peerrpc.Client, cfg Config) *Coordinator {
	return &Coordinator{node: node, peers: peers, cfg: cfg, stage: stageFollowing, latencies: make(map[string]latency)}
}

// Start sets the initial election timeout. It must be called once raft exists, and before its timers run.
func (c *Coordinator) Start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.adaptTimeout()
}

// Observe handles the data of a raft.Observation. It must be called for each one, on the goroutine that makes it, so
// that the coordinator is never behind raft.
func (c *Coordinator) Observe(event any) {
	switch e := event.(type) {
	case raft.RaftState:
		if e != raft.Candidate {
			c.stopCampaigning()
		}
	case raft.LeaderObservation:
		if e.LeaderID != "" {
			c.observeLeader(string(e.LeaderID))
		}
	case raft.RequestVoteRequest:
		c.observeVoteRequest(e.Term)
	}
}

// stopCampaigning is endAttempt for a caller that does not hold mu.
func (c *Coordinator) stopCampaigning() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endAttempt()
}

// observeLeader ends the current attempt, and resets the backoff of the election timeout.
func (c *Coordinator) observeLeader(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastLeader, c.ledTerm = id, c.node.Raft.CurrentTerm()
	c.failures, c.waitingSince = failures{}, time.Time{}
	c.endAttempt()
	c.adaptTimeout()
}

// observeVoteRequest makes way for another node that is campaigning in term, unless this node has begun its own
// campaign, or wants a later term.
func (c *Coordinator) observeVoteRequest(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.askedTerm = max(c.askedTerm, term)
	if c.attempt != nil && c.attempt.term <= term && c.stage < stageSaving {
		c.endAttempt()
	}
}

// beginAttempt replaces the current attempt with a new one, in stageWaiting. The caller holds mu.
func (c *Coordinator) beginAttempt(term uint64) *attempt {
	c.endAttempt()
	c.attempt = &attempt{term: term}
	c.attempt.ctx, c.attempt.cancel = context.WithCancel(c.node.Gate.Ctx)
	c.stage = stageWaiting
	return c.attempt
}

// endAttempt ends the current attempt, if any, and returns to stageFollowing. The caller holds mu.
func (c *Coordinator) endAttempt() {
	if c.attempt != nil {
		c.attempt.cancel()
		c.attempt = nil
	}
	c.stage = stageFollowing
}

// abandon ends the attempt a, unless it has ended already.
func (c *Coordinator) abandon(a *attempt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.attempt == a {
		c.endAttempt()
	}
}

// advance moves the attempt a to a stage. It returns false if the attempt has ended.
func (c *Coordinator) advance(a *attempt, to stage) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.attempt != a {
		return false
	}
	c.stage, c.waitingSince = to, cmp.Or(c.waitingSince, time.Now())
	return true
}

// Report returns this node's stage and the term of the latest leader that it knows, for its response to the Position call.
func (c *Coordinator) Report() (stage int, ledTerm uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.node.IsLeader() {
		return int(stageLeading), c.ledTerm
	}
	return int(c.stage), c.ledTerm
}
