//go:build !portable

package shuffle

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// errConnectionEnded means that the peer's user can no longer be found.
var errConnectionEnded = errors.New("the connection ended before the executor's user was found; keep it open until the response arrives")

// peerUID returns the ID of the user who owns the other end of a local TCP connection, or -1 if that is unknown. It
// looks the peer's socket up in the kernel's socket tables. Executors register with the service on their own host, but
// those in a separate network namespace are not in the tables.
//
// The tables list a closed socket as root's, and don't list one that was reset. Either would exempt the peer from the check
// of its directories, so peerUID returns errConnectionEnded unless the connection has outlasted the lookup.
func peerUID(nc net.Conn) (int, error) {
	local, localErr := netip.ParseAddrPort(nc.LocalAddr().String())
	remote, remoteErr := netip.ParseAddrPort(nc.RemoteAddr().String())
	socket, isSocket := nc.(syscall.Conn)
	if localErr != nil || remoteErr != nil || !isSocket {
		return -1, nil
	}
	uid, closed := peerSocketOwner(local, remote)
	// Mesos's port mapping isolator gives other namespaces this host's address. But a local peer whose reset has not reached us looks
	// the same, so the peer must show that it is still there.
	if uid < 0 && isOwnAddress(remote.Addr()) {
		if !answersKeepAlive(socket) {
			return -1, errConnectionEnded
		}
		uid, closed = peerSocketOwner(local, remote) // a table that changes while it is read may omit a socket
	}
	// Our end of a closed connection stays established while the peer's FIN waits behind unread data.
	if closed || infoIfEstablished(socket) == nil {
		return -1, errConnectionEnded
	}
	return uid, nil
}

// peerSocketOwner is socketOwner for the other end of a connection, whose entry has our remote address as its local one.
func peerSocketOwner(local, remote netip.AddrPort) (uid int, closed bool) {
	uid, closed = socketOwner("/proc/self/net/tcp", kernelAddr(remote, false)+" "+kernelAddr(local, false))
	if uid < 0 { // the table for IPv6 includes IPv4-mapped addresses
		uid, closed = socketOwner("/proc/self/net/tcp6", kernelAddr(remote, true)+" "+kernelAddr(local, true))
	}
	return uid, closed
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

// socketOwner returns the user ID of a socket in the table at path, or -1 if the socket is not listed, and whether its process
// has closed it. addrs is the socket's local and remote address in the format of kernelAddr, separated by a space.
func socketOwner(path, addrs string) (uid int, closed bool) {
	f, err := os.Open(path)
	if err != nil {
		return -1, false
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		// The columns are: slot, local address, remote address, state, queues, timer, retransmits, uid, timeout, inode, and others.
		if fields := strings.Fields(lines.Text()); len(fields) > 9 && fields[1]+" "+fields[2] == addrs {
			uid, err := strconv.Atoi(fields[7])
			if err != nil {
				return -1, false
			}
			return uid, fields[9] == "0"
		}
	}
	return -1, false
}

// kernelAddr formats a as the tables in /proc/net do: the IP address as hexadecimal 32-bit words in the machine's byte
// order, a colon, and the hexadecimal port. ipv6 selects the format of the IPv6 table.
func kernelAddr(a netip.AddrPort, ipv6 bool) string {
	var b []byte
	if ip := a.Addr().Unmap(); ipv6 {
		all := ip.As16()
		b = all[:]
	} else if ip.Is4() {
		all := ip.As4()
		b = all[:]
	}
	var text strings.Builder
	for ; len(b) >= 4; b = b[4:] {
		fmt.Fprintf(&text, "%08X", binary.NativeEndian.Uint32(b))
	}
	fmt.Fprintf(&text, ":%04X", a.Port())
	return text.String()
}
