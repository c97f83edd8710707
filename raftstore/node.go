package raftstore

import (
	"log/slog"
	"strconv"
	"sync"

	"github.com/hashicorp/raft"
)

// raftNode is one node's instance of raft, with the goroutines and calls that depend on it.
type raftNode struct {
	id, addr   string
	log        *slog.Logger
	raft       *raft.Raft // nil until the node has opened its files
	leadership leadership
	// redirectTo returns a raftstore.NotLeaderError.
	redirectTo func(leader xPeer) error

	gate    gate           // running calls; closed first
	closing chan struct{}  // when closed, waiting callers give up
	stopped chan struct{}  // when closed, background goroutines end
	bg      sync.WaitGroup // those goroutines

	futures       chan pending  // read by awaitFutures
	answered      chan struct{} // closed when awaitFutures has ended
	reconfiguring sync.Mutex
}

// newRaftNode returns a node whose address and raft are still to be set.
func newRaftNode(id string, log *slog.Logger, redirectTo func(leader xPeer) error) *raftNode {
	n := &raftNode{
		id: id, log: log, redirectTo: redirectTo,
		closing: make(chan struct{}), stopped: make(chan struct{}),
		futures: make(chan pending, 1024), answered: make(chan struct{}),
	}
	n.gate.init()
	n.leadership.init()
	return n
}

// snapshotIndex returns the index of the latest snapshot.
func (n *raftNode) snapshotIndex() uint64 { return number(n.raft.Stats()["last_snapshot_index"]) }

// position returns the end of this node's log, or its snapshot if that is later.
func (n *raftNode) position() logPosition {
	st := n.raft.Stats() // one call, so that the numbers are consistent
	log := logPosition{number(st["last_log_term"]), number(st["last_log_index"])}
	snap := logPosition{number(st["last_snapshot_term"]), number(st["last_snapshot_index"])}
	if log.before(snap) {
		return snap
	}
	return log
}

// number parses one of raft's statistics, which are strings.
func number(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}

func (n *raftNode) reconfigure(change func(*raft.ReloadableConfig)) error {
	n.reconfiguring.Lock()
	defer n.reconfiguring.Unlock()
	c := n.raft.ReloadableConfig()
	change(&c)
	return n.raft.ReloadConfig(c)
}
