//go:build !linux || portable

package peeruser

import "net"

// Supported says whether this system can tell the user of a connection.
const Supported = false

// Of returns ErrNotFound. Only the version for Linux can find the peer's socket.
func Of(net.Conn) (uid int, err error) { return -1, ErrNotFound }
