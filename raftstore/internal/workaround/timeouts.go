package workaround

import (
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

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
