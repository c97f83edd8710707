package httplimit

import (
	"container/list"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"syscall"
)

// DefaultConnections returns the default limit of a node's connections. It leaves half of the process' file descriptors to the log,
// the snapshots and the other nodes.
func DefaultConnections() int {
	const most = 8192
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return most
	}
	return int(min(files.Cur/2, most))
}

// Connections limits the number of connections. At the limit, it closes the one that has been idle longest,
// whether between requests or before its first one. A client gets another connection only while it holds no more
// than are free; otherwise it loses one of its own. So clients that just hold connections open, idle or
// mid-request, can't lock others out.
type Connections struct {
	limit int

	mu       sync.Mutex                 // guards the fields below
	open     map[net.Conn]*list.Element // each connection's element in idle, or nil while it serves a request
	idle     *list.List                 // holds net.Conn values, the longest idle first
	byClient map[string]int             // open connections of each client
}

// NewConnections returns an empty table for at most limit connections.
func NewConnections(limit int) *Connections {
	return &Connections{limit: limit, open: make(map[net.Conn]*list.Element), idle: list.New(), byClient: make(map[string]int)}
}

// OnStateChange is the http.Server.ConnState callback. It updates the table, and closes the evicted connection, if any,
// outside the lock.
func (t *Connections) OnStateChange(c net.Conn, state http.ConnState) {
	closeAtOnce(t.track(c, state))
}

// CloseIdle closes the connections that serve no request. Call it when the server shuts down, which would otherwise wait five seconds
// for those that have yet to send their first, although it no longer serves that.
func (t *Connections) CloseIdle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for e := t.idle.Front(); e != nil; e = e.Next() {
		closeAtOnce(e.Value.(net.Conn))
	}
}

// closeAtOnce closes a connection, unless it is nil.
func closeAtOnce(victim net.Conn) {
	if secure, ok := victim.(*tls.Conn); ok {
		// This may run in the accept loop. Closing TLS could block on sending close_notify, which would stall new clients.
		victim = secure.NetConn()
	}
	if victim != nil {
		// The server's goroutine notices this and reports StateClosed.
		_ = victim.Close()
	}
}

// track records that c has entered a state. It returns the connection that must be closed to make space, or nil.
func (t *Connections) track(c net.Conn, state http.ConnState) (victim net.Conn) {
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
	case !known: // c was evicted
	case state == http.StateIdle:
		t.open[c] = t.idle.PushBack(c)
	case state == http.StateClosed, state == http.StateHijacked:
		t.remove(c)
	}
	return nil
}

// add records a new connection, and evicts one if the table is full or the client exceeds its share. The victim is the
// connection that has been idle longest, among the client's own if it exceeds its share, and can be c itself. The
// caller holds t.mu.
func (t *Connections) add(c net.Conn) (victim net.Conn) {
	client := connClientKey(c)
	overShare := t.byClient[client] > t.limit-len(t.open)
	t.byClient[client]++
	t.open[c] = t.idle.PushBack(c)
	if !overShare && len(t.open) <= t.limit {
		return nil
	}
	e := t.idle.Front()
	for overShare && connClientKey(e.Value.(net.Conn)) != client {
		e = e.Next() // the search ends at c at the latest
	}
	victim = t.idle.Remove(e).(net.Conn)
	t.remove(victim)
	return victim
}

// remove forgets a connection that is not in the idle list. The caller holds t.mu.
func (t *Connections) remove(c net.Conn) {
	delete(t.open, c)
	client := connClientKey(c)
	t.byClient[client]--
	if t.byClient[client] == 0 {
		delete(t.byClient, client)
	}
}

// connClientKey returns the AddressKey of a connection's peer.
func connClientKey(c net.Conn) string { return AddressKey(c.RemoteAddr().String()) }
