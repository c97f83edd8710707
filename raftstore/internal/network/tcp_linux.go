//go:build !portable

package network

import (
	"context"
	"net"

	"golang.org/x/sys/unix"
)

func listenTCP(lc net.ListenConfig, addr string) (net.Listener, error) {
	return lc.Listen(context.Background(), "tcp", addr)
}

// stopListening makes all copies of a socket stop listening.
func stopListening(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RD) }
