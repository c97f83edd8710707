package zkconn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/dial"
)

const (
	// connectWait is how long an address may take to accept a connection before the name is resolved again.
	connectWait = 4 * time.Second
	// maxReply limits how much memory a server can make this process allocate.
	maxReply = 64 << 20
)

var (
	errSilent    = errors.New("it accepts connections but does not respond")
	errNoSession = errors.New("it grants no session: it may have no quorum or too many clients, or this is not ZooKeeper's client port")
)

// open opens and authenticates a session at one address. The session outlives ctx.
func (cfg Config) open(ctx context.Context, address string) (*Conn, error) {
	socket, err := dial.ContextFunc(cfg.Dialer, net.Dialer{Timeout: connectWait})(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	l := &link{Conn: socket, lost: make(chan struct{})}
	conn, events, err := zk.Connect([]string{address}, cfg.Session, zk.WithHostProvider(l), zk.WithDialer(l.dial),
		zk.WithLogInfo(false), zk.WithLogger(logger{cfg.Logger}), zk.WithMaxBufferSize(maxReply))
	if err != nil {
		socket.Close()
		return nil, err
	}
	closing := make(chan struct{})
	c := &Conn{zk: conn, cancel: sync.OnceFunc(func() { close(closing) }), closed: make(chan struct{})}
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
	keep := context.AfterFunc(ctx, func() { socket.Close() })
	err = cfg.handshake(conn, events)
	if !keep() {
		err = errSilent
	}
	if err != nil {
		socket.Close()
		<-c.closed
		return nil, err
	}
	return c, nil
}

// handshake waits for the session, authenticates, and lets the server catch up with its leader. With
// localSessionsEnabled, even a follower that is cut off grants sessions, and would serve stale data.
func (cfg Config) handshake(conn *zk.Conn, events <-chan Event) error {
	for e := range events {
		if e.State != zk.StateHasSession {
			continue
		}
		if cfg.User != "" {
			if err := conn.AddAuth("digest", []byte(cfg.User+":"+cfg.Password)); err != nil {
				return at("authenticate as", cfg.User, err)
			}
		}
		_, err := conn.Sync("/")
		return at("sync with", "its leader", err)
	}
	return errNoSession
}

// link is the library's only connection. As its zk.HostProvider, it learns when the library wants another.
type link struct {
	net.Conn
	lost     chan struct{}
	attempts int
	answered bool
}

func (*link) Init([]string) error { return nil }
func (*link) Len() int            { return 1 }
func (*link) Connected()          {}

func (l *link) Next() (server string, pause bool) {
	l.attempts++
	if l.attempts == 2 {
		close(l.lost)
	}
	return l.RemoteAddr().String(), l.attempts > 1
}

func (l *link) dial(string, string, time.Duration) (net.Conn, error) {
	if l.attempts > 1 {
		return nil, net.ErrClosed
	}
	return l, nil
}

// Read rejects other protocols. The library does not apply maxReply to the first reply, so it would take "HTTP" for a
// length and allocate a gigabyte.
func (l *link) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if n > 0 && !l.answered {
		if p[0] != 0 {
			return 0, errNoSession
		}
		l.answered = true
	}
	return n, err
}

// Write leaves it to Read to report a broken connection. The library answers a request that it cannot write twice, and
// a third time if it is closing, which overfills the request's channel and blocks its loop forever.
func (l *link) Write(p []byte) (int, error) {
	if _, err := l.Conn.Write(p); err != nil {
		l.Close()
	}
	return len(p), nil
}

// logger receives the library's log. Operators do not need it, because callers
// report the consequences.
type logger struct{ log *slog.Logger }

func (l logger) Printf(format string, args ...any) {
	l.log.Debug("zookeeper: " + fmt.Sprintf(format, args...))
}
