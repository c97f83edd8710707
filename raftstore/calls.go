package raftstore

import (
	"context"
	"net"
	"time"
)

type runningCall struct {
	ctx    context.Context
	cancel context.CancelFunc
}

// lateCall is how long a cancellation is remembered. It may arrive before its call starts, or after the call
// has ended.
const lateCall = 10 * time.Second

// Cancel cancels a call whose caller has given up. net/rpc runs each call in its
// own goroutine, so the call itself may start later or have ended.
func (v *service) Cancel(q *request, _ *reply) error {
	v.call(q.Call).cancel()
	time.AfterFunc(lateCall, func() { v.end(q.Call) })
	return nil
}

func (v *service) call(id uint64) runningCall {
	v.mu.Lock()
	defer v.mu.Unlock()
	c, ok := v.calls[id]
	if !ok {
		c.ctx, c.cancel = context.WithCancel(v.conn)
		v.calls[id] = c
	}
	return c
}

func (v *service) end(id uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if c, ok := v.calls[id]; ok {
		c.cancel()
		delete(v.calls, id)
	}
}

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
	if written, err = writeSteadily(c.Conn, p, silentAfter); err != nil {
		c.Close()
	}
	return written, err
}
