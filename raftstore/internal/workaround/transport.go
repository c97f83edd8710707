package workaround

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
)

// Transport is raft's network transport with the workarounds for its messages.
type Transport struct {
	*raft.NetworkTransport
	node   *raftnode.Node
	stored func(id string, end format.Position)
	inbox  chan raft.RPC // see inbox.go
	idle   *idleness
}

// NewTransport returns a node's transport. It calls stored whenever a follower acknowledges entries.
func NewTransport(node *raftnode.Node, stream raft.StreamLayer, timeout, lease time.Duration, maxCommandBytes int, stored func(id string, end format.Position)) Transport {
	inner := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: chunkedStream{stream, storage.TimeFor(max(appendBytes, maxCommandBytes))}, MaxPool: maxPool, Timeout: timeout,
		Logger: telemetry.RaftLogger(node.Log), MsgpackUseNewTimeFormat: true,
	})
	idle := &idleness{maxSilence: lease / 2, followers: map[raft.ServerID]rest{}}
	return Transport{NetworkTransport: inner, node: node, stored: stored, inbox: make(chan raft.RPC), idle: idle}
}

// Consumer returns the messages that have passed through the Inbox.
func (t Transport) Consumer() <-chan raft.RPC { return t.inbox }

func (t Transport) acknowledged(id raft.ServerID, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
	if n := len(q.Entries); n > 0 && r.Success {
		t.stored(string(id), format.Position{Term: q.Entries[n-1].Term, Index: q.Entries[n-1].Index})
	}
}
