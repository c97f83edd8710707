package raftnode

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// Node is one node's instance of raft, with the goroutines and calls that depend on it.
type Node struct {
	ID, Addr   string
	Logger     *slog.Logger
	Raft       *raft.Raft // nil until the node has opened its files
	Leadership Leadership
	// NewNotLeaderError returns a raftstore.NotLeaderError.
	NewNotLeaderError func(leader Peer) error
	Gate              Gate           // running calls; closed first
	Closing           chan struct{}  // when closed, waiting callers give up
	Stopped           chan struct{}  // when closed, background goroutines end
	Background        sync.WaitGroup // those goroutines

	futures       chan pending                 // read by RunFutureLoop
	write         atomic.Pointer[PendingWrite] // the pending one
	position      atomic.Pointer[positions]
	reconfiguring sync.Mutex
	// raft's election timeout is the longer of these. They are guarded by reconfiguring.
	election, minElection time.Duration
}

// New returns a node whose address and raft are still to be set.
func New(id string, log *slog.Logger, redirectTo func(leader Peer) error) *Node {
	n := &Node{
		ID: id, Logger: log, NewNotLeaderError: redirectTo,
		Closing: make(chan struct{}), Stopped: make(chan struct{}),
		futures: make(chan pending, 1024),
	}
	n.position.Store(new(positions))
	n.Gate.init()
	n.Leadership.init()
	return n
}

// positions is the end of the log after the latest append, and before it.
type positions struct{ latest, previous format.Position }

// Position returns the durable end of this node's log, or its snapshot if that is later. A truncation changes it only
// with the append that follows. An append counts once raft has taken the members from it.
func (n *Node) Position() format.Position {
	p := n.position.Load()
	if n.Raft.LastIndex() < p.latest.Index {
		return p.previous
	}
	return p.latest
}

// SetPosition must be called at the start, and whenever an append is durable. Calls must not overlap.
func (n *Node) SetPosition(p format.Position) {
	n.position.Store(&positions{p, n.position.Load().latest})
}

// Reconfigure changes some of raft's settings while it runs.
func (n *Node) Reconfigure(change func(*raft.ReloadableConfig)) error {
	n.reconfiguring.Lock()
	defer n.reconfiguring.Unlock()
	c := n.Raft.ReloadableConfig()
	change(&c)
	return n.Raft.ReloadConfig(c)
}

// SetTimeouts changes raft's heartbeat and election timeouts.
func (n *Node) SetTimeouts(heartbeat, election time.Duration) {
	n.changeTimeouts(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout, n.election = heartbeat, election })
}

// SetMinElectionTimeout keeps raft's election timeout at least this long, whatever SetTimeouts asks for.
func (n *Node) SetMinElectionTimeout(least time.Duration) {
	n.changeTimeouts(func(*raft.ReloadableConfig) { n.minElection = least })
}

func (n *Node) changeTimeouts(change func(*raft.ReloadableConfig)) {
	err := n.Reconfigure(func(c *raft.ReloadableConfig) {
		change(c)
		c.ElectionTimeout = max(n.election, n.minElection, c.HeartbeatTimeout)
	})
	if err != nil {
		n.Logger.Error("raftstore: could not set the timers; restart this node", "error", err)
	}
}
