package netutil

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

// This file finds the Unix user at the other end of a TCP connection within one host. A port on a loopback address keeps
// other machines out, but not the other users of its own. Only Linux can tell who they are.

var (
	// ErrNoPeerUser means that the peer's socket is not in this network namespace, or that the connection was reset.
	ErrNoPeerUser = errors.New("the connection ended, or its other end is not on this host")
	// ErrPeerClosed means that the peer has closed its socket, which then has no owner.
	ErrPeerClosed = errors.New("the connection ended before its user was found")
)

// CheckPeerUser returns nil if the other end of a connection belongs to this process's user or to root. It also returns nil
// if the connection is not an operating system's TCP connection, or if this system cannot tell; see KnowsPeerUser.
func CheckPeerUser(c net.Conn) error {
	if _, isSocket := c.(syscall.Conn); !isSocket || !KnowsPeerUser || c.LocalAddr().Network() != "tcp" {
		return nil
	}
	uid, err := PeerUser(c)
	if err == nil && uid != 0 && uid != os.Geteuid() {
		return fmt.Errorf("the client has the user ID %d", uid)
	}
	return err
}

// RestrictToOwnUser returns a listener that closes the connections that CheckPeerUser refuses. It logs some of them with advice, which
// says how to admit other users.
func RestrictToOwnUser(ln net.Listener, log *slog.Logger, advice string) net.Listener {
	WarnIfPeerUserUnknown(ln, log)
	return &listener{Listener: ln, log: log, advice: advice, reports: rate.Sometimes{Interval: time.Minute}}
}

// WarnIfPeerUserUnknown logs that ln is open to all users of this host, if this system cannot tell them apart.
func WarnIfPeerUserUnknown(ln net.Listener, log *slog.Logger) {
	if !KnowsPeerUser {
		log.Warn("this system cannot tell which user connects, so every user of this host can use this port", "address", ln.Addr().String())
	}
}

// listener is the result of RestrictToOwnUser.
type listener struct {
	net.Listener
	log     *slog.Logger
	advice  string
	reports rate.Sometimes
}

// Accept returns the next connection that CheckPeerUser allows.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if err = CheckPeerUser(c); err == nil {
			return c, nil
		}
		if !errors.Is(err, ErrPeerClosed) && !errors.Is(err, ErrNoPeerUser) { // those are probes, which leave at once
			l.reports.Do(func() {
				l.log.Warn("this port serves only its own Unix user and root; "+l.advice, "address", l.Addr().String(), "refused", err)
			})
		}
		c.Close() // last, so that the reason is in the log by the time the client notices
	}
}
