package raftstore_test

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/peerrpc"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// Calls a follower the way a follower calls its leader: it must refuse and name
// the leader.
func TestForwardedCommandIsNotForwardedAgain(t *testing.T) {
	c := clustertest.NewCluster(t, storetest.Options{TCP: true})
	f := c.Others(c.Leader())[0]
	for _, method := range []string{"Propose", "ReadIndex", "Join", "Remove", "Transfer", "Ask"} {
		r := callRPC(t, f.Store().Address(), "Store."+method, peerrpc.Request{Data: []byte("x"), PeerID: "n9", PeerAddr: "h:1"})
		if r.Code != 3 {
			t.Errorf("%s on a follower: code %d %s, want 3 (not leader)", method, r.Code, r.Detail)
		}
	}
	if r := callRPC(t, f.Store().Address(), "Store.Propose", peerrpc.Request{}); r.LeaderID != c.Leader().ID {
		t.Errorf("hint %q, the leader is %q", r.LeaderID, c.Leader().ID)
	}
	r := callRPC(t, c.Leader().Store().Address(), "Store.Propose", peerrpc.Request{Data: make([]byte, 2<<20)})
	if r.Code != 6 {
		t.Errorf("too large a command: code %d %s", r.Code, r.Detail)
	}
	if n := len(c.Nodes[0].Inside().All()); n != 0 {
		t.Errorf("%d commands were executed", n)
	}
}

func TestCommandsAreRefusedWithoutAMajority(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := clustertest.VirtualCluster(t, storetest.Options{})
		l := c.Leader()
		fs := c.Others(l)
		l.Crash()
		fs[0].Crash()
		c.Until("the last node to know that nobody leads", func() bool { return fs[1].Store().Status().LeaderID == "" })
		if _, err := fs[1].Store().Propose(c.Ctx(), []byte("x")); !errors.Is(err, raftstore.ErrNoLeader) {
			t.Errorf("a command that nobody can execute: %v", err)
		}
	})
}

// begun starts a call on one node that doesn't end by itself, and returns once
// the leader is working on it.
func begun(c *clustertest.Cluster, leader *clustertest.Node, call func(ctx context.Context) error) (cancel func(), ended <-chan error) {
	ctx, cancel := context.WithCancel(c.Ctx())
	out := make(chan error, 1)
	go func() { out <- call(ctx) }()
	c.Until("the leader to work for the call", func() bool { return leader.Store().Calls() > 0 })
	return cancel, out
}

// A caller gives up without a deadline that the leader could know about.
func TestAForwardedCallEndsWithItsContext(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := clustertest.VirtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.DiskDeadline = time.Hour }})
		l := c.Leader()
		f := c.Others(l)[0]
		c.Applied()
		joiner := c.Add()
		joiner.Disk.Hang() // it never catches up
		end := func(what string, cancel func(), ended <-chan error) {
			t.Helper()
			cancel()
			if err := <-ended; !errors.Is(err, context.Canceled) || !errors.Is(err, raftstore.ErrOutcomeUnknown) {
				t.Errorf("%s returned %v, want context.Canceled and ErrOutcomeUnknown", what, err)
			}
			for _, n := range []*clustertest.Node{l, f} {
				c.Until(n.ID+" to have forgotten the "+what, func() bool { return n.Store().Calls() == 0 })
			}
		}
		cancel, ended := begun(c, l, func(ctx context.Context) error {
			return f.Store().Join(ctx, raftstore.Peer{ID: joiner.ID, Addr: joiner.Addr}, true)
		})
		c.Until("the node to be a member", func() bool { return len(l.Store().Status().Members) == 4 })
		end("join", cancel, ended)
		l.Disk.Hang()
		cancel, ended = begun(c, l, func(ctx context.Context) error {
			_, err := f.Store().Propose(ctx, []byte("x"))
			return err
		})
		end("command", cancel, ended)
	})
}

// deaf is a network in which a node's connections stop accepting data, as if the
// process at the other end were paused.
type deaf struct {
	raftstore.Transport
	now atomic.Bool
}

func (d *deaf) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := d.Transport.Dial(ctx, addr)
	hole, _ := net.Pipe()
	return &deafConn{conn, hole, d}, err
}

type deafConn struct {
	net.Conn
	hole net.Conn // never read from
	d    *deaf
}

func (c *deafConn) Write(p []byte) (int, error) {
	if c.d.now.Load() {
		return c.hole.Write(p)
	}
	return c.Conn.Write(p)
}

func (c *deafConn) SetWriteDeadline(t time.Time) error {
	return errors.Join(c.hole.SetWriteDeadline(t), c.Conn.SetWriteDeadline(t))
}

func (c *deafConn) Close() error { return errors.Join(c.hole.Close(), c.Conn.Close()) }

// The connection to the leader stops accepting data. This blocks no caller, and
// the next call uses a new connection.
func TestACallToAnUnresponsiveLeaderEndsWithItsContext(t *testing.T) {
	ears := map[string]*deaf{}
	c := clustertest.NewCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
		ears[cfg.NodeID] = &deaf{Transport: cfg.Transport}
		cfg.Transport = ears[cfg.NodeID]
	}})
	l := c.Leader()
	f := c.Others(l)[0]
	f.Propose([]byte("x"))
	ears[f.ID].now.Store(true)
	ctx, cancel := context.WithCancel(c.Ctx())
	ended := make(chan error)
	for range 3 {
		go func() {
			_, err := f.Store().Propose(ctx, make([]byte, 1<<19))
			ended <- err
		}()
	}
	c.Until("the calls to begin", func() bool { return f.Store().Calls() >= 3 })
	cancel()
	for range 3 {
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("propose: %v", err)
		}
	}
	ears[f.ID].now.Store(false)
	f.Propose([]byte("y"))
}

// In virtual time, no call would give up.
func TestAForwardedCommandMayBeReusedAfterTheCallHasGivenUp(t *testing.T) {
	c := clustertest.NewCluster(t, storetest.Options{})
	leader := c.Leader()
	follower := c.Others(leader)[0]
	follower.Propose([]byte("good"))
	for i := range 1000 {
		data := []byte("good")
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i%50)*time.Microsecond)
		_, _ = follower.Store().Propose(ctx, data)
		copy(data, "evil")
		cancel()
	}
	follower.Propose([]byte("good"))
	if bytes.Contains(leader.Inside().Bytes(), []byte("evil")) {
		t.Error("the leader applied a command that nobody proposed")
	}
}
