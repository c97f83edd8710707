package storetest

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"os"
	"slices"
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

	mu       sync.Mutex             // guards the fields below
	cut      map[link]bool          // by the direction in which the bytes travel
	shut     map[link]bool          // by the direction in which a connection was opened
	isolated map[string]bool        // by address
	conns    map[*conn]struct{}     // the open connections, at their dialing ends
	dials    map[chan struct{}]bool // one for each blocked dial; Heal closes them
}

// link is a direction between two nodes, which are identified by their addresses.
type link struct{ from, to string }

// NewNetwork returns a network on top of base. A Cluster already has one.
func NewNetwork(base raftstore.Transport) *Network {
	return &Network{
		base: base, cut: map[link]bool{}, shut: map[link]bool{}, isolated: map[string]bool{}, conns: map[*conn]struct{}{},
		dials: map[chan struct{}]bool{},
	}
}

// Node returns the raftstore.Config.Transport for the node that advertises addr.
// Each node needs its own, so that the network knows who is dialing.
func (n *Network) Node(addr string) raftstore.Transport { return &nodeTransport{n, addr} }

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
	for healed := range n.dials {
		close(healed)
	}
	clear(n.dials)
	n.mu.Unlock()
	n.closeWhere(func(c *conn) bool { return c.droppedBytes.Load() })
}

// awaitOpen returns once neither direction of out is blocked, or ctx ends. It leaves no channel behind, because a Network may
// outlive the synctest bubble of a dial.
func (n *Network) awaitOpen(ctx context.Context, out link) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for n.isBlockedLocked(out, out) || n.isBlockedLocked(out, out.reverse()) {
		if err := ctx.Err(); err != nil {
			return err
		}
		healed := make(chan struct{})
		n.dials[healed] = true
		n.mu.Unlock()
		select {
		case <-healed:
		case <-ctx.Done():
		}
		n.mu.Lock()
		delete(n.dials, healed)
	}
	return nil
}

// closeWhere closes the open connections for which match returns true. It closes them after releasing n.mu, which
// conn.Close needs.
func (n *Network) closeWhere(match func(*conn) bool) {
	n.mu.Lock()
	matched := slices.DeleteFunc(slices.Collect(maps.Keys(n.conns)), func(c *conn) bool { return !match(c) })
	n.mu.Unlock()
	for _, c := range matched {
		c.Close()
	}
}

// isBlocked reports whether bytes sent in direction l are dropped, on a connection that was opened in direction dial. A
// node can always reach itself.
func (n *Network) isBlocked(dial, l link) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.isBlockedLocked(dial, l)
}

func (n *Network) isBlockedLocked(dial, l link) bool {
	return l.from != l.to && (n.shut[dial] || n.cut[l] || n.isolated[l.from] || n.isolated[l.to])
}

func (l link) reverse() link { return link{l.to, l.from} }

// nodeTransport is the network as seen by the node with the address self. Accepted connections need no wrapper, because
// the dialing side injects the faults of both directions.
type nodeTransport struct {
	net  *Network
	self string
}

func (t *nodeTransport) Listen(addr string) (net.Listener, error) { return t.net.base.Listen(addr) }

// Dial waits until neither direction is blocked, as a handshake needs both, and then connects.
func (t *nodeTransport) Dial(ctx context.Context, addr string) (net.Conn, error) {
	out := link{t.self, addr}
	if err := t.net.awaitOpen(ctx, out); err != nil {
		return nil, err
	}
	base, err := t.net.base.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: base, net: t.net, out: out}
	t.net.mu.Lock()
	t.net.conns[c] = struct{}{}
	t.net.mu.Unlock()
	return c, nil
}

// conn is the dialing end of a connection. Once it has dropped any bytes, it drops all further ones, because a TCP
// stream never has a gap. Network.Heal then closes it.
type conn struct {
	net.Conn
	net          *Network
	out          link         // the direction of writes
	droppedBytes atomic.Bool  // bytes were dropped, so the stream is unusable
	readDeadline atomic.Value // time.Time
}

// Read discards the data that arrives through a cut, and hides a close by the peer until the cut is healed.
func (c *conn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err == nil && (c.droppedBytes.Load() || c.net.isBlocked(c.out, c.out.reverse())) {
			c.droppedBytes.Store(true)
			continue // dropped; deadlines still work
		}
		if err != nil && c.isSilenced(err) {
			// The other end was closed, but that can't get through the cut.
			c.droppedBytes.Store(true)
			err = cmp.Or(c.waitHealed(), err)
		}
		return n, err
	}
}

// isSilenced reports whether err was caused by a packet, such as a FIN or RST, that would have had to cross a cut.
func (c *conn) isSilenced(err error) bool {
	ne, ok := errors.AsType[net.Error](err)
	return (!ok || !ne.Timeout()) && !c.isClosed() && c.net.isBlocked(c.out, c.out.reverse())
}

// waitHealed blocks until the incoming direction works again or c is closed. It returns an error if the read deadline
// passes first.
func (c *conn) waitHealed() error {
	for c.net.isBlocked(c.out, c.out.reverse()) && !c.isClosed() {
		if deadline, _ := c.readDeadline.Load().(time.Time); !deadline.IsZero() && time.Now().After(deadline) {
			return os.ErrDeadlineExceeded
		}
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

// SetDeadline also records the read deadline, which waitHealed must honor.
func (c *conn) SetDeadline(t time.Time) error {
	c.readDeadline.Store(t)
	return c.Conn.SetDeadline(t)
}

// SetReadDeadline also records the deadline, which waitHealed must honor.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.readDeadline.Store(t)
	return c.Conn.SetReadDeadline(t)
}

// isClosed reports whether Close has been called on this end.
func (c *conn) isClosed() bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	_, ok := c.net.conns[c]
	return !ok
}

// Write discards p if the outgoing direction is blocked, and still reports success.
func (c *conn) Write(p []byte) (int, error) {
	if c.droppedBytes.Load() || c.net.isBlocked(c.out, c.out) {
		if c.isClosed() {
			return 0, net.ErrClosed
		}
		c.droppedBytes.Store(true)
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// Close closes the connection, and removes it from Network.conns.
func (c *conn) Close() error {
	c.net.mu.Lock()
	delete(c.net.conns, c)
	c.net.mu.Unlock()
	return c.Conn.Close()
}
