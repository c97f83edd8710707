package raftstore

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"
)

// The first byte of a connection says what it is for. The values are part of the
// wire protocol; never reuse them.
const (
	kindRaft     byte = 'R' // hashicorp/raft's network transport
	kindRPC      byte = 'C' // calls between stores, net/rpc
	kindLiveness byte = 'L' // hello, then echo; see liveness.go
)

const (
	// protocolVersion is the version of the preamble. Releases that speak version 1 don't support metadata.
	// They may connect, and are dialed with version 1, until the cluster has metadata.
	protocolVersion  = 2
	handshakeTimeout = 5 * time.Second
	maxConns         = 1024 // far more than any reasonable cluster needs
	maxStrangers     = maxConns / 2
)

// mux owns the node's only port and every connection to and from it, so that
// closing it leaves nothing behind.
type mux struct {
	id        string
	advertise string
	connect   func(ctx context.Context, addr string) (net.Conn, error)
	tls       *tlsFiles
	log       *slog.Logger
	ln        net.Listener
	raftConns chan net.Conn
	serve     map[byte]func(conn net.Conn, from string)
	node      handlers

	refused recentMessages // callers that were refused, with the reason

	old sync.Map // address → time.Time until which its node is assumed to speak version 1

	life   context.Context // canceled by cut; aborts hanging dials
	end    context.CancelFunc
	closed <-chan struct{} // life.Done()
	wg     sync.WaitGroup
	mu     sync.Mutex
	conns  map[net.Conn]string // the id of the node that opened each; "" if this node did, or not known yet
	heard  map[string]int      // number of raft connections from each node
	// strangers are connections whose callers have not identified themselves yet, oldest first.
	strangers []net.Conn
}

// muxConfig describes a node's port.
type muxConfig struct {
	NodeID        string
	Listener      net.Listener
	AdvertiseAddr string // default: the listener's address
	Dial          func(ctx context.Context, addr string) (net.Conn, error)
	TLS           *tlsFiles // nil for plain connections
	Logger        *slog.Logger
}

// handlers connects a mux to the rest of the node.
type handlers struct {
	Calls, Liveness func(conn net.Conn, from string) // serve a connection of that kind

	MemberAt  func(addr string) string // id of the member at an address, or ""
	Authorize func(caller) error       // nil if the caller may connect
	Removed   func()                   // called when a member rejects this node as a non-member
	// Self returns this node's cluster id and log position.
	Self func() (cluster string, log logPosition)
}

// newMux takes over the listener. Call Handle, and then Start.
func newMux(cfg muxConfig) *mux {
	life, end := context.WithCancel(context.Background())
	m := &mux{
		id: cfg.NodeID, advertise: cfg.AdvertiseAddr, connect: cfg.Dial, tls: cfg.TLS, log: cfg.Logger, ln: cfg.Listener,
		raftConns: make(chan net.Conn), life: life, end: end, closed: life.Done(),
		conns: map[net.Conn]string{}, heard: map[string]int{},
	}
	if m.advertise == "" {
		m.advertise = m.ln.Addr().String()
	}
	return m
}

// handle sets the handlers, before any connection is opened.
func (m *mux) handle(h handlers) {
	m.node = h
	m.serve = map[byte]func(net.Conn, string){kindRaft: m.offerRaft, kindRPC: h.Calls, kindLiveness: h.Liveness}
}

// start begins to accept connections.
func (m *mux) start() {
	m.wg.Go(m.acceptLoop)
}

func (m *mux) acceptLoop() {
	delay := time.Duration(0)
	for {
		conn, err := m.ln.Accept()
		if err == nil {
			delay = 0
			if m.connections() >= maxConns {
				conn.Close()
				continue
			}
			if !m.track(conn) {
				conn.Close()
				return
			}
			m.await(conn)
			m.wg.Go(func() { m.accepted(conn) })
			continue
		}
		select {
		case <-m.closed:
			return
		default:
		}
		// Probably out of file descriptors: back off instead of spinning.
		delay = min(max(2*delay, 5*time.Millisecond), time.Second)
		m.log.Error("raftstore: accept failed", "error", err)
		select {
		case <-m.closed:
			return
		case <-time.After(delay):
		}
	}
}

func (m *mux) accepted(raw net.Conn) {
	defer m.untrack(raw)
	raw.SetDeadline(time.Now().Add(handshakeTimeout))
	conn, kind, from, err := m.greet(raw)
	m.met(raw)
	if err != nil {
		raw.Close()
		level := slog.LevelWarn
		host, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
		if m.refused.seenRecently(host+withoutPorts(err)) || errors.Is(err, io.EOF) || errors.Is(err, xErrNotAdmitted) || errors.Is(err, xErrRemoved) { // Status reports these, and the other nodes keep trying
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

// errNoAnswer is what a caller gets from a node that speaks version 1.
var errNoAnswer = errors.New("the connection ended without an answer")

// oldFor is how long a node is assumed to speak version 1.
const oldFor = 5 * time.Second

// dial connects to addr for one purpose. target is the id of the node expected there.
func (m *mux) dial(ctx context.Context, kind byte, addr, target string) (net.Conn, error) {
	until, old := m.old.Load(addr)
	if !old || time.Now().After(until.(time.Time)) {
		conn, err := m.dialVersion(ctx, protocolVersion, kind, addr, target)
		if cluster, _ := m.node.Self(); !errors.Is(err, errNoAnswer) || cluster != "" {
			return conn, err
		}
		m.old.Store(addr, time.Now().Add(oldFor))
	}
	return m.dialVersion(ctx, 1, kind, addr, target)
}

func (m *mux) dialVersion(ctx context.Context, version, kind byte, addr, target string) (net.Conn, error) {
	raw, err := m.connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	if !m.track(raw) {
		raw.Close()
		return nil, xErrClosed
	}
	conn, err := m.introduce(ctx, raw, version, kind, target)
	if err != nil {
		raw.Close()
		m.untrack(raw)
		return nil, err
	}
	return &muxConn{Conn: conn, done: make(chan struct{}), onClose: func() { m.untrack(raw) }}, nil
}

func (m *mux) track(c net.Conn) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conns == nil {
		return false
	}
	m.conns[c] = ""
	return true
}

func (m *mux) name(c net.Conn, from string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, open := m.conns[c]; open {
		m.conns[c] = from
	}
}

// expel closes the connections of callers that may no longer connect.
func (m *mux) expel(stranger func(id string) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c, from := range m.conns {
		if from != "" && stranger(from) {
			c.Close()
		}
	}
}

// await registers a connection whose caller has not identified itself yet. If there are too many, it closes
// the oldest, so that nobody can lock other nodes out just by opening connections.
func (m *mux) await(c net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.strangers = append(m.strangers, c); len(m.strangers) > maxStrangers {
		m.strangers[0].Close()
		m.strangers = m.strangers[1:]
	}
}

// met unregisters a connection passed to await.
func (m *mux) met(c net.Conn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.strangers = slices.DeleteFunc(m.strangers, func(other net.Conn) bool { return other == c })
}

// connections returns the number of open connections.
func (m *mux) connections() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.conns)
}

func (m *mux) untrack(c net.Conn) {
	m.mu.Lock()
	delete(m.conns, c)
	m.mu.Unlock()
}

// cut closes the port and all connections at once.
func (m *mux) cut() {
	m.mu.Lock()
	conns := m.conns
	m.conns = nil
	m.mu.Unlock()
	m.end()
	m.ln.Close()
	for c := range conns {
		c.Close()
	}
}

func (m *mux) wait() { m.wg.Wait() }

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
