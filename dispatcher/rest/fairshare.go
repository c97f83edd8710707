package rest

import (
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
