package rest

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A client that leaves requests unfinished has busy connections, which are not closed for others.
func TestAClientWithManyRequestsLeavesConnectionsToOthers(t *testing.T) {
	table := newConnTable(8)
	connect := func(client string) net.Conn {
		c := &connFrom{client: client}
		table.changed(c, http.StateNew)
		if !c.closed {
			table.changed(c, http.StateActive)
		}
		return c
	}
	for range 100 {
		connect("10.0.0.1:5")
		connect("[2001:db8::1]:5")
		connect("[2001:db8::2]:5") // the same machine
	}
	if c := connect("10.0.0.2:5").(*connFrom); c.closed {
		t.Errorf("another client is locked out; connections: %v", table.by)
	}
	for c := range table.open {
		table.changed(c, http.StateClosed)
	}
	if len(table.open)+len(table.by)+table.idle.Len() > 0 {
		t.Errorf("got open connections %v, by client %v, and %d idle ones, want none", table.open, table.by, table.idle.Len())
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
		table.changed(c, http.StateNew)
		begin := time.Now()
		table.changed(&connFrom{client: "10.0.0.1:5"}, http.StateNew)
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
