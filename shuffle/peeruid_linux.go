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
	// The entry for the peer's socket has our remote address as its local one.
	uid, closed := socketOwner("/proc/self/net/tcp", kernelAddr(remote, false)+" "+kernelAddr(local, false))
	if uid < 0 { // the table for IPv6 includes IPv4-mapped addresses
		uid, closed = socketOwner("/proc/self/net/tcp6", kernelAddr(remote, true)+" "+kernelAddr(local, true))
	}
	// Our end of a closed connection stays established while the peer's FIN waits behind unread data.
	if closed || !isEstablished(socket) {
		return -1, errConnectionEnded
	}
	return uid, nil
}

// isEstablished reports whether a TCP socket is open, and has received neither a FIN nor a reset.
func isEstablished(socket syscall.Conn) (established bool) {
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		established = err == nil && info.State == unix.BPF_TCP_ESTABLISHED // the same number as TCP_ESTABLISHED
	})
	return err == nil && established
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
