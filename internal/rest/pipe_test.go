package rest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// pipes are the servers started by listenPipe, by address.
var (
	pipes      sync.Map
	pipeNumber atomic.Int64
)

func init() {
	transport := http.DefaultTransport.(*http.Transport)
	direct := transport.DialContext
	transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if ln, ok := pipes.Load(addr); ok {
			return ln.(*pipeListener).dial()
		}
		return direct(ctx, network, addr)
	}
}

// bubble runs a test with a fake clock that advances only when every goroutine is
// blocked, so timeouts are exact. Its servers must listen with listenPipe.
func bubble(test func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { synctest.Test(t, test) }
}

type pipeListener struct {
	addr   string
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// pipeEnd is one end of a connection, with a local address.
type pipeEnd struct{ net.Conn }

func (pipeEnd) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

func (l *pipeListener) dial() (net.Conn, error) {
	ours, theirs := net.Pipe()
	select {
	case l.conns <- pipeEnd{theirs}:
		return ours, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed); pipes.Delete(l.addr) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return pipeEnd{}.RemoteAddr() }

func newPipe() *pipeListener {
	ln := &pipeListener{addr: fmt.Sprintf("[fd00::%x]:80", pipeNumber.Add(1)), conns: make(chan net.Conn), closed: make(chan struct{})}
	pipes.Store(ln.addr, ln)
	return ln
}

// listenPipe is like listen, without a network.
func listenPipe(t testing.TB, s *Server) string {
	t.Helper()
	ln := newPipe()
	serve(t, s, ln)
	return ln.addr
}
