package network

import (
	"net"
	"time"
)

// WriteChunkSize is how many bytes a connection must send within one timeout.
const WriteChunkSize = 64 << 10

// WriteInChunks writes all of p, however long that takes, unless a chunk takes longer than limit.
func WriteInChunks(c net.Conn, p []byte, limit time.Duration) (written int, err error) {
	for err == nil && written < len(p) {
		var n int
		c.SetWriteDeadline(time.Now().Add(limit))
		n, err = c.Write(p[written:min(len(p), written+WriteChunkSize)])
		written += n
	}
	return written, err
}
