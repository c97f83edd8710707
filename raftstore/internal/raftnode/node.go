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
	// NewNotLeaderError creates a raftstore.NotLeaderError, which this package cannot import.
	NewNotLeaderError func(leader Peer) error

	// A shutdown closes these in order. It waits for Gate, then for LeaderTasks, and finally for Background.
	LeaderTasks Gate          // counts the calls of RunWhileLeader, which can outlast the other calls
	Gate        Gate          // counts the other calls in progress
	Closing     chan struct{} // when closed, calls that are still waiting give up
	Stopped     chan struct{} // when closed, background goroutines return
	Background  Gate          // counts those goroutines

	futures      chan queuedFuture            // from Enqueue to RunFutureLoop
	pendingWrite atomic.Pointer[PendingWrite] // nil if raft's whole log is durable
	position     atomic.Pointer[positions]    // see Position
	configMu     sync.Mutex                   // serializes Reconfigure, and guards the two fields below
	// Raft's election timeout is the longer of the values from SetTimeouts and SetMinElectionTimeout.
	electionTimeout, minElectionTimeout time.Duration
}

// New returns a node whose Addr and Raft the caller has yet to set.
func New(id string, log *slog.Logger, newNotLeaderError func(leader Peer) error) *Node {
	n := &Node{
		ID: id, Logger: log, NewNotLeaderError: newNotLeaderError,
		Closing: make(chan struct{}), Stopped: make(chan struct{}),
		futures: make(chan queuedFuture, maxQueuedFutures),
	}
	n.position.Store(new(positions))
	n.Gate.init()
	n.LeaderTasks.init()
	n.Background.init()
	n.Leadership.init()
	return n
}

// positions has the end of the log after the latest durable append, and the end before that append; see Position.
type positions struct{ latest, previous format.Position }

// Position returns the durable end of this node's log, or the position of its snapshot if that is later. Unlike raft's
// LastIndex, it never includes the pending write, so it is safe to report to other nodes.
//
// A truncation changes the position only with the append that follows it. An append counts only once raft has raised its
// own last index, because until then, Servers may lack a change of members that is in the append.
func (n *Node) Position() format.Position {
	p := n.position.Load()
	if n.Raft.LastIndex() < p.latest.Index {
		return p.previous
	}
	return p.latest
}

// SetPosition records the durable end of the log. It must be called at startup, and whenever an append has become durable.
// Calls must not overlap.
func (n *Node) SetPosition(p format.Position) {
	n.position.Store(&positions{p, n.position.Load().latest})
}

// Reconfigure changes some of raft's settings while it runs. Raft can only replace all of them at once, so concurrent
// changes take turns.
func (n *Node) Reconfigure(change func(*raft.ReloadableConfig)) error {
	n.configMu.Lock()
	defer n.configMu.Unlock()
	c := n.Raft.ReloadableConfig()
	change(&c)
	return n.Raft.ReloadConfig(c)
}

// SetTimeouts changes raft's heartbeat and election timeouts.
func (n *Node) SetTimeouts(heartbeat, election time.Duration) {
	n.changeTimeouts(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout, n.electionTimeout = heartbeat, election })
}

// SetMinElectionTimeout keeps raft's election timeout at least this long, whatever SetTimeouts asks for.
func (n *Node) SetMinElectionTimeout(timeout time.Duration) {
	n.changeTimeouts(func(*raft.ReloadableConfig) { n.minElectionTimeout = timeout })
}

// changeTimeouts calls change with configMu held, and then derives raft's election timeout. Raft rejects one that is
// shorter than the heartbeat timeout.
func (n *Node) changeTimeouts(change func(*raft.ReloadableConfig)) {
	err := n.Reconfigure(func(c *raft.ReloadableConfig) {
		change(c)
		c.ElectionTimeout = max(n.electionTimeout, n.minElectionTimeout, c.HeartbeatTimeout)
	})
	if err != nil {
		n.Logger.Error("raftstore: could not set the timers; restart this node", "error", err)
	}
}

// Header returns the header for a message to another node's raft.
func (n *Node) Header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.ID), Addr: []byte(n.Addr)}
}
