// Package httplimit keeps clients from using up a node's memory and file descriptors, and one client from locking out the others.
// The dispatcher and services share it. It never makes a client wait, because a request that waits takes memory too.
package httplimit

import (
	"net/netip"
	"strings"
	"sync"
)

// The defaults that the dispatcher and services have in common.
const (
	DefaultInFlight    = 2048     // requests in progress
	DefaultHeaderBytes = 64 << 10 // of one request
)

// Client is whom a Limiter charges: a user, an application or, without credentials, a network address.
type Client struct {
	Kind, Name string
	Anonymous  bool // has no credentials, although the server requires authentication
}

// AddressKey returns the name under which the client at an ip:port is counted. For IPv4 it is the address. For IPv6 it
// is the /64 network, because a machine can use any address in it.
func AddressKey(remote string) string {
	parsed, _ := netip.ParseAddrPort(remote) // all that have no IP address count as one client
	switch address := parsed.Addr().Unmap().WithZone(""); {
	case address.Is6():
		return netip.PrefixFrom(address, 64).Masked().String()
	case address.Is4() && remote[0] != '[': // the same text as below, without an allocation
		return remote[:strings.IndexByte(remote, ':')]
	default:
		return address.String()
	}
}

// Limiter divides a limited number of slots, such as event streams or bytes, fairly among clients. A
// client gets another slot only while at least as many are free as it holds. So one client can take
// about half of them, the next one half of the rest, and none can lock out the others. If
// authentication is required, all clients without credentials together get at most half.
type Limiter struct {
	limit int

	mu        sync.Mutex     // guards the fields below
	taken     int            // slots in use
	anonymous int            // the part of taken that anonymous clients hold
	byClient  map[Client]int // slots in use, by client; has no zero entries
}

// NewLimiter returns a Limiter with limit free slots.
func NewLimiter(limit int) *Limiter {
	return &Limiter{limit: limit, byClient: make(map[Client]int)}
}

// TryAcquire acquires n slots for the client and reports whether it succeeded. The caller must release them.
func (l *Limiter) TryAcquire(r Client, n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	free := l.limit - l.taken
	if r.Anonymous {
		free = min(free, (l.limit+1)/2-l.anonymous)
	}
	if free < n || l.byClient[r] > free {
		return false
	}
	l.add(r, n)
	return true
}

// Release returns n slots that r has acquired.
func (l *Limiter) Release(r Client, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(r, -n)
}

// add adjusts the counts by n, which may be negative. The caller holds l.mu.
func (l *Limiter) add(r Client, n int) {
	l.taken += n
	if r.Anonymous {
		l.anonymous += n
	}
	l.byClient[r] += n
	if l.byClient[r] == 0 {
		delete(l.byClient, r)
	}
}

// InUse returns how many slots are taken.
func (l *Limiter) InUse() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.taken
}
