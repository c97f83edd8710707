package storetest

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Network connects the nodes of one process, and can inject faults between them. Nodes
// are identified by the addresses that they advertise.
//
// A cut drops bytes silently, like a firewall that drops packets: reads block,
// writes seem to succeed, and dials hang until the cut is healed or their context
// ends. Only the closing of a connection by the node that has opened it gets through.
type Network struct {
	base raftstore.Transport

	mu       sync.Mutex
	cut      map[link]bool
	shut     map[link]bool
	isolated map[string]bool
	conns    map[*conn]struct{}
}

type link struct{ from, to string }

// NewNetwork returns a network on top of base. A Cluster already has one.
func NewNetwork(base raftstore.Transport) *Network {
	return &Network{base: base, cut: map[link]bool{}, shut: map[link]bool{}, isolated: map[string]bool{}, conns: map[*conn]struct{}{}}
}

// Node returns the raftstore.Config.Transport for the node that advertises addr.
// Each node needs its own, so that the network knows who is dialing.
func (n *Network) Node(addr string) raftstore.Transport { return &view{n, addr} }

// Cut drops everything between two nodes.
func (n *Network) Cut(a, b string) {
	n.CutOneWay(a, b)
	n.CutOneWay(b, a)
}

// CutOneWay drops what from sends to to. Existing connections still work in the
// other direction, but new ones can't be opened.
func (n *Network) CutOneWay(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[link{from, to}] = true
}

// Shut drops all traffic on connections that from opens to to, like an inbound firewall on to's host.
// Connections in the other direction still work.
func (n *Network) Shut(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.shut[link{from, to}] = true
}

// Isolate drops everything to and from one node.
func (n *Network) Isolate(addr string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.isolated[addr] = true
}

// Reset breaks the connections between two nodes. New ones can be opened.
func (n *Network) Reset(a, b string) {
	n.closeWhere(func(c *conn) bool { return c.out == link{a, b} || c.out == link{b, a} })
}

// Heal ends all cuts and isolation, and closes the connections that lost bytes.
func (n *Network) Heal() {
	n.mu.Lock()
	clear(n.cut)
	clear(n.shut)
	clear(n.isolated)
	n.mu.Unlock()
	n.closeWhere(func(c *conn) bool { return c.lost.Load() })
}

func (n *Network) closeWhere(match func(*conn) bool) {
	n.mu.Lock()
	var hit []*conn
	for c := range n.conns {
		if match(c) {
			hit = append(hit, c)
		}
	}
	n.mu.Unlock()
	for _, c := range hit {
		c.Close()
	}
}

// blocked reports whether bytes sent in direction l are dropped. dial is the direction in which the
// connection was opened.
func (n *Network) blocked(dial, l link) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return l.from != l.to && (n.shut[dial] || n.cut[l] || n.isolated[l.from] || n.isolated[l.to])
}

func (l link) back() link { return link{l.to, l.from} }

// view is the network as seen by one node. Accepted connections need no wrapper,
// because the dialling side blocks both directions.
type view struct {
	net  *Network
	self string
}

func (v *view) Listen(addr string) (net.Listener, error) { return v.net.base.Listen(addr) }

func (v *view) Dial(ctx context.Context, addr string) (net.Conn, error) {
	out := link{v.self, addr}
	for v.net.blocked(out, out) || v.net.blocked(out, out.back()) {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
	base, err := v.net.base.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: base, net: v.net, out: out}
	v.net.mu.Lock()
	v.net.conns[c] = struct{}{}
	v.net.mu.Unlock()
	return c, nil
}

type conn struct {
	net.Conn
	net          *Network
	out          link         // the direction of writes
	lost         atomic.Bool  // bytes were dropped, so the stream is unusable
	readDeadline atomic.Value // time.Time
}

func (c *conn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err == nil && (c.lost.Load() || c.net.blocked(c.out, c.out.back())) {
			c.lost.Store(true)
			continue // dropped; deadlines still work
		}
		if err != nil && c.silenced(err) {
			// The other end was closed, but that can't get through the cut.
			c.lost.Store(true)
			err = cmp.Or(c.waitHealed(), err)
		}
		return n, err
	}
}

// silenced reports whether err was caused by a packet, such as a FIN or RST, that would have had to
// cross the cut.
func (c *conn) silenced(err error) bool {
	var ne net.Error
	ok := errors.As(err, &ne)
	return (!ok || !ne.Timeout()) && !c.gone() && c.net.blocked(c.out, c.out.back())
}

func (c *conn) waitHealed() error {
	for c.net.blocked(c.out, c.out.back()) && !c.gone() {
		if deadline, _ := c.readDeadline.Load().(time.Time); !deadline.IsZero() && time.Now().After(deadline) {
			return os.ErrDeadlineExceeded
		}
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	c.readDeadline.Store(t)
	return c.Conn.SetDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.readDeadline.Store(t)
	return c.Conn.SetReadDeadline(t)
}

func (c *conn) gone() bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	_, ok := c.net.conns[c]
	return !ok
}

func (c *conn) Write(p []byte) (int, error) {
	if c.lost.Load() || c.net.blocked(c.out, c.out) {
		if c.gone() {
			return 0, net.ErrClosed
		}
		c.lost.Store(true)
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	delete(c.net.conns, c)
	c.net.mu.Unlock()
	return c.Conn.Close()
}
