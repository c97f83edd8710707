package storetest_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// pair connects node a to an echo server on node b.
func pair(t *testing.T) (*storetest.Network, raftstore.Transport, net.Conn) {
	t.Helper()
	fn := storetest.NewNetwork(&raftstore.MemNetwork{})
	ln, err := fn.Node("b").Listen("b")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() { io.Copy(c, c); c.Close() }()
		}
	}()
	conn, err := fn.Node("a").Dial(t.Context(), "b")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return fn, fn.Node("a"), conn
}

func echo(conn net.Conn, patience time.Duration) error {
	conn.SetDeadline(time.Now().Add(patience))
	if _, err := conn.Write([]byte("x")); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, make([]byte, 1))
	return err
}

func TestACutLinkReportsNoError(t *testing.T) {
	for name, cut := range map[string]func(*storetest.Network){
		"both ways":   func(n *storetest.Network) { n.Cut("a", "b") },
		"there":       func(n *storetest.Network) { n.CutOneWay("a", "b") },
		"back":        func(n *storetest.Network) { n.CutOneWay("b", "a") },
		"shut":        func(n *storetest.Network) { n.Shut("a", "b") },
		"isolated":    func(n *storetest.Network) { n.Isolate("b") },
		"both of two": func(n *storetest.Network) { n.Isolate("a"); n.Isolate("b") },
	} {
		t.Run(name, func(t *testing.T) {
			fn, a, conn := pair(t)
			if err := echo(conn, time.Minute); err != nil {
				t.Fatal(err)
			}
			cut(fn)
			if err := echo(conn, 50*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("want silence until the deadline, got %v", err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			if _, err := a.Dial(ctx, "b"); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("dial through a cut: %v", err)
			}
			fn.Heal()
			if err := echo(conn, 50*time.Millisecond); err == nil {
				t.Error("a connection that lost bytes goes on")
			}
			again, err := a.Dial(t.Context(), "b")
			assert.ErrorIs(t, "dialing after the link has healed", err, nil)
			assert.ErrorIs(t, "an echo after the link has healed", echo(again, time.Minute), nil)
			again.Close()
		})
	}
}

func TestANetworkOutlivesTheBubbleOfABlockedDial(t *testing.T) {
	network := storetest.NewNetwork(new(raftstore.MemNetwork))
	network.Isolate("b")
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := network.Node("a").Dial(ctx, "b")
		assert.ErrorIs(t, "the dial", err, context.DeadlineExceeded)
	})
	network.Heal() // closing a channel of the bubble would end the process
}
