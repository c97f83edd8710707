package rest

import (
	"net/http"
	"net/netip"
	"strings"
	"sync"
)

// This file keeps one client from using up the server. fairLimiter shares out requests in progress, streams and memory
// for bodies, and never makes a client wait. connections.go does the same for connections.

// fairLimiter divides a limited number of slots, such as event streams or bytes, fairly among clients. A
// client gets another slot only while at least as many are free as it holds. So one client can take
// about half of them, the next one half of the rest, and none can lock out the others. If
// authentication is required, all clients without credentials together get at most half.
type fairLimiter struct {
	limit int

	mu        sync.Mutex        // guards the fields below
	taken     int               // slots in use
	anonymous int               // the part of taken that anonymous requesters hold
	byClient  map[requester]int // slots in use, by client; has no zero entries
}

func newFairLimiter(limit int) *fairLimiter {
	return &fairLimiter{limit: limit, byClient: make(map[requester]int)}
}

// tryAcquire acquires n slots for the client and reports whether it succeeded. The caller must release them.
func (l *fairLimiter) tryAcquire(r requester, n int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	free := l.limit - l.taken
	if r.anonymous {
		free = min(free, (l.limit+1)/2-l.anonymous)
	}
	if free < n || l.byClient[r] > free {
		return false
	}
	l.add(r, n)
	return true
}

// release returns n slots that r has acquired.
func (l *fairLimiter) release(r requester, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(r, -n)
}

// add adjusts the counts by n, which may be negative. The caller holds l.mu.
func (l *fairLimiter) add(r requester, n int) {
	l.taken += n
	if r.anonymous {
		l.anonymous += n
	}
	l.byClient[r] += n
	if l.byClient[r] == 0 {
		delete(l.byClient, r)
	}
}

// inUse returns how many slots are taken.
func (l *fairLimiter) inUse() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.taken
}

// acquireStream takes a slot of l for a streaming response, or fails with status 429. streamKind names such streams in the
// error message. Unless it fails, the caller must call release when the stream has ended.
func (x *exchange) acquireStream(l *fairLimiter, streamKind string) (release func(), f *failure) {
	r := x.requester()
	if !l.tryAcquire(r, 1) {
		return nil, &failure{
			status: http.StatusTooManyRequests, outcome: notExecuted, retryAfter: "5",
			message: "Too many " + streamKind + " are open at this node, in total or for this client: close some, or try again shortly.",
		}
	}
	return func() { l.release(r, 1) }, nil
}

// requester is the client to which a fairLimiter charges slots: a user, an application or, without credentials, a
// network address.
type requester struct {
	kind, name string
	anonymous  bool // has no credentials, although the server requires authentication
}

// requester returns the client to charge for the request, as far as it has been authenticated.
func (x *exchange) requester() requester {
	switch {
	case x.user != "":
		return requester{kind: "user", name: x.user}
	case x.authMethod == authApplication:
		return requester{kind: authApplication, name: x.target}
	}
	return requester{"address", clientKey(x.r.RemoteAddr), x.srv.auth.required && x.authMethod == ""}
}

// clientKey returns the name under which the client at an ip:port is counted. For IPv4 it is the address. For IPv6 it
// is the /64 network, because a machine can use any address in it.
func clientKey(remote string) string {
	switch address := remoteIP(remote); {
	case address.Is6():
		return netip.PrefixFrom(address, 64).Masked().String()
	case address.Is4() && remote[0] != '[': // the same text as below, without an allocation
		return remote[:strings.IndexByte(remote, ':')]
	default:
		return address.String()
	}
}

// admitUnless admits the request, unless an earlier check has failed with f. If it returns false, it has sent the error
// response.
func (x *exchange) admitUnless(f *failure) (ok bool) {
	if f == nil {
		f = x.admit()
	}
	if f != nil {
		x.fail(f)
	}
	return f == nil
}
