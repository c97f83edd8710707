//go:build !portable

package network

import (
	"context"
	"net"

	"golang.org/x/sys/unix"
)

// listenTCP opens a port. It need not retry, because stopListening has released the port of any previous listener.
func listenTCP(lc net.ListenConfig, addr string) (net.Listener, error) {
	return lc.Listen(context.Background(), "tcp", addr)
}

// stopListening shuts a listening socket down, which also affects the copies that child processes hold until they call exec.
func stopListening(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RD) }
