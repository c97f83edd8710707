package workaround

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/raftnode"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/storage"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
)

// Transport wraps raft's network transport with the workarounds for outgoing messages: see appends.go, pipeline.go,
// snapshots.go and confirm.go. Incoming messages pass through the Inbox, except for heartbeats. Copies of a Transport share
// their state.
type Transport struct {
	*raft.NetworkTransport
	node           *raftnode.Node
	cfg            Config
	isLeaderInTerm func(term uint64) bool // asks node; tests replace it
	commitIndex    func() uint64          // returns raft's commit index; tests replace it
	inbox          chan raft.RPC          // from the Inbox to raft
	notifier       *notifier
	confirmations  *confirmations
	pins           *pins
	failing        *sync.Map // from raft.ServerID to failures, for each follower whose messages are failing
	chunksSent     *atomic.Uint64
}

// Config connects a Transport to the rest of the node.
type Config struct {
	Stream          raft.StreamLayer
	Log             raft.LogStore // the storage's log, which has no stubs
	Snapshots       raft.SnapshotStore
	Timeout, Lease  time.Duration // Timeout applies to each chunk of a message, and Lease is the leader's lease
	CommitTimeout   time.Duration // raftstore's Config.CommitTimeout, not raft's
	MaxCommandBytes int

	// OnAck is called whenever a follower acknowledges entries.
	OnAck func(id string, end format.Position)
	// PositionOf returns the known end of a member's log.
	PositionOf func(id string) format.Position
	// Reconnected returns a channel that is closed when this node next connects to a member.
	Reconnected func(id string) <-chan struct{}
	// Disconnect closes the connections on which a member's raft calls this node.
	Disconnect func(id string)
}

// storeTime is how long a follower may take to store the largest message.
func (c Config) storeTime() time.Duration {
	return storage.ExtraTimeout(max(maxAppendBytes, c.MaxCommandBytes))
}

// NewTransport returns a node's transport.
func NewTransport(node *raftnode.Node, cfg Config) Transport {
	chunksSent := new(atomic.Uint64)
	inner := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: chunkedStream{cfg.Stream, cfg.storeTime(), chunksSent}, MaxPool: maxPool, Timeout: cfg.Timeout,
		Logger: telemetry.RaftLogger(node.Logger), MsgpackUseNewTimeFormat: true,
	})
	return Transport{
		NetworkTransport: inner, node: node, cfg: cfg, isLeaderInTerm: node.IsLeaderInTerm, inbox: make(chan raft.RPC),
		commitIndex:   func() uint64 { return node.Raft.CommitIndex() },
		notifier:      &notifier{maxSilence: cfg.Lease / 2, idle: map[raft.ServerID]idlePeriod{}},
		confirmations: newConfirmations(), pins: new(pins), failing: new(sync.Map), chunksSent: chunksSent,
	}
}

// Consumer implements raft.Transport. It returns the messages that have passed through the Inbox.
func (t Transport) Consumer() <-chan raft.RPC { return t.inbox }

// SetHeartbeatHandler implements raft.Transport, and rejects the heartbeats that would change raft's term or state.
//
// Raft handles heartbeats on the connection's goroutine, so a leader that is about to write an entry could write it with
// its successor's term (https://github.com/hashicorp/raft/issues/695). Other messages go through raft's main goroutine, and
// a new leader sends one right away.
func (t Transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && !t.keepsRaftState(req.Term) {
			t.node.ObserveHeartbeat(req)
			rpc.Respond(nil, errs.ErrNotYetFollowing)
			return
		}
		handle(rpc)
	})
}

// keepsRaftState reports whether a heartbeat of this term would leave raft's term and state as they are.
func (t Transport) keepsRaftState(term uint64) bool {
	current := t.node.Raft.CurrentTerm()
	return term < current || (term == current && t.node.Raft.State() == raft.Follower)
}

// maxPool is how many idle connections raft keeps to each node.
const maxPool = 3

// RetryStaleConnections repeats a failed call often enough to use up raft's pool, so that the last attempt has a new
// connection. It does not repeat a timeout. Pooled connections break unnoticed when the other node restarts, and raft asks
// for a vote only once. Repeating is safe, because a node gives the same response to a repeated request.
func RetryStaleConnections(call func() error) (err error) {
	for range maxPool + 1 {
		err = call()
		if failure, ok := errors.AsType[net.Error](err); err == nil || (ok && failure.Timeout()) {
			break
		}
	}
	return err
}

// SendTimeoutNow tells a successor to campaign at once. At worst, a repeated request costs another election.
func (t Transport) SendTimeoutNow(p raftnode.Peer) error {
	req := &raft.TimeoutNowRequest{RPCHeader: t.node.Header()}
	err := RetryStaleConnections(func() error {
		return t.TimeoutNow(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), req, new(raft.TimeoutNowResponse))
	})
	if err != nil {
		return fmt.Errorf("failed to make TimeoutNow RPC to %s: %w", p.ID, err)
	}
	return nil
}
