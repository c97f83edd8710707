package workaround

import (
	"sync"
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
	node          *raftnode.Node
	cfg           Config
	leads         func(term uint64) bool
	inbox         chan raft.RPC // see inbox.go
	idle          *idleness
	confirmations *confirmations
	pins          *pins
	failing       *sync.Map // has the ids of the followers whose messages are being repeated
}

// Config connects a Transport to the rest of the node.
type Config struct {
	Stream          raft.StreamLayer
	Log             raft.LogStore
	Snapshots       raft.SnapshotStore
	Timeout, Lease  time.Duration
	MaxCommandBytes int

	// Stored is called whenever a follower acknowledges entries.
	Stored func(id string, end format.Position)
	// Reconnected returns a channel that is closed when a member has been reached anew.
	Reconnected func(id string) <-chan struct{}
	// HangUp closes the connections on which a member's raft calls this node.
	HangUp func(id string)
}

// NewTransport returns a node's transport.
func NewTransport(node *raftnode.Node, cfg Config) Transport {
	inner := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: chunkedStream{cfg.Stream, storage.TimeFor(max(appendBytes, cfg.MaxCommandBytes))}, MaxPool: maxPool, Timeout: cfg.Timeout,
		Logger: telemetry.RaftLogger(node.Log), MsgpackUseNewTimeFormat: true,
	})
	return Transport{
		NetworkTransport: inner, node: node, cfg: cfg, leads: node.LeadsIn, inbox: make(chan raft.RPC),
		idle:          &idleness{maxSilence: cfg.Lease / 2, followers: map[raft.ServerID]rest{}},
		confirmations: newConfirmations(), pins: new(pins), failing: new(sync.Map),
	}
}

// Consumer returns the messages that have passed through the Inbox.
func (t Transport) Consumer() <-chan raft.RPC { return t.inbox }

func (t Transport) acknowledged(id raft.ServerID, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) {
	if n := len(q.Entries); n > 0 && r.Success {
		t.cfg.Stored(string(id), format.Position{Term: q.Entries[n-1].Term, Index: q.Entries[n-1].Index})
	}
}
