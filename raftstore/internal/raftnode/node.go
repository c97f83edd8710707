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
	Log        *slog.Logger
	Raft       *raft.Raft // nil until the node has opened its files
	Leadership Leadership
	// RedirectTo returns a raftstore.NotLeaderError.
	RedirectTo func(leader Peer) error
	Gate       Gate           // running calls; closed first
	Closing    chan struct{}  // when closed, waiting callers give up
	Stopped    chan struct{}  // when closed, background goroutines end
	Background sync.WaitGroup // those goroutines

	futures       chan pending          // read by AwaitFutures
	write         atomic.Pointer[Write] // the pending one
	position      atomic.Pointer[format.Position]
	reconfiguring sync.Mutex
	// raft's election timeout is the longer of these. They are guarded by reconfiguring.
	election, minElection time.Duration
}

// New returns a node whose address and raft are still to be set.
func New(id string, log *slog.Logger, redirectTo func(leader Peer) error) *Node {
	n := &Node{
		ID: id, Log: log, RedirectTo: redirectTo,
		Closing: make(chan struct{}), Stopped: make(chan struct{}),
		futures: make(chan pending, 1024),
	}
	n.SetPosition(format.Position{})
	n.Gate.init()
	n.Leadership.init()
	return n
}

// Position returns the durable end of this node's log, or its snapshot if that is later. A truncation changes it only
// with the append that follows.
func (n *Node) Position() format.Position { return *n.position.Load() }

// SetPosition must be called at the start, and whenever an append is durable.
func (n *Node) SetPosition(p format.Position) { n.position.Store(&p) }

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
		n.Log.Error("raftstore: could not set the timers; restart this node", "error", err)
	}
}
