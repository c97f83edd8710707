package simnet

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// Process is the network as one process sees it. It implements raftstore.Transport. Network.mu guards its fields.
type Process struct {
	net         *Network
	host        string
	dead        bool
	frozenUntil time.Time // no data arrives or leaves before this time; see Freeze
}

// Start returns a new process on a host, and turns the host on.
func (n *Network) Start(host string) *Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.poweredOff, host)
	return &Process{net: n, host: host}
}

// Kill ends the process. Its kernel closes its connections, and refuses new ones.
func (p *Process) Kill() {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	p.kill()
}

// kill closes the process's listeners and connections. The caller must hold Network.mu.
func (p *Process) kill() {
	p.dead = true
	for _, l := range p.net.listeners {
		if l.owner == p {
			l.close()
		}
	}
	for c := range p.net.conns {
		if c.owner == p {
			c.close()
		}
	}
}

// PowerOff ends the process without closing its connections, so its peers are not told. Its host drops all packets
// until the next Start.
func (p *Process) PowerOff() {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	p.net.poweredOff[p.host] = true
	p.kill()
	for c := range p.net.conns {
		if c.owner.host == p.host {
			c.abort(net.ErrClosed)
		}
	}
}

// Freeze holds back all data to and from the process for d, as if it had got SIGSTOP. Its kernel still accepts
// connections and keeps them alive.
func (p *Process) Freeze(d time.Duration) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	p.frozenUntil = later(p.frozenUntil, time.Now().Add(d))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Listen opens a port on the process's host, whichever host addr names. Port 0 picks a free one.
func (p *Process) Listen(addr string) (net.Listener, error) {
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	l := &listener{owner: p, addr: address(net.JoinHostPort(p.host, port))}
	if port == "0" || port == "" {
		// These ports are above Linux's ephemeral range, so a client that uses the real network by mistake reaches no
		// other test.
		l.addr = nextAddress(p.host, 61000, 4535, &p.net.listenPortCount)
	}
	switch {
	case p.dead:
		return nil, net.ErrClosed
	case p.net.listeners[string(l.addr)] != nil:
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: l.addr, Err: syscall.EADDRINUSE}
	}
	p.net.listeners[string(l.addr)] = l
	return l, nil
}

// Dial connects to addr, which takes one round trip. If the handshake is lost, it is repeated after pauses that start
// at a second and double, until ctx ends.
func (p *Process) Dial(ctx context.Context, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if host == "localhost" {
		host, addr = p.host, net.JoinHostPort(p.host, port)
	}
	p.net.mu.Lock()
	pause := p.net.delay(p.host, host) + p.net.delay(host, p.host)
	p.net.mu.Unlock()
	for err = errLost; errors.Is(err, errLost); pause = max(2*pause, time.Second) {
		var c *conn
		if !retry.Sleep(ctx, pause) {
			err = ctx.Err()
		} else if c, err = p.connect(host, addr); err == nil {
			return c, nil
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: address(addr), Err: err}
}

// errLost means that a handshake did not get through, so that Dial has to repeat it.
var errLost = errors.New("the packet was lost")

// connect makes one attempt at a handshake with the listener at addr on host, and returns the dialer's end of the
// connection.
func (p *Process) connect(host, addr string) (*conn, error) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[addr]
	switch {
	case p.dead:
		return nil, net.ErrClosed
	case n.links[[2]string{p.host, host}].FailedDials > 0:
		return nil, syscall.EHOSTUNREACH
	case !n.canConnect(p.host, host):
		return nil, errLost
	case l == nil:
		return nil, syscall.ECONNREFUSED
	}
	// The dialer gets a port from Linux's ephemeral range.
	here, there := newConn(p, nextAddress(p.host, 32768, 16384, &n.dialPortCount)), newConn(l.owner, l.addr)
	here.peer, there.peer = there, here
	l.backlog = append(l.backlog, there)
	l.wake()
	return here, nil
}
