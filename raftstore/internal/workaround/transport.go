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
	commitIndex   func() uint64
	inbox         chan raft.RPC // see inbox.go
	news          *news
	confirmations *confirmations
	pins          *pins
	failing       *sync.Map // the failures of each follower whose messages are being repeated
}

// Config connects a Transport to the rest of the node.
type Config struct {
	Stream          raft.StreamLayer
	Log             raft.LogStore
	Snapshots       raft.SnapshotStore
	Timeout, Lease  time.Duration
	CommitTimeout   time.Duration
	MaxCommandBytes int

	// OnAck is called whenever a follower acknowledges entries.
	OnAck func(id string, end format.Position)
	// PositionOf returns how far a member's log is known to have got.
	PositionOf func(id string) format.Position
	// Reconnected returns a channel that is closed when a member has been reached anew.
	Reconnected func(id string) <-chan struct{}
	// Disconnect closes the connections on which a member's raft calls this node.
	Disconnect func(id string)
}

// storeTime is how long a follower may take to store the largest message.
func (c Config) storeTime() time.Duration {
	return storage.ExtraTimeout(max(appendBytes, c.MaxCommandBytes))
}

// NewTransport returns a node's transport.
func NewTransport(node *raftnode.Node, cfg Config) Transport {
	inner := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: chunkedStream{cfg.Stream, cfg.storeTime()}, MaxPool: maxPool, Timeout: cfg.Timeout,
		Logger: telemetry.RaftLogger(node.Logger), MsgpackUseNewTimeFormat: true,
	})
	return Transport{
		NetworkTransport: inner, node: node, cfg: cfg, leads: node.IsLeaderInTerm, inbox: make(chan raft.RPC),
		commitIndex:   func() uint64 { return node.Raft.CommitIndex() },
		news:          &news{maxSilence: cfg.Lease / 2, resting: map[raft.ServerID]rest{}},
		confirmations: newConfirmations(), pins: new(pins), failing: new(sync.Map),
	}
}

// Consumer returns the messages that have passed through the Inbox.
func (t Transport) Consumer() <-chan raft.RPC { return t.inbox }

// acknowledged must be called before raft sees the answer to an append. After an error, raft must not take it for a success.
func (t Transport) acknowledged(id raft.ServerID, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if len(q.Entries) == 0 || !r.Success {
		return nil
	}
	last := q.Entries[len(q.Entries)-1]
	t.cfg.OnAck(string(id), format.Position{Term: last.Term, Index: last.Index})
	return t.awaitOwnCopy(last.Index)
}
