package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// This file runs the client library on exactly one TCP connection; the package comment says why. The library has no
// such mode, so link stands in for its host provider, its dialer and its connection.

const (
	// connectTimeout is how long an address may take to accept a connection before the name is resolved again.
	connectTimeout = 4 * time.Second
	// maxReplyBytes limits how much memory a server can make this process allocate.
	maxReplyBytes = 64 << 20
)

var (
	errSilent    = errors.New("it accepts connections but does not respond")
	errNoSession = errors.New("it grants no session: it may have no quorum or too many clients, or this is not ZooKeeper's client port")
)

// open opens and authenticates a session at one address. The session outlives ctx.
func (cfg Config) open(ctx context.Context, address string) (*Conn, error) {
	socket, err := netutil.DialFunc(cfg.Dialer, net.Dialer{Timeout: connectTimeout})(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	l := &link{Conn: socket, lost: make(chan struct{})}
	conn, events, err := zk.Connect([]string{address}, cfg.Session, zk.WithHostProvider(l), zk.WithDialer(l.dial),
		zk.WithLogInfo(false), zk.WithLogger(logger{cfg.Logger}), zk.WithMaxBufferSize(maxReplyBytes))
	if err != nil {
		socket.Close()
		return nil, err
	}
	closing := make(chan struct{})
	c := &Conn{zk: conn, cancel: sync.OnceFunc(func() { close(closing) }), closed: make(chan struct{})}
	// This goroutine tears the session down, after Close or the loss of the connection.
	go func() {
		defer close(c.closed)
		select {
		case <-closing:
		case <-l.lost:
		}
		conn.Close() // gives the server a second to end the session
		socket.Close()
		for range events { // closed by the library when its loop ends
		}
	}()
	// If ctx ends during the handshake, closing the socket aborts it.
	stopAbort := context.AfterFunc(ctx, func() { socket.Close() })
	err = cfg.handshake(conn, events)
	if !stopAbort() {
		err = errSilent
	}
	if err != nil {
		socket.Close()
		<-c.closed
		return nil, err
	}
	return c, nil
}

// handshake waits for the session, authenticates, and has the server catch up with its leader. The last step is needed
// because with localSessionsEnabled, even a follower that is cut off grants sessions, and would serve stale data.
func (cfg Config) handshake(conn *zk.Conn, events <-chan Event) error {
	for e := range events {
		if e.State != zk.StateHasSession {
			continue
		}
		if cfg.User != "" {
			if err := conn.AddAuth("digest", []byte(cfg.User+":"+cfg.Password)); err != nil {
				return wrapErr("authenticate as", cfg.User, err)
			}
		}
		_, err := conn.Sync("/")
		return wrapErr("sync with", "its leader", err)
	}
	return errNoSession
}

// link is the library's only connection. It is also the library's zk.HostProvider, which is how it learns that the
// library has lost the connection and wants another.
type link struct {
	net.Conn
	lost     chan struct{} // closed when the library asks for a second connection
	attempts int           // the number of calls to Next
	gotReply bool          // the first byte from the server has been checked
}

// Init, Len and Connected implement zk.HostProvider, for a list of one server.
func (*link) Init([]string) error { return nil }
func (*link) Len() int            { return 1 }
func (*link) Connected()          {}

// Next implements zk.HostProvider. The library calls it before each attempt to connect, so a second call means that the
// connection is lost.
func (l *link) Next() (server string, pause bool) {
	l.attempts++
	if l.attempts == 2 {
		close(l.lost)
	}
	return l.RemoteAddr().String(), l.attempts > 1
}

// dial is the library's dialer. It returns the established connection once, and fails from then on.
func (l *link) dial(string, string, time.Duration) (net.Conn, error) {
	if l.attempts > 1 {
		return nil, net.ErrClosed
	}
	return l, nil
}

// Read rejects a server that speaks another protocol. A ZooKeeper reply starts with its length, and the first one is
// short, so its first byte is zero. The library does not apply maxReplyBytes to the first reply, so it would take
// "HTTP" for a length and allocate a gigabyte.
func (l *link) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if n > 0 && !l.gotReply {
		if p[0] != 0 {
			return 0, errNoSession
		}
		l.gotReply = true
	}
	return n, err
}

// Write never fails. It closes a broken connection, and leaves it to Read to report that. If the library cannot
// write a request, it completes the request twice, and a third time if it is closing, which overfills the request's
// channel and blocks its loop forever.
func (l *link) Write(p []byte) (int, error) {
	if _, err := l.Conn.Write(p); err != nil {
		l.Close()
	}
	return len(p), nil
}

// logger passes the library's log on at debug level. Operators don't need it, because the callers report the
// consequences.
type logger struct{ log *slog.Logger }

func (l logger) Printf(format string, args ...any) {
	l.log.Debug("zookeeper: " + fmt.Sprintf(format, args...))
}
