package raftstore

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// streamLayer returns the connections of raft's NetworkTransport.
func (m *mux) streamLayer() raft.StreamLayer { return raftStream{m} }

type raftStream struct{ *mux }

func (s raftStream) Accept() (net.Conn, error) {
	select {
	case c := <-s.raftConns:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// Close does nothing: raft calls it on shutdown, but the owner closes the mux later.
func (s raftStream) Close() error { return nil }

func (s raftStream) Addr() net.Addr { return advertised(s.advertise) }

func (s raftStream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.life, timeout)
	defer cancel()
	return s.mux.dial(ctx, kindRaft, string(addr), s.node.MemberAt(string(addr)))
}

type advertised string

func (advertised) Network() string { return "raftstore" }

func (a advertised) String() string { return string(a) }

func (m *mux) offerRaft(conn net.Conn, from string) {
	m.hear(from, 1)
	defer m.hear(from, -1)
	select {
	case m.raftConns <- conn:
	case <-m.closed:
		return
	}
	// raft's handler has its own goroutine and closes the connection.
	select {
	case <-conn.(*muxConn).done:
	case <-m.closed:
	}
}

func (m *mux) hear(id string, n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.heard[id] += n; m.heard[id] == 0 {
		delete(m.heard, id)
	}
}

// hears reports whether the node's raft has a connection to ours. A leader always
// has one, and all of them end when it dies.
func (m *mux) hears(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.heard[id] > 0
}
