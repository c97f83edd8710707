package network

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// StreamLayer returns the connections of raft's NetworkTransport.
func (m *Mux) StreamLayer() raft.StreamLayer { return raftStream{m} }

type raftStream struct{ *Mux }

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

func (s raftStream) Addr() net.Addr { return advertised(s.Mux.Addr) }

func (s raftStream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	return s.Mux.Dial(ctx, KindRaft, string(addr), s.handlers.MemberAt(string(addr)))
}

type advertised string

func (advertised) Network() string { return "raftstore" }

func (a advertised) String() string { return string(a) }

func (m *Mux) offerRaft(conn net.Conn, from string) {
	m.countRaftConn(from, 1)
	defer m.countRaftConn(from, -1)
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

func (m *Mux) countRaftConn(id string, n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.raftConnCounts[id] += n; m.raftConnCounts[id] == 0 {
		delete(m.raftConnCounts, id)
	}
}

// HasRaftConn reports whether the node's raft has a connection to ours. A leader always
// has one, and all of them end when it dies.
func (m *Mux) HasRaftConn(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.raftConnCounts[id] > 0
}

// DisconnectRaft closes the connections on which a node's raft calls ours.
func (m *Mux) DisconnectRaft(id string) {
	m.Disconnect(func(c Connection) bool { return c.From == id && c.Kind == KindRaft })
}
