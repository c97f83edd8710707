package raftstore

import (
	"io"
	"log/slog"
	"net"
	"testing"
	"time"
)

// Any input on the port is either refused or understood. It never causes a panic,
// and a preamble for another node is never accepted.
func FuzzPreamble(f *testing.F) {
	f.Add([]byte{'C', 1, 2, 'n', '2', 2, 'n', '1'})
	f.Add([]byte{'R', 1, 2, 'n', '2', 0})
	f.Add([]byte{'C', 2, 2, 'n', '2', 0, 1, 'c', 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9})
	f.Add([]byte{'L', 9, 0, 0})
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"))
	f.Fuzz(func(t *testing.T, in []byte) {
		m := &mux{id: "n1", serve: map[byte]func(net.Conn, string){'R': nil, 'C': func(net.Conn, string) {}},
			node: handlers{Self: func() (string, logPosition) { return "c", logPosition{} }, Authorize: func(caller) error { return nil }}}
		a, b := net.Pipe()
		go func() { a.Write(in); io.Copy(io.Discard, a) }()
		b.SetDeadline(time.Now().Add(50 * time.Millisecond))
		_, kind, from, err := m.greet(b)
		b.Close()
		if err == nil && (kind != 'C' || in[1] > protocolVersion || from != "" && !validID(from)) {
			t.Errorf("accepted % x as kind %c from %q", in, kind, from)
		}
	})
}

// Somebody who only opens connections must not keep the other nodes out.
func TestStrangersDoNotKeepNodesOut(t *testing.T) {
	open := func(id string) *mux {
		ln, err := openTCP("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		m := newMux(muxConfig{NodeID: id, Listener: ln, Dial: dialTCP, Logger: slog.New(slog.DiscardHandler)})
		m.handle(handlers{
			Calls:     func(net.Conn, string) {},
			Authorize: func(caller) error { return nil },
			Self:      func() (string, logPosition) { return "cluster", logPosition{} },
		})
		m.start()
		t.Cleanup(func() { m.cut(); m.wait() })
		return m
	}
	one, other := open("n1"), open("n2")
	for range maxConns + 10 {
		c, err := net.Dial("tcp", one.advertise)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	c, err := other.dial(t.Context(), kindRPC, one.advertise, "n1")
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
}
