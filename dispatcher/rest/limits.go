package rest

import (
	"container/list"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
)

// fairLimiter divides a limited number of slots, such as event streams or bytes, fairly among clients. A
// client gets another slot only while at least as many are free as it holds. So one client can take
// about half of them, the next one half of the rest, and none can lock out the others. If
// authentication is required, all clients without credentials together get at most half.
type fairLimiter struct {
	limit int

	mu        sync.Mutex
	taken     int
	anonymous int // of those taken
	by        map[requester]int
}

func newFairLimiter(limit int) *fairLimiter {
	return &fairLimiter{limit: limit, by: make(map[requester]int)}
}

// tryAcquire acquires n slots for the client and reports whether it succeeded. The caller must release them.
func (l *fairLimiter) tryAcquire(r requester, n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	free := l.limit - l.taken
	if r.anonymous {
		free = min(free, (l.limit+1)/2-l.anonymous)
	}
	if free < n || l.by[r] > free {
		return false
	}
	l.add(r, n)
	return true
}

func (l *fairLimiter) release(r requester, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(r, -n)
}

func (l *fairLimiter) add(r requester, n int) {
	l.taken += n
	if r.anonymous {
		l.anonymous += n
	}
	if l.by[r] += n; l.by[r] == 0 {
		delete(l.by, r)
	}
}

// count returns how many slots are taken.
func (l *fairLimiter) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.taken
}

// acquireStream takes a slot for a streaming response.
func (x *exchange) acquireStream(l *fairLimiter, what string) (release func(), f *failure) {
	r := x.requester()
	if !l.tryAcquire(r, 1) {
		return nil, &failure{
			status: http.StatusTooManyRequests, outcome: notExecuted, retryAfter: "5",
			message: "Too many " + what + " are open at this node, in total or for this client: close some, or try again shortly.",
		}
	}
	return func() { l.release(r, 1) }, nil
}

// requester is a user, an application or, without credentials, a network address.
type requester struct {
	kind, name string
	anonymous  bool // lacks the credentials that others need
}

func (x *exchange) requester() requester {
	switch {
	case x.user != "":
		return requester{kind: "user", name: x.user}
	case x.auth == byApplication:
		return requester{kind: byApplication, name: x.arg}
	}
	return requester{"address", clientAt(x.r.RemoteAddr), x.s.auth.required && x.auth == ""}
}

// clientAt returns the client's name for a remote address. For IPv6 it is the /64 network, because a machine can
// use any address in it.
func clientAt(remote string) string {
	switch address := sourceOf(remote); {
	case address.Is6():
		return netip.PrefixFrom(address, 64).Masked().String()
	case address.Is4() && remote[0] != '[':
		return remote[:strings.IndexByte(remote, ':')]
	default:
		return address.String()
	}
}

// connTable limits the number of connections. At the limit, it closes the one that has been idle longest,
// whether between requests or before its first one. A client gets another connection only while it holds no more
// than are free; otherwise it loses one of its own. So clients that just hold connections open, idle or
// mid-request, can't lock others out.
type connTable struct {
	max int

	mu   sync.Mutex
	open map[net.Conn]*list.Element // nil element: processing a request
	idle *list.List                 // of net.Conn, longest idle first
	by   map[string]int             // open connections of each client
}

func newConnTable(limit int) *connTable {
	return &connTable{max: limit, open: make(map[net.Conn]*list.Element), idle: list.New(), by: make(map[string]int)}
}

// changed is an http.Server ConnState callback.
func (t *connTable) changed(c net.Conn, state http.ConnState) {
	victim := t.track(c, state)
	if secure, ok := victim.(*tls.Conn); ok {
		victim = secure.NetConn() // closing TLS could block on sending close_notify, which would stall new clients
	}
	if victim != nil {
		// The server's goroutine notices this and reports StateClosed.
		_ = victim.Close()
	}
}

func (t *connTable) track(c net.Conn, state http.ConnState) (victim net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, known := t.open[c]
	if e != nil {
		t.idle.Remove(e)
		t.open[c] = nil
	}
	switch {
	case state == http.StateNew:
		return t.add(c)
	case !known: // it was evicted
	case state == http.StateIdle:
		t.open[c] = t.idle.PushBack(c)
	case state == http.StateClosed, state == http.StateHijacked:
		t.remove(c)
	}
	return nil
}

func (t *connTable) add(c net.Conn) (victim net.Conn) {
	client := clientOf(c)
	overShare := t.by[client] > t.max-len(t.open)
	t.by[client]++
	t.open[c] = t.idle.PushBack(c)
	if !overShare && len(t.open) <= t.max {
		return nil
	}
	e := t.idle.Front()
	for overShare && clientOf(e.Value.(net.Conn)) != client {
		e = e.Next() // the last one is c
	}
	victim = t.idle.Remove(e).(net.Conn)
	t.remove(victim)
	return victim
}

func (t *connTable) remove(c net.Conn) {
	delete(t.open, c)
	client := clientOf(c)
	if t.by[client]--; t.by[client] == 0 {
		delete(t.by, client)
	}
}

func clientOf(c net.Conn) string { return clientAt(c.RemoteAddr().String()) }
