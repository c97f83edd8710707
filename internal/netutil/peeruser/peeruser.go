// Package peeruser finds the Unix user at the other end of a TCP connection within one host. A port on a loopback address
// keeps other machines out, but not the other users of its own. Only Linux can tell who they are.
package peeruser

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/time/rate"
)

var (
	// ErrNotFound means that the peer's socket is not in this network namespace, or that the connection was reset.
	ErrNotFound = errors.New("the connection ended, or its other end is not on this host")
	// ErrClosed means that the peer has closed its socket, which then has no owner.
	ErrClosed = errors.New("the connection ended before its user was found")
)

// Check returns nil if the other end of a connection belongs to this process's user or to root. It also returns nil
// if the connection is not an operating system's TCP connection, or if this system cannot tell; see Supported.
func Check(c net.Conn) error {
	if _, isSocket := c.(syscall.Conn); !isSocket || !Supported || c.LocalAddr().Network() != "tcp" {
		return nil
	}
	uid, err := Of(c)
	if err == nil && uid != 0 && uid != os.Geteuid() {
		return fmt.Errorf("the client has the user ID %d", uid)
	}
	return err
}

// Restrict returns a listener that closes the connections that Check refuses. It logs some of them with advice, which
// says how to admit other users.
func Restrict(ln net.Listener, log *slog.Logger, advice string) net.Listener {
	WarnIfUnsupported(ln, log)
	return &listener{Listener: ln, log: log, advice: advice, reports: rate.Sometimes{Interval: time.Minute}}
}

// WarnIfUnsupported logs that ln is open to all users of this host, if this system cannot tell them apart.
func WarnIfUnsupported(ln net.Listener, log *slog.Logger) {
	if !Supported {
		log.Warn("this system cannot tell which user connects, so every user of this host can use this port", "address", ln.Addr().String())
	}
}

// listener is the result of Restrict.
type listener struct {
	net.Listener
	log     *slog.Logger
	advice  string
	reports rate.Sometimes
}

// Accept returns the next connection that Check allows.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if err = Check(c); err == nil {
			return c, nil
		}
		c.Close()
		if !errors.Is(err, ErrClosed) && !errors.Is(err, ErrNotFound) { // those are probes, which leave at once
			l.reports.Do(func() {
				l.log.Warn("this port serves only its own Unix user and root; "+l.advice, "address", l.Addr().String(), "refused", err)
			})
		}
	}
}
