//go:build !portable

package netutil

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"
)

// KnowsPeerUser says whether this system can tell the user of a connection.
const KnowsPeerUser = true

// PeerUser returns the ID of the user who owns the other end of a TCP connection. It asks the kernel for that one socket, so its
// cost does not grow with the number of connections. With an error, such as ErrNoPeerUser or ErrPeerClosed, the ID is -1.
func PeerUser(c net.Conn) (uid int, err error) {
	local, localErr := netip.ParseAddrPort(c.LocalAddr().String())
	remote, remoteErr := netip.ParseAddrPort(c.RemoteAddr().String())
	if localErr != nil || remoteErr != nil {
		return -1, ErrNoPeerUser
	}
	if uid, err = ownerOf(remote, local, 0); !errors.Is(err, ErrNoPeerUser) {
		return uid, err
	}
	// A socket that is bound to an interface is found only under that interface.
	interfaces, err := net.Interfaces()
	if err != nil {
		return -1, err
	}
	for _, i := range interfaces {
		if uid, err := ownerOf(remote, local, i.Index); !errors.Is(err, ErrNoPeerUser) {
			return uid, err
		}
	}
	return -1, whyNotFound(unix.IPPROTO_TCP)
}

// whyNotFound returns ErrNoPeerUser, unless the kernel cannot look up the sockets of a protocol. It then reports each of them as
// missing, and only a request for a list, here an empty one, shows the difference.
func whyNotFound(protocol uint8) error {
	q := request{Header: unix.NlMsghdr{Flags: unix.NLM_F_DUMP}, Family: unix.AF_INET, Protocol: protocol}
	if _, err := askKernel(q); errors.Is(err, unix.ENOENT) {
		return errors.New("the kernel cannot tell the client's user; load its module tcp_diag")
	}
	return ErrNoPeerUser
}

// The messages of sock_diag(7).
type (
	socketID struct {
		SourcePort, DestinationPort [2]byte // big-endian
		Source, Destination         [16]byte
		Interface                   uint32
		Cookie                      uint64
	}
	request struct {
		Header           unix.NlMsghdr
		Family, Protocol uint8
		_                [6]byte // extensions, padding and states, which a request for one socket does not need
		ID               socketID
	}
	response struct {
		Header     unix.NlMsghdr
		_, State   uint8
		_          [2]byte
		ID         socketID
		_          [3]uint32 // a timer and two queues
		UID, Inode uint32
	}
)

// ownerOf returns the owner of the socket that connects source to destination, over the interface with this index.
func ownerOf(source, destination netip.AddrPort, index int) (uid int, err error) {
	const anyCookie = ^uint64(0)
	q := request{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, ID: socketID{Interface: uint32(index), Cookie: anyCookie}}
	if source.Addr().Unmap().Is4() { // this also finds an IPv6 socket with an IPv4-mapped address
		q.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(q.ID.SourcePort[:], source.Port())
	binary.BigEndian.PutUint16(q.ID.DestinationPort[:], destination.Port())
	copy(q.ID.Source[:], source.Addr().Unmap().AsSlice())
	copy(q.ID.Destination[:], destination.Addr().Unmap().AsSlice())

	switch r, err := askKernel(q); {
	case errors.Is(err, unix.ENOENT), r.State == unix.BPF_TCP_LISTEN: // without a connection, the kernel finds a listener on that port
		return -1, ErrNoPeerUser
	case err != nil:
		return -1, fmt.Errorf("cannot ask the kernel for the client's user; if this process is confined, allow it AF_NETLINK: %w", err)
	case r.Inode == 0: // the kernel reports such a socket as root's
		return -1, ErrPeerClosed
	default:
		return int(r.UID), nil
	}
}

// askKernel sends a request over a new netlink socket, and returns the response or the kernel's error.
func askKernel(q request) (r response, err error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return r, err
	}
	defer unix.Close(fd)
	q.Header = unix.NlMsghdr{Len: uint32(binary.Size(q)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: q.Header.Flags | unix.NLM_F_REQUEST}
	buf := make([]byte, 1024)
	n, _ := binary.Encode(buf, binary.NativeEndian, q) // the buffer is large enough
	if _, err := unix.Write(fd, buf[:n]); err != nil {
		return r, err
	}
	if n, err = unix.Read(fd, buf); err != nil { // the kernel has responded during the write
		return r, err
	}
	if binary.NativeEndian.Uint16(buf[4:]) != unix.SOCK_DIAG_BY_FAMILY { // an error, or the end of a list with its error number
		return r, syscall.Errno(-int32(binary.NativeEndian.Uint32(buf[unix.SizeofNlMsghdr:])))
	}
	_, err = binary.Decode(buf[:n], binary.NativeEndian, &r)
	return r, err
}
