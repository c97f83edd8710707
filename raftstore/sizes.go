package raftstore

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Commands may have any size up to Config.MaxCommandBytes. So timeouts grow with the amount of data, and
// memory is limited in bytes rather than entries.

// steadyConn wraps a raft connection. raft sets one deadline for a whole call, regardless of its size;
// steadyConn applies the timeout to each chunk of the request instead, and then to the response.
type steadyConn struct {
	net.Conn
	limit, store time.Duration // timeout per chunk; extra time for the response, to store the largest request
	wait         atomic.Int64  // timeout for the response: raft's, plus store
}

func (c *steadyConn) Write(p []byte) (int, error) { return writeSteadily(c.Conn, p, c.limit) }

func (c *steadyConn) Read(p []byte) (int, error) {
	c.Conn.SetReadDeadline(time.Now().Add(time.Duration(c.wait.Load())))
	return c.Conn.Read(p)
}

func (c *steadyConn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *steadyConn) SetWriteDeadline(time.Time) error { return nil }
func (c *steadyConn) SetReadDeadline(t time.Time) error {
	c.wait.Store(int64(time.Until(t) + c.store))
	return nil
}

// steadyStream makes each connection that raft dials a steadyConn.
type steadyStream struct {
	raft.StreamLayer
	store time.Duration
}

func (s steadyStream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := s.StreamLayer.Dial(addr, timeout)
	if err != nil {
		return nil, err
	}
	return &steadyConn{Conn: conn, limit: timeout, store: s.store}, nil
}
