//go:build !portable

package shuffle

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// peerUID returns the ID of the user who owns the other end of a local TCP connection, or -1 if that is unknown. It
// looks the peer's socket up in the kernel's socket tables. Executors register with the service on their own host, but
// those in a separate network namespace are not in the tables.
func peerUID(nc net.Conn) int {
	local, err := netip.ParseAddrPort(nc.LocalAddr().String())
	if err != nil {
		return -1
	}
	remote, err := netip.ParseAddrPort(nc.RemoteAddr().String())
	if err != nil {
		return -1
	}
	for _, table := range []struct {
		path string
		ipv6 bool // the table lists IPv6 addresses, including IPv4-mapped ones
	}{{"/proc/self/net/tcp", false}, {"/proc/self/net/tcp6", true}} {
		// The entry for the peer's socket has our remote address as its local one.
		if uid := socketOwner(table.path, kernelAddr(remote, table.ipv6)+" "+kernelAddr(local, table.ipv6)); uid >= 0 {
			return uid
		}
	}
	return -1
}

// socketOwner returns the user ID of a socket in the table at path, or -1 if the socket is not listed. addrs is the
// socket's local and remote address in the format of kernelAddr, separated by a space.
func socketOwner(path, addrs string) int {
	f, err := os.Open(path)
	if err != nil {
		return -1
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		// The columns are: slot, local address, remote address, state, queues, timer, retransmits, uid, and others.
		if fields := strings.Fields(lines.Text()); len(fields) > 7 && fields[1]+" "+fields[2] == addrs {
			uid, err := strconv.Atoi(fields[7])
			if err != nil {
				return -1
			}
			return uid
		}
	}
	return -1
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
