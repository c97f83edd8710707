package workaround

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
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

// SetHeartbeatHandler keeps heartbeats from changing raft's term or state. raft handles them on the
// connection's goroutine, so a leader that is about to write an entry could write it with its successor's
// term (https://github.com/hashicorp/raft/issues/695). Other messages go through raft's main goroutine, and a
// new leader sends one right away.
func (t Transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if q, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && !t.follows(q.Term) {
			t.node.ObserveHeartbeat(q)
			rpc.Respond(nil, errs.ErrNotYetFollowing)
			return
		}
		handle(rpc)
	})
}

// follows reports whether a heartbeat of this term would leave raft's term and state as they are.
func (t Transport) follows(term uint64) bool {
	now := t.node.Raft.CurrentTerm()
	return term < now || term == now && t.node.Raft.State() == raft.Follower
}

// maxPool is how many idle connections raft keeps to each node.
const maxPool = 3

// RetryStaleConnections repeats a call until it has had a new connection. raft's idle connections break unnoticed when
// the other node restarts, and it asks for a vote only once. A node gives the same answer to a repeated request.
func RetryStaleConnections(call func() error) (err error) {
	for range maxPool + 1 {
		err = call()
		if failure, ok := errors.AsType[net.Error](err); err == nil || ok && failure.Timeout() {
			break
		}
	}
	return err
}

// SendTimeoutNow tells a successor to campaign at once. At worst, a repeated request costs another election.
func (t Transport) SendTimeoutNow(p raftnode.Peer) error {
	q := &raft.TimeoutNowRequest{RPCHeader: t.node.Header()}
	err := RetryStaleConnections(func() error {
		return t.TimeoutNow(raft.ServerID(p.ID), raft.ServerAddress(p.Addr), q, new(raft.TimeoutNowResponse))
	})
	if err != nil {
		return fmt.Errorf("failed to make TimeoutNow RPC to %s: %w", p.ID, err)
	}
	return nil
}

// chunkedConn wraps a raft connection. raft sets one deadline for a whole call, regardless of its size;
// chunkedConn applies the timeout to each chunk of the request instead, and then to the response.
type chunkedConn struct {
	net.Conn
	limit, store time.Duration // timeout per chunk; extra time for the response, to store the largest request
	wait         atomic.Int64  // timeout for the response: raft's, plus store
}

func (c *chunkedConn) Write(p []byte) (int, error) { return network.WriteInChunks(c.Conn, p, c.limit) }

func (c *chunkedConn) Read(p []byte) (int, error) {
	c.Conn.SetReadDeadline(time.Now().Add(time.Duration(c.wait.Load())))
	return c.Conn.Read(p)
}

func (c *chunkedConn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *chunkedConn) SetWriteDeadline(time.Time) error { return nil }
func (c *chunkedConn) SetReadDeadline(t time.Time) error {
	c.wait.Store(int64(time.Until(t) + c.store))
	return nil
}

// chunkedStream makes each connection that raft dials a chunkedConn.
type chunkedStream struct {
	raft.StreamLayer
	store time.Duration
}

func (s chunkedStream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := s.StreamLayer.Dial(addr, timeout)
	if err != nil {
		return nil, err
	}
	return &chunkedConn{Conn: conn, limit: timeout, store: s.store}, nil
}

// watched returns a reader for an incoming snapshot that fails if its sender falls silent. raft reads it without a
// deadline, and can neither vote nor follow another leader meanwhile.
func (t Transport) watched(data io.Reader, from string) io.Reader {
	return watchedReader{data, t.cfg.Timeout, func() { t.cfg.Disconnect(from) }}
}

type watchedReader struct {
	io.Reader
	limit  time.Duration
	hangUp func()
}

func (r watchedReader) Read(p []byte) (int, error) {
	defer time.AfterFunc(r.limit, r.hangUp).Stop()
	return r.Reader.Read(p)
}
