package httplimit

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// takeAll takes places until the client is refused, and returns how many it got.
func takeAll(q *Limiter, c Client) (n int) {
	for q.TryAcquire(c, 1) {
		n++
	}
	return n
}

func TestNoClientLocksOutTheOthers(t *testing.T) {
	q := NewLimiter(256)
	greedy := takeAll(q, Client{Kind: "address", Name: "10.0.0.1"})
	if greedy < 120 || greedy > 130 {
		t.Errorf("one client got %d of 256 places, want about half", greedy)
	}
	for i := range 5 {
		c := Client{Kind: "address", Name: fmt.Sprint("10.0.1.", i)}
		if !q.TryAcquire(c, 1) {
			t.Errorf("%s is locked out", c.Name)
		}
		q.Release(c, 1)
	}
	for range greedy {
		q.Release(Client{Kind: "address", Name: "10.0.0.1"}, 1)
	}
	if q.InUse() != 0 || len(q.byClient) != 0 {
		t.Errorf("got %d slots taken by %v, want none", q.InUse(), q.byClient)
	}
}

// However many addresses somebody has.
func TestClientsWithCredentialsComeBeforeThoseWithout(t *testing.T) {
	q := NewLimiter(256)
	anonymous := 0
	for i := range 1000 {
		anonymous += takeAll(q, Client{Kind: "address", Name: fmt.Sprint(i), Anonymous: true})
	}
	if anonymous != 128 {
		t.Errorf("clients without credentials got %d of 256 places", anonymous)
	}
	if ann := takeAll(q, Client{Kind: "user", Name: "ann"}); ann < 60 {
		t.Errorf("ann got only %d of the others", ann)
	}
}

func TestAnIPv6NetworkIsOneClient(t *testing.T) {
	assert.Equal(t, "client", AddressKey("[2001:db8::1]:1"), AddressKey("[2001:db8::2]:2"))
}

// A client that leaves requests unfinished has busy connections, which are not closed for others.
func TestAClientWithManyRequestsLeavesConnectionsToOthers(t *testing.T) {
	table := NewConnections(8)
	connect := func(client string) net.Conn {
		c := &connFrom{client: client}
		table.OnStateChange(c, http.StateNew)
		if !c.closed {
			table.OnStateChange(c, http.StateActive)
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
		table.OnStateChange(c, http.StateClosed)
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
		accepted := &connFrom{Conn: theirs, client: "10.0.0.2:5"}
		c := tls.Server(accepted, &tls.Config{Certificates: []tls.Certificate{pair}, SessionTicketsDisabled: true})
		go tls.Client(ours, &tls.Config{InsecureSkipVerify: true}).Handshake() //nolint:gosec // the other end tells
		assert.NoError(t, c.Handshake())
		table := NewConnections(1)
		table.OnStateChange(c, http.StateNew)
		begin := time.Now()
		table.OnStateChange(&connFrom{client: "10.0.0.1:5"}, http.StateNew)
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
func (c *connFrom) Close() error {
	c.closed = true
	if c.Conn == nil {
		return nil
	}
	return c.Conn.Close()
}

func TestAClientOverItsShareLosesItsOwnConnection(t *testing.T) {
	table := NewConnections(4)
	conns := []*connFrom{{client: "192.0.2.1:1"}, {client: "192.0.2.2:1"}, {client: "192.0.2.2:2"}, {client: "192.0.2.2:3"}}
	for _, c := range conns {
		table.OnStateChange(c, http.StateNew)
	}
	for i, c := range conns {
		assert.Equal(t, c.client+" is closed", c.closed, i == 1)
	}
}

func TestAnonymousClientsGetTheirHalfBackWhenTheyReleaseIt(t *testing.T) {
	l := NewLimiter(9)
	first, second := Client{"address", "a", true}, Client{"address", "b", true}
	assert.Equal(t, "more than half", l.TryAcquire(first, 6), false)
	assert.Equal(t, "a part of it", l.TryAcquire(first, 3), true)
	assert.Equal(t, "more than the rest", l.TryAcquire(second, 3), false)
	assert.Equal(t, "the rest", l.TryAcquire(second, 2), true)
	l.Release(first, 3)
	l.Release(second, 2)
	assert.Equal(t, "clients that are remembered", len(l.byClient), 0)
	assert.Equal(t, "the whole half", l.TryAcquire(second, 5), true)
}

func TestCloseIdleLeavesOnlyTheRunningRequests(t *testing.T) {
	table := NewConnections(8)
	unused, busy := &connFrom{client: "192.0.2.1:1"}, &connFrom{client: "192.0.2.1:2"}
	table.OnStateChange(unused, http.StateNew)
	table.OnStateChange(busy, http.StateNew)
	table.OnStateChange(busy, http.StateActive)
	table.CloseIdle()
	assert.Equal(t, "the connection without a request is closed", unused.closed, true)
	assert.Equal(t, "the connection with a request is closed", busy.closed, false)
}
