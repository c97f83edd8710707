package netutil_test

import (
	"errors"
	"net"
	"os/exec"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
)

func TestOnlyItsOwnerListensOnAReservedPort(t *testing.T) {
	addr := netutil.ReserveAddr(t)
	for range 3 { // like a program that is killed and restarted
		if c, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("a port accepts connections although its owner is down: %v, %v", c, err)
		}
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		served, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		served.Close() // first, so the port stays in TIME_WAIT
		c.Close()
		ln.Close()
	}
}

func TestReservationsExcludeEachOther(t *testing.T) {
	seen := make(map[string]bool)
	for range 500 {
		addr := netutil.ReserveAddr(t)
		if seen[addr] {
			t.Fatalf("%s was reserved twice", addr)
		}
		seen[addr] = true
	}
}

func TestReservationIsNotInherited(t *testing.T) {
	p, err := netutil.ReservePort()
	if err != nil {
		t.Fatal(err)
	}
	child := exec.Command("sleep", "60")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = child.Process.Kill(); _ = child.Wait() }()
	p.Release()
	p.Release()
	for _, socketType := range []int{syscall.SOCK_STREAM, syscall.SOCK_DGRAM} {
		// Without SO_REUSEADDR, like the JVM's clients.
		fd, err := syscall.Socket(syscall.AF_INET, socketType, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer syscall.Close(fd)
		if err := syscall.Bind(fd, &syscall.SockaddrInet4{Port: p.Number, Addr: [4]byte{127, 0, 0, 1}}); err != nil {
			t.Errorf("port %s is still held: %v", p, err)
		}
	}
}
