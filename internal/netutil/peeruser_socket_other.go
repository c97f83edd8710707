//go:build !linux || portable

package netutil

import "net"

// KnowsPeerUser says whether this system can tell the user of a connection.
const KnowsPeerUser = false

// PeerUser returns ErrNoPeerUser. Only the version for Linux can find the peer's socket.
func PeerUser(net.Conn) (uid int, err error) { return -1, ErrNoPeerUser }
