package network

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sim/simnet"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/errs"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/format"
)

// inVirtualTime runs a test with a simulated network.
func inVirtualTime(t *testing.T, test func(t *testing.T, lan *simnet.Network)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t, simnet.New(1, time.Millisecond))
	})
}

// startMux starts a node of the cluster "c" that takes every caller for a member, and echoes its calls.
func startMux(t *testing.T, lan *simnet.Network, id string, files *TLSFiles) *Mux {
	host := lan.Start(id)
	ln, err := host.Listen(":0")
	assert.NoError(t, err)
	m := NewMux(Config{NodeID: id, Listener: ln, Dial: host.Dial, TLS: files, Logger: slog.New(slog.DiscardHandler)})
	m.SetHandlers(Handlers{
		RPC:         func(conn net.Conn, _ string) { io.CopyN(conn, conn, 1) },
		Authorize:   func(Caller) error { return nil },
		Self:        func() (string, format.Position) { return "c", format.Position{} },
		MemberAt:    func(string) string { return "n9" },
		CheckTarget: func(context.Context, string, string) error { return nil },
	})
	m.Start()
	t.Cleanup(m.Close)
	return m
}

func preambleOf(version byte, from, target, cluster string) []byte {
	b := []byte{KindRPC, version}
	for _, text := range []string{from, target, cluster} {
		b = append(append(b, byte(len(text))), text...)
	}
	return append(b, make([]byte, 16)...)
}

// isServed reports whether a connection with this preamble reaches its handler.
func isServed(conn net.Conn, preamble []byte) bool {
	defer conn.Close()
	conn.Write(append(preamble, '!'))
	answer, _ := io.ReadAll(conn)
	return len(answer) == 1 || bytes.HasSuffix(answer, []byte("!"))
}

func TestOnlyAValidPreambleForThisNodeIsServed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, lan *simnet.Network) {
		m := startMux(t, lan, "n1", nil)
		for name, preamble := range map[string][]byte{
			"valid":           preambleOf(2, "n2", "n1", "c"),
			"valid in 0.9.0":  preambleOf(3, "n2", "n1", "c"),
			"version 1":       preambleOf(1, "n2", "n1", "c"),
			"version 0":       preambleOf(0, "n2", "n1", "c"),
			"a later version": preambleOf(4, "n2", "n1", "c"),
			"an invalid id":   preambleOf(2, "n\n2", "n1", "c"),
			"a long id":       preambleOf(2, strings.Repeat("n", 64), "n1", "c"),
			"another node":    preambleOf(2, "n2", "n3", "c"),
			"an invalid node": preambleOf(2, "n2", "n/1", "c"),
			"another cluster": preambleOf(2, "n2", "n1", "d"),
			"an invalid one":  preambleOf(2, "n2", "n1", "/"),
		} {
			conn, err := m.connect(t.Context(), m.Addr)
			assert.NoError(t, err)
			if served := isServed(conn, preamble); served != strings.HasPrefix(name, "valid") {
				t.Errorf("%s: served is %v", name, served)
			}
		}
		if _, err := m.StreamLayer().Dial(raft.ServerAddress(m.Addr), time.Second); !errors.Is(err, errs.ErrWrongNode) {
			t.Errorf("raft has dialed the address of another member: got %v, want ErrWrongNode", err)
		}
	})
}

func TestConnectionsAreLimitedInNumberAndSilentOnesInTime(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, lan *simnet.Network) {
		m, caller := startMux(t, lan, "n1", nil), startMux(t, lan, "n2", nil)
		_, err := caller.connect(t.Context(), m.Addr)
		assert.NoError(t, err)
		time.Sleep(HandshakeTimeout + time.Second)
		if m.NumConnections() > 0 {
			t.Fatal("a caller that says nothing stays connected")
		}
		for i := range maxConns + 1 {
			if _, err := caller.Dial(t.Context(), KindRPC, m.Addr, "n1"); (err == nil) != (i < maxConns) {
				t.Fatalf("connection %d: got the error %v", i+1, err)
			}
		}
	})
}

func TestADialWithoutAnAnswerFailsInTime(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, lan *simnet.Network) {
		m := startMux(t, lan, "n1", nil)
		silent, err := lan.Start("n2").Listen(":0")
		assert.NoError(t, err)
		defer silent.Close()
		if _, err := m.Dial(t.Context(), KindRPC, silent.Addr().String(), "n2"); !errors.Is(err, ErrNoResponse) {
			t.Errorf("got %v, want ErrNoAnswer", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		began := time.Now()
		if _, err := m.Dial(ctx, KindRPC, silent.Addr().String(), "n2"); err == nil || time.Since(began) > time.Second {
			t.Errorf("got %v after %v, want an error when the context ends", err, time.Since(began))
		}
	})
}
