package peerrpc

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

// net/rpc has no timeouts, and gives no access to the state of its connection. These two wrappers add what the client
// and the server need.

// writeTimeout is how long a peer may refuse to read before its connection is closed. It is longer than
// liveness.SilenceTimeout, so that the liveness monitor notices the stall first.
const writeTimeout = 8 * time.Second

// rpcConn is the connection that net/rpc runs on. It reports the end of its input at once, whereas net/rpc would first
// wait for running calls. It also closes itself if the peer stops reading.
type rpcConn struct {
	net.Conn
	onEOF func() // called whenever a read fails, for any reason
}

func (c *rpcConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.onEOF()
	}
	return n, err
}

func (c *rpcConn) Write(p []byte) (written int, err error) {
	if written, err = network.WriteInChunks(c.Conn, p, writeTimeout); err != nil {
		c.Close()
	}
	return written, err
}

// progressConn increments progress at each sign that data is moving, which lets a Link tell a slow connection from a
// stalled one. Every read counts, but a write only if it is a full chunk, because the kernel buffers a small write even
// on a stalled connection.
type progressConn struct {
	net.Conn
	progress *atomic.Uint64
}

func (c progressConn) Read(p []byte) (int, error) {
	defer c.progress.Add(1)
	return c.Conn.Read(p)
}

func (c progressConn) Write(p []byte) (int, error) {
	if len(p) == network.WriteChunkSize {
		defer c.progress.Add(1)
	}
	return c.Conn.Write(p)
}
