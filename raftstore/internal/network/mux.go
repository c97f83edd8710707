package network

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
)

// The first byte of a connection says what it is for. The values are part of the
// wire protocol; never reuse them.
const (
	KindRaft     byte = 'R' // hashicorp/raft's network transport
	KindRPC      byte = 'C' // calls between stores, net/rpc
	KindLiveness byte = 'L' // hello, then echo; see liveness/hello.go
	KindSidecar  byte = 'S' // data that is kept beside the log
	KindArchive  byte = 'A' // the state, for a backup; since release 0.6.0
	// KindRecoveries is open to other clusters too; see membership/exchange.go. Since release 0.7.0.
	KindRecoveries byte = 'V'
)

const (
	// ProtocolVersion is the version of the preamble. Releases that speak version 1 don't support metadata.
	// They may connect, and are dialed with version 1, until the cluster has metadata.
	ProtocolVersion = 2
	// format2Protocol has the same preamble. raft dials with it in data format 2, so that releases up to 0.6.0 hang up
	// instead of storing what they cannot read.
	format2Protocol = 3
	// HandshakeTimeout bounds the TLS handshake and the preamble.
	HandshakeTimeout = 5 * time.Second
	maxConns         = 1024 // far more than any reasonable cluster needs
	maxUnidentified  = maxConns / 2
)

// Mux owns the node's only port and every connection to and from it, so that
// closing it leaves nothing behind.
type Mux struct {
	id        string
	Addr      string
	connect   func(ctx context.Context, addr string) (net.Conn, error)
	TLS       *TLSFiles
	log       *slog.Logger
	ln        net.Listener
	raftConns chan net.Conn
	serve     map[byte]func(conn net.Conn, from string)
	handlers  Handlers

	refused telemetry.RecentMessages // callers that were refused, with the reason

	version1 sync.Map // address → time.Time until which its node is assumed to speak version 1

	ctx            context.Context // canceled by Close; aborts hanging dials
	cancel         context.CancelFunc
	closed         <-chan struct{} // ctx.Done()
	wg             sync.WaitGroup
	mu             sync.Mutex
	conns          map[net.Conn]Connection
	raftConnCounts map[string]int // number of raft connections from each node
	// unidentified are connections whose callers have not identified themselves yet, oldest first.
	unidentified []net.Conn
}

// Config describes a node's port.
type Config struct {
	NodeID        string
	Listener      net.Listener
	AdvertiseAddr string // default: the listener's address
	Dial          func(ctx context.Context, addr string) (net.Conn, error)
	TLS           *TLSFiles // nil for plain connections
	Logger        *slog.Logger
}

// Handlers connects a mux to the rest of the node.
type Handlers struct {
	RPC, Liveness, Sidecar, Archive, Recoveries func(conn net.Conn, from string) // serve a connection of that kind

	MemberAt  func(addr string) string // id of the member at an address, or ""
	Authorize func(Caller) error       // nil if the caller may connect
	OnRemoved func()                   // called when a member rejects this node as a non-member
	// OnForeignCall is called when an authenticated node of another cluster dials this one by its id, and OnForeignResponse when
	// this node probes a node that turns out to be in another cluster. Both are optional.
	OnForeignCall     func(Caller)
	OnForeignResponse func(id string)
	// Self returns this node's cluster id and log position.
	Self func() (cluster string, log format.Position)
	// DataFormat returns that of the cluster. Optional.
	DataFormat func() uint32
}

// NewMux takes over the listener. Call Handle, and then Start.
func NewMux(cfg Config) *Mux {
	ctx, cancel := context.WithCancel(context.Background())
	m := &Mux{
		id: cfg.NodeID, Addr: cfg.AdvertiseAddr, connect: cfg.Dial, TLS: cfg.TLS, log: cfg.Logger, ln: cfg.Listener,
		raftConns: make(chan net.Conn), ctx: ctx, cancel: cancel, closed: ctx.Done(),
		conns: map[net.Conn]Connection{}, raftConnCounts: map[string]int{},
	}
	if m.Addr == "" {
		m.Addr = m.ln.Addr().String()
	}
	return m
}

// SetHandlers sets the handlers, before any connection is opened.
func (m *Mux) SetHandlers(h Handlers) {
	m.handlers = h
	m.serve = map[byte]func(net.Conn, string){
		KindRaft: m.offerRaft, KindRPC: h.RPC, KindLiveness: h.Liveness, KindSidecar: h.Sidecar, KindArchive: h.Archive,
		KindRecoveries: h.Recoveries,
	}
}

// Start begins to accept connections.
func (m *Mux) Start() {
	m.wg.Go(m.acceptLoop)
}

func (m *Mux) acceptLoop() {
	backoff := retry.Exponential{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		conn, err := m.ln.Accept()
		if err == nil {
			backoff.Reset()
			if m.NumConnections() >= maxConns {
				conn.Close()
				continue
			}
			if !m.track(conn, Connection{}) {
				conn.Close()
				return
			}
			m.addUnidentified(conn)
			m.wg.Go(func() { m.accepted(conn) })
			continue
		}
		select {
		case <-m.closed:
			return
		default:
		}
		// Probably out of file descriptors: back off instead of spinning.
		m.log.Error("raftstore: accept failed", "error", err)
		select {
		case <-m.closed:
			return
		case <-time.After(backoff.Next()):
		}
	}
}

func (m *Mux) accepted(raw net.Conn) {
	defer m.untrack(raw)
	raw.SetDeadline(time.Now().Add(HandshakeTimeout))
	conn, kind, from, err := m.readPreamble(raw)
	m.removeUnidentified(raw)
	if err != nil {
		raw.Close()
		level := slog.LevelWarn
		host, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
		if m.refused.SeenRecently(host+withoutPorts(err)) || errors.Is(err, io.EOF) || errors.Is(err, errs.ErrNotAdmitted) || errors.Is(err, errs.ErrRemoved) { // Status reports these, and the other nodes keep trying
			level = slog.LevelDebug
		}
		m.log.Log(context.Background(), level, "raftstore: connection refused", "remote", raw.RemoteAddr().String(), "error", err)
		return
	}
	raw.SetDeadline(time.Time{})
	tc := &muxConn{Conn: conn, done: make(chan struct{})}
	m.serve[kind](tc, from)
	tc.Close()
}

// withoutPorts returns an error's text without addresses, so that it is the same for every connection.
func withoutPorts(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	return err.Error()
}

// Connection describes an open connection.
type Connection struct {
	Kind   byte
	From   string    // the id of the node that has opened it; "" if this node did, or if it is not known yet
	To     string    // the id of the node that this one has dialed, or ""
	Dialed time.Time // when it did
}

func (m *Mux) track(c net.Conn, about Connection) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conns == nil {
		return false
	}
	m.conns[c] = about
	return true
}

func (m *Mux) untrack(c net.Conn) {
	m.mu.Lock()
	delete(m.conns, c)
	m.mu.Unlock()
}

func (m *Mux) setCaller(c net.Conn, kind byte, from string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, open := m.conns[c]; open {
		m.conns[c] = Connection{Kind: kind, From: from}
	}
}

// Disconnect closes the connections that match.
func (m *Mux) Disconnect(matches func(Connection) bool) {
	m.mu.Lock()
	conns := maps.Clone(m.conns)
	m.mu.Unlock() // matches may take other locks
	for c, about := range conns {
		if matches(about) {
			c.Close()
		}
	}
}

// addUnidentified registers a connection whose caller has not identified itself yet. If there are too many, it closes
// the oldest, so that nobody can lock other nodes out just by opening connections.
func (m *Mux) addUnidentified(c net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.unidentified = append(m.unidentified, c); len(m.unidentified) > maxUnidentified {
		m.unidentified[0].Close()
		m.unidentified = m.unidentified[1:]
	}
}

// removeUnidentified unregisters a connection passed to addUnidentified.
func (m *Mux) removeUnidentified(c net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unidentified = slices.DeleteFunc(m.unidentified, func(other net.Conn) bool { return other == c })
}

// NumConnections returns the number of open connections.
func (m *Mux) NumConnections() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.conns)
}

// Close closes the port and all connections at once.
func (m *Mux) Close() {
	m.mu.Lock()
	conns := m.conns
	m.conns = nil
	m.mu.Unlock()
	m.cancel()
	m.ln.Close()
	for c := range conns {
		c.Close()
	}
}

// Wait waits, after Close, until the handlers of all connections have returned.
func (m *Mux) Wait() { m.wg.Wait() }

// muxConn signals when it is closed.
type muxConn struct {
	net.Conn
	once    sync.Once
	done    chan struct{}
	onClose func()
}

func (c *muxConn) Close() error {
	err := c.Conn.Close()
	c.once.Do(func() {
		close(c.done)
		if c.onClose != nil {
			c.onClose()
		}
	})
	return err
}
