//go:build !portable

package netutil

import (
	"bytes"
	"os"
	"strconv"
	"syscall"
)

// hold reserves a port by binding a TCP socket to it, and returns the socket. SO_REUSEADDR is set only after the bind,
// so that the bind fails while anyone else holds the port, but the port's owner can listen on it later.
func hold(number int) (fd int, err error) {
	syscall.ForkLock.RLock()
	fd, err = bind(syscall.SOCK_STREAM, number)
	syscall.ForkLock.RUnlock()
	if err != nil {
		return -1, err
	}
	if err = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		_ = syscall.Close(fd)
		return -1, os.NewSyscallError("setsockopt", err)
	}
	return fd, nil
}

// firstEphemeral returns the first port that the kernel uses for outgoing connections, or Linux's default if the
// setting cannot be read.
func firstEphemeral() int {
	const linuxDefault = 32768
	raw, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	if err != nil {
		return linuxDefault
	}
	first, _, _ := bytes.Cut(bytes.TrimSpace(raw), []byte("\t"))
	if n, err := strconv.Atoi(string(first)); err == nil {
		return n
	}
	return linuxDefault
}
