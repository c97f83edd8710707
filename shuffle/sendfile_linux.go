//go:build !portable

package shuffle

import (
	"cmp"
	"io"
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
)

// io.Copy would also use sendfile(2), but from the file's own position, and connections share open files. So this file
// makes the system call itself, with an offset.
//
// Both functions pass a callback to syscall.RawConn.Write. The callback returns false if the socket is full. Write then
// waits until the socket is writable or its deadline has passed, and in the first case calls it again.

// writeMore writes p and tells the kernel that more data follows, so that a
// header does not get its own packet.
func writeMore(_ net.Conn, raw syscall.RawConn, p []byte) error {
	var sysErr error
	err := raw.Write(func(fd uintptr) bool {
		for len(p) > 0 {
			n, err := unix.SendmsgN(int(fd), p, nil, nil, unix.MSG_MORE|unix.MSG_NOSIGNAL|unix.MSG_DONTWAIT)
			switch err {
			case nil:
				p = p[n:]
			case unix.EINTR:
			case unix.EAGAIN:
				return false
			default:
				sysErr = err
				return true
			}
		}
		return true
	})
	return cmp.Or(err, sysErr)
}

// sendfile sends n bytes of b, starting at offset off within the block, and returns how many it has sent.
func sendfile(_ net.Conn, raw syscall.RawConn, b blocks.Block, off, n int64) (sent int64, err error) {
	fileOff := b.Off + off // the system call advances it
	var sysErr error
	err = raw.Write(func(fd uintptr) bool {
		for sent < n {
			m, err := unix.Sendfile(int(fd), b.FD(), &fileOff, int(n-sent))
			switch {
			case err == unix.EINTR:
			case err == unix.EAGAIN:
				return false
			case err != nil:
				sysErr = err
				return true
			case m == 0:
				sysErr = io.ErrUnexpectedEOF // the file was truncated
				return true
			default:
				sent += int64(m)
			}
		}
		return true
	})
	return sent, cmp.Or(err, sysErr)
}
