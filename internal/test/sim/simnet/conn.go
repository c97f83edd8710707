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
	// A full packet occupies its connection for packetTime, so that a fault can hit the middle of a large message.
	packetSize = 16 << 10
	packetTime = 200 * time.Microsecond

	// window is how many unread bytes make a writer wait. It is far more than in a kernel, because virtual time stands
	// still if a second writer then waits for a mutex, as in net/rpc.
	window = 64 << 20

	// Linux's limits for the pause before a lost packet is sent again.
	firstRetransmission = 201 * time.Millisecond
	lastRetransmission  = 2 * time.Minute

	// An idle connection is probed as raftstore.TCP has it probed.
	keepAliveIdle     = time.Second
	keepAliveInterval = time.Second
	keepAliveLimit    = 10 * time.Second
)

// packet carries data, or the end of the stream if that is nil.
type packet struct {
	data    []byte
	arrives time.Time
}

// conn is one end of a connection.
type conn struct {
	signal
	net   *Network
	owner *Process
	addr  address
	peer  *conn

	unsent  [][]byte
	unread  int           // bytes that the peer has yet to read
	waiting bool          // a timer will call transmit
	backoff time.Duration // before the latest retransmission

	incoming []packet
	heard    time.Time

	readDeadline, writeDeadline time.Time
	closed                      bool  // by its owner
	failure                     error // why the kernel has given it up
}

func newConn(owner *Process, addr address) *conn {
	c := &conn{net: owner.net, owner: owner, addr: addr, heard: time.Now()}
	c.net.conns[c] = true
	c.after(keepAliveIdle, c.keepAlive)
	return c
}

// after calls f later, with the network locked, unless the kernel has forgotten the connection by then.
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

func (c *conn) Read(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		if err := c.check("read", c.readDeadline); err != nil {
			return 0, err
		}
		until := c.readDeadline
		if len(c.incoming) > 0 {
			arrives := later(c.incoming[0].arrives, c.owner.thawed)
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

func (c *conn) check(op string, deadline time.Time) error {
	err := c.failure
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

func (c *conn) Write(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for c.unread >= window && c.check("write", c.writeDeadline) == nil {
		c.wait(&c.net.mu, c.writeDeadline)
	}
	if err := c.check("write", c.writeDeadline); err != nil {
		return 0, err
	}
	c.unread += len(p)
	c.unsent = slices.AppendSeq(c.unsent, slices.Chunk(slices.Clone(p), packetSize))
	c.transmit()
	return len(p), nil
}

// transmit sends as much as it can now, and arranges for the rest.
func (c *conn) transmit() {
	from, to := c.owner.host, c.peer.owner.host
	for len(c.unsent) > 0 && !c.waiting {
		known := c.net.conns[c.peer]
		fits := len(c.unsent[0]) <= MTU || c.net.links[[2]string{from, to}].MTUBlackholes == 0
		switch {
		case fits && known && c.net.passes(from, to):
			c.sendPacket()
		case fits && !known && c.net.connects(from, to):
			c.waiting = true
			c.after(c.resetTime(), func() { c.abort(syscall.ECONNRESET) })
		case c.backoff > lastRetransmission:
			c.abort(syscall.ETIMEDOUT)
		default:
			c.backoff = max(2*c.backoff, firstRetransmission+2*c.net.latency)
			c.pause(c.backoff)
		}
	}
}

// resetTime returns how long the other kernel takes to report that it does not know this connection. That report does
// not overtake data.
func (c *conn) resetTime() time.Duration {
	arrives := time.Now()
	for _, p := range c.incoming {
		arrives = later(arrives, p.arrives)
	}
	return time.Until(arrives) + 2*c.net.latency + time.Nanosecond
}

func (c *conn) sendPacket() {
	data := c.unsent[0]
	c.unsent, c.backoff = c.unsent[1:], 0
	leaves := later(time.Now(), c.owner.thawed)
	c.peer.incoming = append(c.peer.incoming, packet{data, leaves.Add(c.net.delay(c.owner.host, c.peer.owner.host))})
	c.peer.heard = time.Now()
	c.peer.wake()
	if data == nil {
		delete(c.net.conns, c)
	} else if len(data) == packetSize {
		c.pause(packetTime)
	}
}

func (c *conn) pause(d time.Duration) {
	c.waiting = true
	c.after(d, func() {
		c.waiting = false
		c.transmit()
	})
}

func (c *conn) keepAlive() {
	idle := time.Since(c.heard)
	reachable := c.net.connects(c.owner.host, c.peer.owner.host)
	switch {
	case c.unread >= window && reachable && !c.net.conns[c.peer]:
		c.abort(syscall.ECONNRESET)
	case idle < keepAliveIdle || len(c.unsent) > 0 || len(c.incoming) > 0:
	case reachable && c.net.conns[c.peer]:
		c.heard = time.Now()
	case reachable:
		c.abort(syscall.ECONNRESET)
	case idle >= keepAliveLimit:
		c.abort(syscall.ETIMEDOUT)
	}
	c.after(keepAliveInterval, c.keepAlive)
}

// abort makes the kernel forget this end, without telling the other.
func (c *conn) abort(why error) {
	delete(c.net.conns, c)
	c.failure, c.unsent = why, nil
	c.wake()
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.close()
	return nil
}

// close leaves it to the kernel to send what has been written.
func (c *conn) close() {
	if !c.closed && c.failure == nil {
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
