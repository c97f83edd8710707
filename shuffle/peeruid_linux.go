//go:build !portable

package shuffle

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

// errConnectionEnded means that the peer's user can no longer be found.
var errConnectionEnded = errors.New("the connection ended before the executor's user was found; keep it open until the response arrives")

// peerUID returns the ID of the user who owns the other end of a local TCP connection, or -1 if that is unknown.
// Executors register with the service on their own host, but the kernel doesn't find those in a separate network namespace.
//
// It doesn't find a socket that was reset either, which would exempt the peer from the check of its directories. So peerUID
// returns errConnectionEnded unless the connection has outlasted the lookup.
func peerUID(nc net.Conn) (int, error) {
	remote, remoteErr := netip.ParseAddrPort(nc.RemoteAddr().String())
	socket, isSocket := nc.(syscall.Conn)
	if remoteErr != nil || !isSocket {
		return -1, nil
	}
	uid, err := netutil.PeerUser(nc)
	switch notFound := errors.Is(err, netutil.ErrNoPeerUser); {
	// Our end of a closed connection stays established while the peer's FIN waits behind unread data.
	case errors.Is(err, netutil.ErrPeerClosed), infoIfEstablished(socket) == nil:
		return -1, errConnectionEnded
	// Mesos's port mapping isolator gives other namespaces this host's address. But a local peer whose reset has not reached us looks
	// the same, so the peer must show that it is still there.
	case notFound && isOwnAddress(remote.Addr()) && !answersKeepAlive(socket):
		return -1, errConnectionEnded
	case notFound:
		return -1, nil
	}
	return uid, err
}

// isOwnAddress reports whether a socket in this network namespace can have the address a.
func isOwnAddress(a netip.Addr) bool {
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(a.Unmap(), 0)))
	if err == nil {
		c.Close()
	}
	return !errors.Is(err, unix.EADDRNOTAVAIL)
}

// answersKeepAlive makes the kernel probe the peer of a TCP socket, and reports whether that answers. It takes about a second, which is the
// shortest delay of a probe. It gives up well before Spark's registration times out.
func answersKeepAlive(socket syscall.Conn) bool {
	const timeout, pollInterval = 3 * time.Second, 20 * time.Millisecond
	defer swapOption(socket, unix.SOL_SOCKET, unix.SO_KEEPALIVE, swapOption(socket, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1))
	// On a connection that has been idle, the first probe is answered at once, within the margin below, so a second one must follow.
	defer swapOption(socket, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, swapOption(socket, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, 1))
	defer swapOption(socket, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, swapOption(socket, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, 1))
	for begin := time.Now(); ; time.Sleep(pollInterval) {
		waited := time.Since(begin)
		info := infoIfEstablished(socket)
		switch {
		case info == nil:
			return false
		case time.Duration(info.Last_ack_recv)*time.Millisecond < waited-pollInterval: // the margin is for the kernel's coarse clock
			return true
		case waited > timeout:
			return false
		}
	}
}

// swapOption sets an option of a socket, and returns its previous value. It does nothing if the socket is closed.
func swapOption(socket syscall.Conn, level, option, value int) (old int) {
	control(socket, func(fd int) {
		old, _ = unix.GetsockoptInt(fd, level, option)
		_ = unix.SetsockoptInt(fd, level, option, value)
	})
	return old
}

// infoIfEstablished returns the state of a TCP socket, or nil if that is closed, or has received a FIN or a reset.
func infoIfEstablished(socket syscall.Conn) (established *unix.TCPInfo) {
	control(socket, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.State == unix.BPF_TCP_ESTABLISHED { // the same number as TCP_ESTABLISHED
			established = info
		}
	})
	return established
}

// control calls use with the descriptor of a socket, unless the socket is closed.
func control(socket syscall.Conn, use func(fd int)) {
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { use(int(fd)) })
	}
}
