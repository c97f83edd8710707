package simnet

import (
	"net"
	"time"
)

// listener implements net.Listener. Network.mu guards its fields.
type listener struct {
	signal
	owner   *Process
	addr    address
	backlog []*conn // established connections that Accept has yet to return
	closed  bool
}

func (l *listener) Addr() net.Addr { return l.addr.typed() }

func (l *listener) Accept() (net.Conn, error) {
	l.owner.net.mu.Lock()
	defer l.owner.net.mu.Unlock()
	for !l.closed {
		if len(l.backlog) > 0 {
			c := l.backlog[0]
			l.backlog = l.backlog[1:]
			return c, nil
		}
		l.wait(&l.owner.net.mu, time.Time{})
	}
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	l.owner.net.mu.Lock()
	defer l.owner.net.mu.Unlock()
	l.close()
	return nil
}

// close frees the port, and closes the connections that were not accepted. The caller must hold Network.mu.
func (l *listener) close() {
	if l.closed {
		return
	}
	l.closed = true
	delete(l.owner.net.listeners, string(l.addr))
	for _, c := range l.backlog {
		c.close()
	}
	l.wake()
}
