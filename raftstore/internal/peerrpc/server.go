package peerrpc

import (
	"context"
	"net"
	"net/rpc"
	"sync"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/wire"
)

// Serve answers the calls on a connection until it ends. service returns the receiver of the calls, which embeds
// the session.
func Serve(conn net.Conn, service func(*ServerConn) any) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	srv := rpc.NewServer()
	if err := srv.RegisterName("Store", service(&ServerConn{conn: ctx, calls: make(map[uint64]runningCall)})); err != nil {
		panic(err) // its methods have the wrong signatures
	}
	srv.ServeConn(&rpcConn{conn, cancel})
}

// ServerConn tracks the running calls of one connection.
type ServerConn struct {
	conn context.Context // ends with the connection

	mu    sync.Mutex
	calls map[uint64]runningCall // calls that can be cancelled, by Request.Call
}

// Handle calls f with a context that ends when the caller gives up.
func (s *ServerConn) Handle(q *wire.Request, f func(context.Context) error) error {
	ctx := s.conn
	if q.Call != 0 { // earlier releases don't cancel calls
		ctx = s.call(q.Call).ctx
		defer s.end(q.Call)
	}
	if q.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, q.Timeout)
		defer cancel()
	}
	return f(ctx)
}

type runningCall struct {
	ctx    context.Context
	cancel context.CancelFunc
}

// lateCall is how long a cancellation is remembered. It may arrive before its call starts, or after the call
// has ended.
const lateCall = 10 * time.Second

// Cancel cancels a call whose caller has given up. net/rpc runs each call in its
// own goroutine, so the call itself may start later or have ended.
func (s *ServerConn) Cancel(q *wire.Request, _ *wire.Reply) error {
	s.call(q.Call).cancel()
	time.AfterFunc(lateCall, func() { s.end(q.Call) })
	return nil
}

func (s *ServerConn) call(id uint64) runningCall {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, ok := s.calls[id]
	if !ok {
		c.ctx, c.cancel = context.WithCancel(s.conn)
		s.calls[id] = c
	}
	return c
}

func (s *ServerConn) end(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c, ok := s.calls[id]; ok {
		c.cancel()
		delete(s.calls, id)
	}
}
