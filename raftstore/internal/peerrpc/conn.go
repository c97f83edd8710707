package peerrpc

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

// writeLimit is how long a peer may refuse to read before its connection is closed. It leaves the liveness monitor
// the time to notice the stall first.
const writeLimit = 8 * time.Second

// rpcConn reports the end of input at once; net/rpc would first wait for running
// calls. It also closes a connection whose peer has stopped reading.
type rpcConn struct {
	net.Conn
	ended func()
}

func (c *rpcConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.ended()
	}
	return n, err
}

func (c *rpcConn) Write(p []byte) (written int, err error) {
	if written, err = network.WriteInChunks(c.Conn, p, writeLimit); err != nil {
		c.Close()
	}
	return written, err
}

// progressConn counts the signs that a connection is moving. A small write is none, because the kernel buffers it in any case.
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
