package raftstore_test

import (
	"bytes"
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/slow"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// narrow is a network with little bandwidth.
type narrow struct{ raftstore.Transport }

func (n narrow) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return narrowConn{c}, nil
}

type narrowConn struct{ net.Conn }

const bandwidth = 600 << 10 // bytes per second

func (c narrowConn) Write(p []byte) (written int, err error) {
	if len(p) < 1<<10 { // net/rpc sends its small calls under a mutex
		return c.Conn.Write(p)
	}
	for err == nil && written < len(p) {
		part := p[written:min(written+16<<10, len(p))]
		time.Sleep(time.Duration(len(part)) * time.Second / bandwidth)
		var n int
		n, err = c.Conn.Write(part)
		written += n
	}
	return written, err
}

// A message may take longer than any timeout, as long as it moves on.
func TestALargeCommandIsCommittedOverASlowNetwork(t *testing.T) {
	slow.Require(t)
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.MaxCommandBytes, cfg.Transport = 8<<20, narrow{cfg.Transport}
		}})
		leader := c.Leader()
		leader.Propose(bytes.Repeat([]byte("x"), 8<<20))
		leader.Propose([]byte("next"))
		c.Same()
	})
}

// A leader whose followers answer, but store nothing, says so.
func TestWhenNothingIsCommittedTheLeaderSaysWhy(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := meters{}
		c := virtualCluster(t, storetest.Options{Tune: m.attach})
		leader := c.Leader()
		c.Applied()
		for _, n := range c.Others(leader) {
			n.Disk.Hang()
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go leader.Store().Propose(ctx, []byte("x"))
		c.Until("the leader to say why", func() bool {
			st, _ := member(leader, leader.ID)
			return !st.Healthy && strings.Contains(st.Problem, "is not stored on "+c.Others(leader)[0].ID+", "+c.Others(leader)[1].ID)
		})
		if m.sum(t, "ha_dispatcher_raftstore_commit_stalled_seconds") == 0 {
			t.Error("the metric says that all is well")
		}
		for _, n := range c.Others(leader) {
			n.Disk.Heal()
		}
		c.Leader().Propose([]byte("y"))
		c.Until("all to be well", func() bool {
			for _, m := range c.Leader().Store().Status().Members {
				if !m.Healthy {
					return false
				}
			}
			return true
		})
	})
}
