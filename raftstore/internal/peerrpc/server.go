package peerrpc

import (
	"context"
	"net"
	"net/rpc"
	"sync"
	"time"
)

// Serve serves the calls on a connection until it ends. service returns the receiver of the calls, which must embed the
// ServerConn, so that it has the Cancel method. The contexts of running calls end with the connection.
func Serve(conn net.Conn, service func(*ServerConn) any) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	srv := rpc.NewServer()
	if err := srv.RegisterName("Store", service(&ServerConn{ctx: ctx, calls: make(map[uint64]runningCall)})); err != nil {
		panic(err) // the service's methods have the wrong signatures
	}
	srv.ServeConn(&rpcConn{conn, cancel})
}

// ServerConn tracks the running calls of one connection, so that the caller can cancel them.
type ServerConn struct {
	ctx context.Context // ends with the connection

	mu    sync.Mutex
	calls map[uint64]runningCall // by Request.Call; guarded by mu
}

// Handle calls f with a context that ends when the caller cancels the call, its timeout expires, or the connection ends.
func (s *ServerConn) Handle(req *Request, f func(context.Context) error) error {
	ctx := s.findOrAddCall(req.Call).ctx
	defer s.end(req.Call)
	if req.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, req.Timeout)
		defer cancel()
	}
	return f(ctx)
}

// runningCall is the context of one call.
type runningCall struct {
	ctx    context.Context
	cancel context.CancelFunc
}

// cancellationLifetime is how long a cancellation is remembered, in case it has overtaken its call. It cannot be kept
// forever, because the call may have ended already.
const cancellationLifetime = 10 * time.Second

// Cancel is the RPC method that cancels the call req.Call, whose caller has given up. net/rpc runs each call in its own
// goroutine, so that call may not have started yet, or may have ended.
func (s *ServerConn) Cancel(req *Request, _ *Reply) error {
	s.findOrAddCall(req.Call).cancel()
	time.AfterFunc(cancellationLifetime, func() { s.end(req.Call) })
	return nil
}

// findOrAddCall returns the entry for a call, and creates it if necessary. Handle and Cancel both use it, so their order does
// not matter.
func (s *ServerConn) findOrAddCall(id uint64) runningCall {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, ok := s.calls[id]
	if !ok {
		c.ctx, c.cancel = context.WithCancel(s.ctx)
		s.calls[id] = c
	}
	return c
}

// end releases the entry for a call, if there is one.
func (s *ServerConn) end(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c, ok := s.calls[id]; ok {
		c.cancel()
		delete(s.calls, id)
	}
}
