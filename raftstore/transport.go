package raftstore

import (
	"time"

	"github.com/hashicorp/raft"
)

// transport is raft's network transport with the workarounds for its messages.
type transport struct {
	*raft.NetworkTransport
	node   *raftNode
	stored func(id string, end logPosition)
	inbox  chan raft.RPC // see inbox.go
}

// newTransport returns a node's transport. It calls stored whenever a follower acknowledges entries.
func newTransport(node *raftNode, stream raft.StreamLayer, timeout time.Duration, maxCommandBytes int, stored func(id string, end logPosition)) transport {
	inner := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: steadyStream{stream, timeFor(max(appendBytes, maxCommandBytes))}, MaxPool: 3, Timeout: timeout,
		Logger: newHclog(node.log), MsgpackUseNewTimeFormat: true,
	})
	return transport{NetworkTransport: inner, node: node, stored: stored, inbox: make(chan raft.RPC)}
}

func (t transport) Consumer() <-chan raft.RPC { return t.inbox }

func (t transport) acknowledged(id raft.ServerID, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
	if n := len(q.Entries); n > 0 && r.Success {
		t.stored(string(id), logPosition{q.Entries[n-1].Term, q.Entries[n-1].Index})
	}
}
