//go:build !linux || portable

package network

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"
)

// listenTCP opens a port. If the address is in use, it retries for about a second, because a child process that is just
// being started may still hold a copy of the previous listener.
func listenTCP(lc net.ListenConfig, addr string) (net.Listener, error) {
	for wait := time.Millisecond; ; wait *= 2 {
		ln, err := lc.Listen(context.Background(), "tcp", addr)
		if !errors.Is(err, syscall.EADDRINUSE) || wait > time.Second {
			return ln, err
		}
		time.Sleep(wait)
	}
}

// stopListening does nothing, because macOS cannot shut down a listening socket.
func stopListening(uintptr) {}
