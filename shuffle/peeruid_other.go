//go:build !linux || portable

package shuffle

import "net"

func peerUID(net.Conn) int { return -1 }
