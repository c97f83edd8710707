package rest

import (
	"container/list"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
)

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
