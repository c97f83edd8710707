package peerrpc

import (
	"net"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

// writeLimit is how long a peer may refuse to read before its connection is closed.
const writeLimit = 4 * time.Second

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
