// Package simnet simulates TCP between hosts, for tests in virtual time. A cut loses packets and not connections: as on
// Linux, they are sent again after pauses that double, so a connection can stay stalled long after the cut has ended.
// Send buffers have no limit.
package simnet

import (
	"math/rand/v2"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// MTU is the size of the largest write that passes a narrow link. A larger one holds up all that follows it on its connection.
const MTU = 1400

// Link is the condition of the path from one host to another, in that direction. The zero value is a sound path.
type Link struct {
	Cuts          int           // packets are lost while this is positive
	MTUBlackholes int           // packets of more than MTU bytes are lost while this is positive
	Jitter        time.Duration // each packet is delayed by up to this much
}

// Network connects hosts, whose addresses are "host:port". It is safe for concurrent use.
type Network struct {
	latency time.Duration

	mu        sync.Mutex // also guards the processes, listeners and connections
	dice      *rand.Rand
	links     map[[2]string]Link
	off       map[string]bool // hosts without power
	listeners map[string]*listener
	conns     map[*conn]bool // the ends that a kernel knows
	dialed    int            // how many ports have been assigned to connections
	opened    int            // and to listeners
}

// networks gives each network other ports, so that a test which mixes up two of them gets no connection.
var networks atomic.Int32

// New returns a network in which a packet takes between latency and twice that.
func New(seed uint64, latency time.Duration) *Network {
	return &Network{
		latency: latency, dice: rand.New(rand.NewPCG(seed, 0)), links: make(map[[2]string]Link),
		off: make(map[string]bool), listeners: make(map[string]*listener), conns: make(map[*conn]bool),
		opened: 64 * int(networks.Add(1)),
	}
}

// UpdateLink changes the path from one host to another. Packets that are on their way still arrive.
func (n *Network) UpdateLink(from, to string, change func(*Link)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[[2]string{from, to}]
	change(&l)
	n.links[[2]string{from, to}] = l
}

// Reset breaks all connections of a host, at both ends.
func (n *Network) Reset(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.owner.host == host || c.peer.owner.host == host {
			c.abort(syscall.ECONNRESET)
		}
	}
}

// Stalled reports whether a connection that is open at both ends is waiting to send a lost packet again.
func (n *Network) Stalled() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.backoff > 0 && !c.closed && !c.peer.closed {
			return true
		}
	}
	return false
}

// DropAbandoned makes the kernels give up the lost packets of connections that their owners have closed.
func (n *Network) DropAbandoned() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if c.closed && c.backoff > 0 {
			c.abort(syscall.ETIMEDOUT)
		}
	}
}

func (n *Network) passes(from, to string) bool {
	return n.links[[2]string{from, to}].Cuts == 0 && !n.off[from] && !n.off[to]
}

func (n *Network) connects(a, b string) bool { return n.passes(a, b) && n.passes(b, a) }

func (n *Network) delay(from, to string) time.Duration {
	spread := n.latency + n.links[[2]string{from, to}].Jitter
	return n.latency + time.Duration(n.dice.Int64N(int64(spread)+1))
}

// nextAddress returns the next of 16,384 ports. Listeners have a range of their own, so that no connection takes their ports.
func nextAddress(host string, first, count int, assigned *int) address {
	*assigned++
	return address(net.JoinHostPort(host, strconv.Itoa(first+*assigned%count)))
}

type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

// typed returns a *net.TCPAddr, unless the host is a name.
func (a address) typed() net.Addr {
	if parsed, err := netip.ParseAddrPort(string(a)); err == nil {
		return net.TCPAddrFromAddrPort(parsed)
	}
	return a
}

// signal wakes the goroutines that wait for a change. Network.mu guards it.
type signal struct{ changed chan struct{} }

func (s *signal) wake() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// wait releases mu until the next change, or until a time if that is not zero.
func (s *signal) wait(mu *sync.Mutex, until time.Time) {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	changed := s.changed
	mu.Unlock()
	defer mu.Lock()
	if until.IsZero() {
		<-changed
		return
	}
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	}
}
