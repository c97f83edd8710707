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

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/telemetry"
)

// The kinds of connection. The first byte of the preamble is one of these. The values are part of the wire protocol, so
// they must never be reused.
const (
	KindRaft     byte = 'R' // hashicorp/raft's network transport
	KindRPC      byte = 'C' // calls between stores, net/rpc
	KindLiveness byte = 'L' // hello, then echo; see liveness/hello.go
	KindSidecar  byte = 'S' // data that is kept beside the log
	KindArchive  byte = 'A' // the state, for a backup
	// KindRecoveries is open to other clusters too; see membership/recovery_exchange.go.
	KindRecoveries byte = 'V'
)

const (
	// ProtocolVersion is the version of the preamble.
	ProtocolVersion = 2
	// maxProtocolVersion is the highest version that a node accepts. Its preamble is the same, and the raft of release 0.9.0 sends it.
	maxProtocolVersion = 3
	// HandshakeTimeout bounds the TLS handshake and the preamble.
	HandshakeTimeout = 5 * time.Second
	maxConns         = 1024         // while this many are open, no more are accepted; far more than a cluster needs
	maxUnidentified  = maxConns / 2 // see addUnidentified
)

// Mux owns the node's only port and tracks every connection to and from it, so that closing the Mux leaves nothing
// behind. It is safe for concurrent use once SetHandlers has been called.
type Mux struct {
	id        string // this node's ID
	Addr      string // at which other nodes reach this one
	connect   func(ctx context.Context, addr string) (net.Conn, error)
	TLS       *TLSFiles // nil for plain connections
	log       *slog.Logger
	ln        net.Listener
	raftConns chan net.Conn                             // hands accepted connections to raft
	serve     map[byte]func(conn net.Conn, from string) // the handler for each kind of connection
	handlers  Handlers

	refused telemetry.RecentMessages // recently rejected callers, with the reason

	ctx    context.Context // canceled by Close; aborts hanging dials
	cancel context.CancelFunc
	closed <-chan struct{} // ctx.Done()
	wg     sync.WaitGroup  // acceptLoop, and the handlers of accepted connections

	mu             sync.Mutex              // guards the fields below
	conns          map[net.Conn]Connection // keyed by the connection below TLS; nil after Close
	raftConnCounts map[string]int          // the number of raft connections from each node
	// unidentified has the accepted connections whose preamble has not been processed yet, oldest first.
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
	// Each of these serves one connection of its kind, from the node with the ID from. The connection is closed when
	// the handler returns.
	RPC, Liveness, Sidecar, Archive, Recoveries func(conn net.Conn, from string)

	MemberAt  func(addr string) string // returns the ID of the member at an address, or ""
	Authorize func(Caller) error       // returns nil if the caller may connect
	OnRemoved func()                   // called when a member rejects this node as a non-member
	// OnForeignCall is called when an authenticated node of another cluster dials this one by its ID, and OnForeignResponse when
	// this node probes a node that turns out to be in another cluster. Both are optional.
	OnForeignCall     func(Caller)
	OnForeignResponse func(id string)
	// Self returns the cluster ID and the log position that this node sends in its preambles.
	Self func() (cluster string, log format.Position)
	// Refusal returns an error for a node to which only connections for liveness and recoveries may be opened. It is optional.
	Refusal func(id string) error
	// CheckTarget returns nil if raft may connect to the member with this ID and address.
	CheckTarget func(ctx context.Context, id, addr string) error
}

// NewMux returns a Mux that owns cfg.Listener. The caller must call SetHandlers, and then Start.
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

// SetHandlers sets the handlers. It must be called before Start and Dial.
func (m *Mux) SetHandlers(h Handlers) {
	m.handlers = h
	m.serve = map[byte]func(net.Conn, string){
		KindRaft: m.handOverToRaft, KindRPC: h.RPC, KindLiveness: h.Liveness, KindSidecar: h.Sidecar, KindArchive: h.Archive,
		KindRecoveries: h.Recoveries,
	}
}

// Start begins to accept connections. It does nothing after Close, when Wait may already be running.
func (m *Mux) Start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conns != nil {
		m.wg.Go(m.acceptLoop)
	}
}

// acceptLoop accepts connections until the Mux is closed, and serves each on a goroutine of its own.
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
			m.wg.Go(func() { m.serveConn(conn) })
			continue
		}
		if m.ctx.Err() != nil {
			return
		}
		// Probably out of file descriptors: back off instead of spinning.
		m.log.Error("raftstore: accept failed", "error", err)
		if !backoff.Wait(m.ctx) {
			return
		}
	}
}

// serveConn performs the handshake on an accepted connection, and then runs the handler for its kind.
func (m *Mux) serveConn(raw net.Conn) {
	defer m.untrack(raw)
	raw.SetDeadline(time.Now().Add(HandshakeTimeout))
	conn, kind, from, err := m.readPreamble(raw)
	m.removeUnidentified(raw)
	if err != nil {
		raw.Close()
		level := slog.LevelWarn
		host, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
		// Rejected nodes keep dialing, so don't warn of repeats, or of the conditions that the node's status reports.
		expected := errors.Is(err, io.EOF) || errors.Is(err, errs.ErrNotAdmitted) || errors.Is(err, errs.ErrRemoved)
		if m.refused.SeenRecently(host+withoutPorts(err)) || expected {
			level = slog.LevelDebug
		}
		m.log.Log(context.Background(), level, "raftstore: connection refused", "remote", raw.RemoteAddr().String(), "error", err)
		return
	}
	raw.SetDeadline(time.Time{})
	m.setCaller(raw, Connection{Kind: kind, From: from, Authorized: true})
	established := &muxConn{Conn: conn, done: make(chan struct{})}
	m.serve[kind](established, from)
	established.Close()
}

// withoutPorts returns an error's text without the addresses that a net.OpError adds, so that it is the same for every
// connection from a host.
func withoutPorts(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	return err.Error()
}

// Connection describes an open connection.
type Connection struct {
	Kind       byte      // 0 for an accepted connection whose preamble has not arrived yet
	From       string    // the ID of the node that has opened it; "" if this node did, or if it is not known yet
	To         string    // the ID of the node that this one has dialed, or ""
	Authorized bool      // it was accepted, and its caller has passed the handshake
	Dialed     time.Time // when this node dialed it; zero for an accepted connection
}

// track registers an open connection. It returns false if the Mux is closed, in which case the caller must close c.
func (m *Mux) track(c net.Conn, info Connection) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conns == nil {
		return false
	}
	m.conns[c] = info
	return true
}

func (m *Mux) untrack(c net.Conn) {
	m.mu.Lock()
	delete(m.conns, c)
	m.mu.Unlock()
}

// setCaller records the kind and the caller of an accepted connection, unless it is no longer tracked.
func (m *Mux) setCaller(c net.Conn, info Connection) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, open := m.conns[c]; open {
		m.conns[c] = info
	}
}

// LivenessCallers returns the IDs of the nodes that have an authorized liveness connection to this node.
func (m *Mux) LivenessCallers() (ids []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.conns {
		if c.Authorized && c.Kind == KindLiveness {
			ids = append(ids, c.From)
		}
	}
	return ids
}

// Disconnect closes the connections for which matches returns true. It calls matches without holding a lock.
func (m *Mux) Disconnect(matches func(Connection) bool) {
	m.mu.Lock()
	conns := maps.Clone(m.conns)
	m.mu.Unlock() // matches may take other locks
	for c, info := range conns {
		if matches(info) {
			c.Close()
		}
	}
}

// addUnidentified registers a connection whose caller has not identified itself yet. If there are too many, it closes
// the oldest, so that nobody can lock other nodes out just by opening connections.
func (m *Mux) addUnidentified(c net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unidentified = append(m.unidentified, c)
	if len(m.unidentified) > maxUnidentified {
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

// Close closes the port and all connections, and aborts running dials. It does not wait for the handlers; see Wait.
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

// muxConn is an established connection that signals when it is closed.
type muxConn struct {
	net.Conn
	once    sync.Once
	done    chan struct{} // closed by the first Close
	onClose func()        // called by the first Close; may be nil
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
