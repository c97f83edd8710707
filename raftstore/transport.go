package raftstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/network"
)

// Transport connects the nodes. Addresses mean whatever the Transport defines. If
// nobody listens on a port, and only then, Dial must return an error for which
// errors.Is(err, syscall.ECONNREFUSED) holds: the crash detector takes that as
// proof. All methods are safe for concurrent use.
type Transport interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// TCP is the Transport for production.
type TCP struct{}

// Listen opens a TCP port.
func (TCP) Listen(addr string) (net.Listener, error) {
	ln, err := network.ListenTCP(addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("%w: %s: stop the other process or choose another port", ErrAddrInUse, addr)
	}
	return ln, err
}

// Dial connects to a TCP port.
func (TCP) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return network.DialTCP(ctx, addr)
}

// MemNetwork is a Transport within one process, for tests and examples. All nodes
// of a cluster share one. The zero value is ready to use.
type MemNetwork struct {
	mu        sync.Mutex
	listeners map[string]*memListener // by address; guarded by mu
}

// Listen accepts any non-empty string as an address.
func (n *MemNetwork) Listen(addr string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners == nil {
		n.listeners = map[string]*memListener{}
	}
	if n.listeners[addr] != nil {
		return nil, fmt.Errorf("%w: %s", ErrAddrInUse, addr)
	}
	l := &memListener{net: n, addr: memAddr(addr), conns: make(chan net.Conn), closed: make(chan struct{})}
	n.listeners[addr] = l
	return l, nil
}

// Dial connects to a listener of the same MemNetwork. If there is none, the connection is refused, as Transport requires.
func (n *MemNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[addr]
	n.mu.Unlock()
	refused := &net.OpError{Op: "dial", Net: "mem", Addr: memAddr(addr), Err: syscall.ECONNREFUSED}
	if l == nil {
		return nil, refused
	}
	clientEnd, serverEnd := net.Pipe()
	select {
	case l.conns <- &memConn{serverEnd, l.addr, "client"}:
		return &memConn{clientEnd, "client", l.addr}, nil
	case <-l.closed:
		return nil, refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// memAddr is the net.Addr of a MemNetwork.
type memAddr string

func (memAddr) Network() string  { return "mem" }
func (a memAddr) String() string { return string(a) }

// memListener is the net.Listener of a MemNetwork.
type memListener struct {
	net    *MemNetwork
	addr   memAddr
	conns  chan net.Conn // unbuffered, so Dial returns only once the connection is accepted
	closed chan struct{}
	once   sync.Once // for Close
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close frees the address for another listener. Connections that were already accepted stay open.
func (l *memListener) Close() error {
	l.once.Do(func() {
		l.net.mu.Lock()
		delete(l.net.listeners, string(l.addr))
		l.net.mu.Unlock()
		close(l.closed)
	})
	return nil
}

func (l *memListener) Addr() net.Addr { return l.addr }

// memConn is one end of a net.Pipe, with the addresses of a MemNetwork.
type memConn struct {
	net.Conn
	local, remote memAddr
}

func (c *memConn) LocalAddr() net.Addr  { return c.local }
func (c *memConn) RemoteAddr() net.Addr { return c.remote }
