//go:build !linux || portable

package netutil

import "syscall"

// hold binds the UDP port with this number, as a lock among reservations, and
// checks that the TCP port is free. On macOS, a TCP socket that stayed bound would
// keep the owner from listening, in spite of SO_REUSEADDR.
func hold(number int) (fd int, err error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if fd, err = bind(syscall.SOCK_DGRAM, number); err != nil {
		return -1, err
	}
	probe, err := bind(syscall.SOCK_STREAM, number)
	if err != nil {
		_ = syscall.Close(fd)
		return -1, err
	}
	_ = syscall.Close(probe)
	return fd, nil
}

// firstEphemeral returns the first port that macOS uses for outgoing connections
// by default.
func firstEphemeral() int { return 49152 }
