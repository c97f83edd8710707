//go:build !linux || portable

package shuffle

import "net"

// peerUID returns -1, which means that the peer's user is unknown. Only the version for Linux can find it out.
func peerUID(net.Conn) (int, error) { return -1, nil }
