package simnet

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"
)

const (
	// Writes are split into packets of packetSize bytes. A full packet occupies its connection for packetTime, so that
	// a fault can hit the middle of a large message.
	packetSize = 16 << 10
	packetTime = 200 * time.Microsecond

	// window is how many unread bytes make a writer wait. It is far more than in a kernel, because virtual time stands
	// still if a second writer then waits for a mutex, as in net/rpc.
	window = 64 << 20

	// As on Linux, the pause before a lost packet is sent again starts at minRetransmitTimeout and doubles. Here, the
	// connection times out once the pause exceeds maxRetransmitTimeout.
	minRetransmitTimeout = 201 * time.Millisecond
	maxRetransmitTimeout = 2 * time.Minute

	// The keep-alive settings match those of raftstore.TCP.
	keepAliveIdle     = time.Second
	keepAliveInterval = time.Second
	keepAliveTimeout  = 10 * time.Second
)

// packet is a part of a stream that is in flight, or that has arrived but is unread. Nil data marks the end of the
// stream, like a FIN.
type packet struct {
	data    []byte
	arrives time.Time
}

// conn is one end of a connection, and implements net.Conn. It plays the parts of both the socket and its kernel. The
// kernel knows the connection for as long as it is in Network.conns, which may outlast Close while data is unsent.
//
// Network.mu guards the fields of both ends. The unexported methods require it to be held, except for after.
type conn struct {
	signal
	net   *Network
	owner *Process
	addr  address
	peer  *conn

	unsent  [][]byte      // packets to send, in order; nil is the end of the stream
	unread  int           // bytes written here that the peer has yet to read
	paused  bool          // transmit must not send, because a timer is pending
	backoff time.Duration // the latest pause before a retransmission; 0 after a successful send

	incoming  []packet  // in order of sending, which is also the order of delivery
	lastHeard time.Time // when the peer last sent a packet or answered a probe

	readDeadline, writeDeadline time.Time
	closed                      bool  // the owner has closed this end
	err                         error // why the kernel has aborted this end, or nil
}

// newConn registers one end of a connection with the network. The caller must hold Network.mu, and set peer.
func newConn(owner *Process, addr address) *conn {
	c := &conn{net: owner.net, owner: owner, addr: addr, lastHeard: time.Now()}
	c.net.conns[c] = true
	c.after(keepAliveIdle, c.keepAlive)
	return c
}

// after calls f after d with Network.mu held, unless the kernel has forgotten the connection by then.
func (c *conn) after(d time.Duration, f func()) {
	time.AfterFunc(d, func() {
		c.net.mu.Lock()
		defer c.net.mu.Unlock()
		if c.net.conns[c] {
			f()
		}
	})
}

func (c *conn) LocalAddr() net.Addr  { return c.addr.typed() }
func (c *conn) RemoteAddr() net.Addr { return c.peer.addr.typed() }

// Read waits until the next packet has arrived, and returns data from only that packet.
func (c *conn) Read(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		if err := c.checkUsable("read", c.readDeadline); err != nil {
			return 0, err
		}
		until := c.readDeadline
		if len(c.incoming) > 0 {
			arrives := later(c.incoming[0].arrives, c.owner.frozenUntil)
			if !arrives.After(time.Now()) {
				return c.take(p)
			}
			if until.IsZero() || arrives.Before(until) {
				until = arrives
			}
		}
		c.wait(&c.net.mu, until)
	}
}

// take moves data from the first incoming packet to p, and wakes a writer that waits for the window.
func (c *conn) take(p []byte) (int, error) {
	next := &c.incoming[0]
	if next.data == nil {
		return 0, io.EOF
	}
	n := copy(p, next.data)
	next.data = next.data[n:]
	if c.peer.unread >= window {
		c.peer.wake()
	}
	c.peer.unread -= n
	if len(next.data) == 0 {
		c.incoming = c.incoming[1:]
	}
	return n, nil
}

// checkUsable returns the error for the operation op if the connection is closed or aborted, or if deadline has passed.
func (c *conn) checkUsable(op string, deadline time.Time) error {
	err := c.err
	if c.closed {
		err = net.ErrClosed
	} else if !deadline.IsZero() && !deadline.After(time.Now()) {
		err = os.ErrDeadlineExceeded
	}
	if err == nil {
		return nil
	}
	return &net.OpError{Op: op, Net: "tcp", Addr: c.peer.addr, Err: err}
}

// Write queues all of p, and returns without waiting for its delivery. It only blocks while the window is full.
func (c *conn) Write(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for c.unread >= window && c.checkUsable("write", c.writeDeadline) == nil {
		c.wait(&c.net.mu, c.writeDeadline)
	}
	if err := c.checkUsable("write", c.writeDeadline); err != nil {
		return 0, err
	}
	c.unread += len(p)
	c.unsent = slices.AppendSeq(c.unsent, slices.Chunk(slices.Clone(p), packetSize))
	c.transmit()
	return len(p), nil
}

// transmit sends as many packets as it can now, and sets a timer for the rest. A packet is not acknowledged: its sender
// knows at once whether the link would lose it, and if so keeps it for a retransmission.
func (c *conn) transmit() {
	from, to := c.owner.host, c.peer.owner.host
	for len(c.unsent) > 0 && !c.paused {
		peerKnown := c.net.conns[c.peer]
		fits := len(c.unsent[0]) <= MTU || c.net.links[[2]string{from, to}].MTUBlackholes == 0
		switch {
		case fits && peerKnown && c.net.canSend(from, to):
			c.sendPacket()
		case fits && !peerKnown && c.net.canConnect(from, to): // the peer's kernel responds with a reset
			c.paused = true
			c.after(c.resetTime(), func() { c.abort(syscall.ECONNRESET) })
		case c.backoff > maxRetransmitTimeout:
			c.abort(syscall.ETIMEDOUT)
		default:
			c.backoff = max(2*c.backoff, minRetransmitTimeout+2*c.net.latency)
			c.pause(c.backoff)
		}
	}
}

// resetTime returns how long the peer's kernel takes to report that it does not know this connection. The reset does
// not overtake the data that is in flight.
func (c *conn) resetTime() time.Duration {
	arrives := time.Now()
	for _, p := range c.incoming {
		arrives = later(arrives, p.arrives)
	}
	return time.Until(arrives) + 2*c.net.latency + time.Nanosecond
}

// sendPacket puts the first unsent packet in flight. After the end of the stream, the kernel forgets this end.
func (c *conn) sendPacket() {
	data := c.unsent[0]
	c.unsent = c.unsent[1:]
	c.backoff = 0
	leaves := later(time.Now(), c.owner.frozenUntil)
	c.peer.incoming = append(c.peer.incoming, packet{data, leaves.Add(c.net.delay(c.owner.host, c.peer.owner.host))})
	c.peer.lastHeard = time.Now()
	c.peer.wake()
	if data == nil {
		delete(c.net.conns, c)
	} else if len(data) == packetSize {
		c.pause(packetTime)
	}
}

// pause suspends transmit for d.
func (c *conn) pause(d time.Duration) {
	c.paused = true
	c.after(d, func() {
		c.paused = false
		c.transmit()
	})
}

// keepAlive runs every keepAliveInterval. It probes an idle connection, and aborts it if the peer's kernel has
// forgotten it or has been unreachable for keepAliveTimeout.
func (c *conn) keepAlive() {
	idle := time.Since(c.lastHeard)
	reachable := c.net.canConnect(c.owner.host, c.peer.owner.host)
	switch {
	case c.unread >= window && reachable && !c.net.conns[c.peer]: // a blocked writer sends nothing that would provoke the reset
		c.abort(syscall.ECONNRESET)
	case idle < keepAliveIdle || len(c.unsent) > 0 || len(c.incoming) > 0: // not idle, so no probe is sent
	case reachable && c.net.conns[c.peer]:
		c.lastHeard = time.Now()
	case reachable:
		c.abort(syscall.ECONNRESET)
	case idle >= keepAliveTimeout:
		c.abort(syscall.ETIMEDOUT)
	}
	c.after(keepAliveInterval, c.keepAlive)
}

// abort makes the kernel forget this end without telling the peer. Further reads and writes fail with err.
func (c *conn) abort(err error) {
	delete(c.net.conns, c)
	c.err = err
	c.unsent = nil
	c.wake()
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.close()
	return nil
}

// close queues the end of the stream. The kernel goes on sending what has been written.
func (c *conn) close() {
	if !c.closed && c.err == nil {
		c.unsent = append(c.unsent, nil)
		c.transmit()
	}
	c.closed = true
	c.wake()
}

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.readDeadline = t
	c.wake()
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.writeDeadline = t
	c.wake()
	return nil
}
