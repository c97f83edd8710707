//go:build !linux || portable

package shuffle

import (
	"io"
	"net"
	"syscall"

	"github.com/ha-dispatcher/ha-dispatcher/shuffle/internal/blocks"
)

// writeMore writes p. Unlike the version for Linux, it cannot tell the kernel that more data follows.
func writeMore(nc net.Conn, _ syscall.RawConn, p []byte) error {
	_, err := nc.Write(p)
	return err
}

// sendfile copies n bytes of b to nc, starting at offset off within the block. It is the portable stand-in for
// sendfile(2).
func sendfile(nc net.Conn, _ syscall.RawConn, b blocks.Block, off, n int64) (int64, error) {
	return io.Copy(nc, io.NewSectionReader(b, off, n))
}
