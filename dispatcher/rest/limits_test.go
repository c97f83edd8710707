package rest

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/shared/spark/secret"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// takeAll takes places until the client is refused, and returns how many it got.
func takeAll(q *fairLimiter, c requester) (n int) {
	for q.tryAcquire(c, 1) {
		n++
	}
	return n
}

func TestNoClientLocksOutTheOthers(t *testing.T) {
	q := newFairLimiter(256)
	greedy := takeAll(q, requester{kind: "address", name: "10.0.0.1"})
	if greedy < 120 || greedy > 130 {
		t.Errorf("one client got %d of 256 places, want about half", greedy)
	}
	for i := range 5 {
		c := requester{kind: "address", name: fmt.Sprint("10.0.1.", i)}
		if !q.tryAcquire(c, 1) {
			t.Errorf("%s is locked out", c.name)
		}
		q.release(c, 1)
	}
	for range greedy {
		q.release(requester{kind: "address", name: "10.0.0.1"}, 1)
	}
	if q.inUse() != 0 || len(q.byClient) != 0 {
		t.Errorf("got %d slots taken by %v, want none", q.inUse(), q.byClient)
	}
}

// However many addresses somebody has.
func TestClientsWithCredentialsComeBeforeThoseWithout(t *testing.T) {
	q := newFairLimiter(256)
	anonymous := 0
	for i := range 1000 {
		anonymous += takeAll(q, requester{kind: "address", name: fmt.Sprint(i), anonymous: true})
	}
	if anonymous != 128 {
		t.Errorf("clients without credentials got %d of 256 places", anonymous)
	}
	if ann := takeAll(q, requester{kind: "user", name: "ann"}); ann < 60 {
		t.Errorf("ann got only %d of the others", ann)
	}
}

func TestClientsAreLimitedByUserApplicationOrAddress(t *testing.T) {
	s := guarded(t)
	request := func(change func(*exchange)) requester {
		x := &exchange{srv: s, r: httptest.NewRequest(http.MethodGet, "/", nil), target: "pi"}
		change(x)
		return x.requester()
	}
	for want, got := range map[requester]requester{
		{"address", "192.0.2.1", true}:  request(func(*exchange) {}),
		{"address", "192.0.2.1", false}: request(func(x *exchange) { x.authMethod = "network" }),
		{"user", "ann", false}:          request(func(x *exchange) { x.user, x.authMethod = "ann", "certificate" }),
		{"application", "pi", false}:    request(func(x *exchange) { x.authMethod = authApplication }),
	} {
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestEveryReadOfTheStateTakesASlotAndGivesItBack(t *testing.T) {
	h := newHost()
	cfg := hostConfig(h)
	cfg.Auth.TokenFile, cfg.Limits.MaxInFlight = tokenFile(t, "root:"+annsToken), 1
	s := newServer(t, cfg, h.node)
	routes := http.NewServeMux()
	routes.Handle("/", s)
	routes.Handle("/page", s.GuardReads(http.NotFoundHandler()))
	ci := h.login(t, "ci", fsm.RoleSubmit)
	h.lagging = true
	assert.Equal(t, "a token that must be looked up", statusOf(s, "GET /v1/drivers", "", ci...), 200)
	h.behind = h.state.View()
	assert.Equal(t, "a secret that must be looked up", statusOf(s, "GET /v1/apps/a", "", h.app(t, "a", 1)...), 200)

	assert.Equal(t, "the slot is free", s.inFlight.tryAcquire(requester{}, 1), true)
	clear(h.readBy)
	for _, path := range []string{"/page", "/v1/drivers", "/v1/schedules", "/v1/apps", "/v1/cluster", "/v1/cluster/events"} {
		assert.Equal(t, path, statusOf(routes, "GET "+path, ""), 503)
	}
	for _, unknown := range []string{api.TokenPrefix + "x", secret.OfApp(nil, "")} {
		assert.Equal(t, unknown, statusOf(s, "DELETE /v1/apps/b", "", "Authorization", "Bearer "+unknown), 503)
	}
	assert.Equal(t, "reads through the leader", h.readBy[dispatcher.Linearizable], 0)
}

func TestAnIPv6NetworkIsOneClient(t *testing.T) {
	assert.Equal(t, "client", clientKey("[2001:db8::1]:1"), clientKey("[2001:db8::2]:2"))
}

// A client that leaves requests unfinished has busy connections, which are not closed for others.
func TestAClientWithManyRequestsLeavesConnectionsToOthers(t *testing.T) {
	table := newConnTable(8)
	connect := func(client string) net.Conn {
		c := &connFrom{client: client}
		table.onStateChange(c, http.StateNew)
		if !c.closed {
			table.onStateChange(c, http.StateActive)
		}
		return c
	}
	for range 100 {
		connect("10.0.0.1:5")
		connect("[2001:db8::1]:5")
		connect("[2001:db8::2]:5") // the same machine
	}
	if c := connect("10.0.0.2:5").(*connFrom); c.closed {
		t.Errorf("another client is locked out; connections: %v", table.byClient)
	}
	for c := range table.open {
		table.onStateChange(c, http.StateClosed)
	}
	if len(table.open)+len(table.byClient)+table.idle.Len() > 0 {
		t.Errorf("got open connections %v, by client %v, and %d idle ones, want none", table.open, table.byClient, table.idle.Len())
	}
}

// The server accepts no connection before changed returns.
func TestAClientThatDoesNotReadDelaysNoOthers(t *testing.T) {
	files := storetest.NewAuthority(t).Issue(t.TempDir(), "server")
	pair, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	assert.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer ours.Close()
		c := tls.Server(pipeEnd{theirs}, &tls.Config{Certificates: []tls.Certificate{pair}, SessionTicketsDisabled: true})
		go tls.Client(ours, &tls.Config{InsecureSkipVerify: true}).Handshake() //nolint:gosec // the other end tells
		assert.NoError(t, c.Handshake())
		table := newConnTable(1)
		table.onStateChange(c, http.StateNew)
		begin := time.Now()
		table.onStateChange(&connFrom{client: "10.0.0.1:5"}, http.StateNew)
		if took := time.Since(begin); took > 0 {
			t.Errorf("the next client waited for %v", took)
		}
		if _, err := theirs.Write(nil); err == nil {
			t.Error("the connection is still open")
		}
	})
}

type connFrom struct {
	net.Conn
	client string
	closed bool
}

func (c *connFrom) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.client))
}
func (c *connFrom) Close() error { c.closed = true; return nil }

func TestSilentConnectionsAreClosedAfterTheirTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addr := listenPipe(t, newServer(t, testConfig(), newNode()))
		const header = "GET /v1/drivers HTTP/1.1\r\nHost: h\r\n"
		send := func(text string) net.Conn {
			c := dial(t, addr)
			_, err := io.WriteString(c, text)
			assert.NoError(t, err)
			return c
		}
		for text, want := range map[string]time.Duration{header: 10 * time.Second, header + "\r\n": 2 * time.Minute} {
			began := time.Now()
			_, _ = io.Copy(io.Discard, send(text))
			assert.Equal(t, strconv.Quote(text), time.Since(began), want)
		}
		unread := send(header + "\r\n")
		time.Sleep(31 * time.Second)
		n, _ := io.Copy(io.Discard, unread)
		assert.Equal(t, "bytes for a client that reads too late", n, 0)
	})
}

func TestAServerAtItsLimitClosesTheOldestIdleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := testConfig()
		cfg.Limits.MaxConnections = 1
		addr := listenPipe(t, newServer(t, cfg, newNode()))
		first, began := dial(t, addr), time.Now()
		dial(t, addr)
		_, _ = io.Copy(io.Discard, first)
		assert.Equal(t, "how long it stayed open", time.Since(began), 0)
	})
}

func TestAClientOverItsShareLosesItsOwnConnection(t *testing.T) {
	table := newConnTable(4)
	conns := []*connFrom{{client: "192.0.2.1:1"}, {client: "192.0.2.2:1"}, {client: "192.0.2.2:2"}, {client: "192.0.2.2:3"}}
	for _, c := range conns {
		table.onStateChange(c, http.StateNew)
	}
	for i, c := range conns {
		assert.Equal(t, c.client+" is closed", c.closed, i == 1)
	}
}

func TestAnonymousClientsGetTheirHalfBackWhenTheyReleaseIt(t *testing.T) {
	l := newFairLimiter(9)
	first, second := requester{"address", "a", true}, requester{"address", "b", true}
	assert.Equal(t, "more than half", l.tryAcquire(first, 6), false)
	assert.Equal(t, "a part of it", l.tryAcquire(first, 3), true)
	assert.Equal(t, "more than the rest", l.tryAcquire(second, 3), false)
	assert.Equal(t, "the rest", l.tryAcquire(second, 2), true)
	l.release(first, 3)
	l.release(second, 2)
	assert.Equal(t, "clients that are remembered", len(l.byClient), 0)
	assert.Equal(t, "the whole half", l.tryAcquire(second, 5), true)
}
