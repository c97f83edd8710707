package raftstore_test

import (
	"errors"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// removed waits until a node knows that it is no longer a member.
func removed(c *cluster, n *node) {
	c.Until(n.ID+" to know that it was removed", func() bool {
		_, err := n.Store().Propose(c.Ctx(), []byte("x"))
		return errors.Is(err, raftstore.ErrRemoved) && n.Store().Status().Waiting != ""
	})
}

func TestARemovedNodeKnowsIt(t *testing.T) {
	for name, away := range map[string]struct{ before, after func(*cluster, *node) }{
		"up":      {func(*cluster, *node) {}, func(*cluster, *node) {}},
		"down":    {func(_ *cluster, n *node) { n.Crash() }, func(_ *cluster, n *node) { n.Start() }},
		"cut off": {func(c *cluster, n *node) { c.Network.Isolate(n.Addr) }, func(c *cluster, _ *node) { c.Network.Heal() }},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := virtualCluster(t, storetest.Options{})
				leader := c.Leader()
				leader.Propose([]byte("before"))
				connected(t, c)
				gone := c.Others(leader)[0]
				away.before(c, gone)
				if err := leader.Store().Remove(c.Ctx(), gone.ID); err != nil {
					t.Fatal(err)
				}
				away.after(c, gone)
				removed(c, gone)
				gone.Stop()
				gone.Start()
				removed(c, gone)

				gone.Stop()
				lose(t, gone)
				gone.Start()
				if err := leader.Store().Join(c.Ctx(), raftstore.Peer{ID: gone.ID, Addr: gone.Addr}, true); err != nil {
					t.Fatal(err)
				}
				gone.Propose([]byte("after"))
				if why := gone.Store().Status().Waiting; why != "" {
					t.Error("a member again, but it reports", why)
				}
			})
		})
	}
}

// While a node is down, a new node joins and becomes the leader. The first node
// doesn't know it but needs its log.
func TestANodeComesBackToALeaderThatItHasNeverHeardOf(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		leader := c.Leader()
		leader.Propose([]byte("before"))
		away := c.Others(leader)[0]
		away.Stop()
		fresh := c.Add()
		if err := leader.Store().Join(c.Ctx(), raftstore.Peer{ID: fresh.ID, Addr: fresh.Addr}, true); err != nil {
			t.Fatal(err)
		}
		fresh.Lead()
		fresh.Propose([]byte("after"))
		away.Start()
		c.Same()
	})
}

// The leader hands over, and its successor removes it. By then it may be unable
// to answer the node that was asked.
func TestTheLeaderIsRemovedByWayOfAFollower(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		leader := c.Leader()
		leader.Propose([]byte("before"))
		connected(t, c)
		others := c.Others(leader)
		for _, n := range others {
			n.Disk.Slow(50 * time.Millisecond)
		}
		if err := others[0].Store().Remove(c.Ctx(), leader.ID); err != nil {
			t.Error(err)
		}
		removed(c, leader)
	})
}
