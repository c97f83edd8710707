package workaround

import (
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

// This file makes raft's network timeouts depend on progress: a large message may take long, but must not fall silent.

// chunkedConn wraps a connection that raft has dialed. Raft sets one deadline for a whole call, regardless of its size, so
// a large message on a slow link could never arrive. chunkedConn applies the timeout to each chunk of the request instead,
// and then to the response.
type chunkedConn struct {
	net.Conn
	chunkTimeout, storeTime time.Duration  // storeTime is the receiver's extra time for storing the request
	responseTimeout         atomic.Int64   // a time.Duration: raft's timeout plus storeTime
	chunksSent              *atomic.Uint64 // see Transport.ChunksSent
}

// Write gives each chunk of p its own deadline.
func (c *chunkedConn) Write(p []byte) (int, error) {
	return network.WriteInChunks(chunkCounter{c.Conn, c.chunksSent}, p, c.chunkTimeout)
}

// chunkCounter counts the writes of a whole chunk, which leaves out heartbeats and other small messages.
type chunkCounter struct {
	net.Conn
	count *atomic.Uint64
}

func (c chunkCounter) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if n == network.WriteChunkSize {
		c.count.Add(1)
	}
	return n, err
}

// ChunksSent returns a number that grows while a large message is on its way to another node.
func (t Transport) ChunksSent() uint64 { return t.chunksSent.Load() }

// Read gives each call its own deadline.
func (c *chunkedConn) Read(p []byte) (int, error) {
	c.Conn.SetReadDeadline(time.Now().Add(time.Duration(c.responseTimeout.Load())))
	return c.Conn.Read(p)
}

// SetDeadline only affects reads; see SetWriteDeadline.
func (c *chunkedConn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetWriteDeadline ignores raft's deadline, because Write sets one for each chunk.
func (c *chunkedConn) SetWriteDeadline(time.Time) error { return nil }

// SetReadDeadline turns raft's deadline into a timeout, which starts anew with each Read.
func (c *chunkedConn) SetReadDeadline(t time.Time) error {
	c.responseTimeout.Store(int64(time.Until(t) + c.storeTime))
	return nil
}

// chunkedStream makes each connection that raft dials a chunkedConn.
type chunkedStream struct {
	raft.StreamLayer
	storeTime  time.Duration
	chunksSent *atomic.Uint64
}

func (s chunkedStream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := s.StreamLayer.Dial(addr, timeout)
	if err != nil {
		return nil, err
	}
	return &chunkedConn{Conn: conn, chunkTimeout: timeout, storeTime: s.storeTime, chunksSent: s.chunksSent}, nil
}

// withIdleTimeout wraps the data of an incoming snapshot, so that reading fails if the sender falls silent. Raft reads a
// snapshot without a deadline, and can neither vote nor follow another leader meanwhile.
func (t Transport) withIdleTimeout(data io.Reader, from string) io.Reader {
	return idleTimeoutReader{data, t.cfg.Timeout, func() { t.cfg.Disconnect(from) }}
}

// idleTimeoutReader calls disconnect if a Read takes longer than timeout. Closing the connection then ends that Read.
type idleTimeoutReader struct {
	io.Reader
	timeout    time.Duration
	disconnect func()
}

func (r idleTimeoutReader) Read(p []byte) (int, error) {
	defer time.AfterFunc(r.timeout, r.disconnect).Stop()
	return r.Reader.Read(p)
}
