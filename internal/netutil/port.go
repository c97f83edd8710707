package netutil

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
)

// This file reserves TCP ports for programs whose address must be known before they start, or must survive a restart.
//
// It is not enough to listen on port 0, close, and hope that the port stays
// free, because the kernel also uses these ports for outgoing connections. A
// reserved port is outside that range and is held by a socket that is bound but
// never listens. Nobody else gets the port, and connections to it are refused
// while its owner is down. The owner can still listen on it, because both
// sockets set SO_REUSEADDR, as Go, the JVM and libprocess do by default.
//
// Only Linux lets two sockets share a port in this way. Elsewhere, a reservation excludes other reservations, but
// not a program that asks for that specific port.
//
// A program that can listen on port 0 and report its address needs no reservation.

const (
	// minPort and maxPort limit the range of reserved ports. It lies above the well-known ports, and below those that
	// Mesos agents offer to tasks (from 31000).
	minPort, maxPort = 10_000, 30_999
	maxAttempts      = 1000 // how many random ports ReservePort tries
)

// Port is a reserved port of 127.0.0.1.
type Port struct {
	Number int
	fd     int       // the socket that holds the reservation
	once   sync.Once // closes fd
}

// ReservePort finds a free port and holds it until Release, or until this process
// ends. It is safe for concurrent use, also across processes.
func ReservePort() (*Port, error) {
	top := min(maxPort, firstEphemeral()-1)
	if top <= minPort {
		return nil, fmt.Errorf("no port to reserve: outgoing connections use all ports from %d on (net.ipv4.ip_local_port_range)", top+1)
	}
	var lastErr error
	for range maxAttempts {
		number := minPort + rand.IntN(top-minPort+1)
		fd, err := hold(number)
		if err == nil {
			return &Port{Number: number, fd: fd}, nil
		}
		if lastErr = err; !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	return nil, fmt.Errorf("reserve a port of 127.0.0.1: %w", lastErr)
}

// Addr returns the address of the port, as 127.0.0.1:NUMBER.
func (p *Port) Addr() string { return net.JoinHostPort("127.0.0.1", p.String()) }

// String returns the port number.
func (p *Port) String() string { return strconv.Itoa(p.Number) }

// Release ends the reservation. It may be called repeatedly.
func (p *Port) Release() { p.once.Do(func() { _ = syscall.Close(p.fd) }) }

// bind returns a socket of this type that is bound to the port. The caller holds
// syscall.ForkLock for reading, so that no child inherits the socket.
func bind(socketType, number int) (fd int, err error) {
	fd, err = syscall.Socket(syscall.AF_INET, socketType, 0)
	if err != nil {
		return -1, os.NewSyscallError("socket", err)
	}
	syscall.CloseOnExec(fd)
	if err = syscall.Bind(fd, &syscall.SockaddrInet4{Port: number, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		_ = syscall.Close(fd)
		return -1, os.NewSyscallError("bind", err)
	}
	return fd, nil
}

// TB is the part of testing.TB that ReserveAddr needs. Defining it here keeps package testing, and its flags, out of
// programs.
type TB interface {
	Helper()
	Fatal(args ...any)
	Cleanup(func())
}

// ReserveAddr reserves a port for the duration of a test and returns its address.
func ReserveAddr(t TB) string {
	t.Helper()
	p, err := ReservePort()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Release)
	return p.Addr()
}

// Network is a simulated network that gives each listener a new port.
type Network interface {
	Listen(addr string) (net.Listener, error)
}

// ReserveAddrOn is like ReserveAddr, but returns an unused address on a simulated network. If network is nil, it calls ReserveAddr.
func ReserveAddrOn(t TB, network Network) string {
	t.Helper()
	if network == nil {
		return ReserveAddr(t)
	}
	listener, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	return listener.Addr().String()
}
