package clustertest

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func member(n *Node, id string) (raftstore.Member, bool) {
	all := n.Store().Status().Members
	i := slices.IndexFunc(all, func(m raftstore.Member) bool { return m.ID == id })
	if i < 0 {
		return raftstore.Member{}, false
	}
	return all[i], true
}

// slowDisks makes changes of the membership overlap.
func slowDisks(c *Cluster) {
	for _, n := range c.Nodes {
		n.Disk.Slow(20 * time.Millisecond)
	}
}

func TestAMemberThatIsRemovedWhileItJoinsStaysAway(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		c.Leader()
		slowDisks(c)
		for range 6 {
			n, leader := c.Add(), c.Leader()
			joined := make(chan struct{})
			go func() {
				defer close(joined)
				_ = leader.Store().Join(c.Ctx(), raftstore.Peer{ID: n.ID, Addr: n.Addr}, true) // whether it had its vote before depends
			}()
			c.Until(n.ID+" to be a member", func() bool {
				_, in := member(leader, n.ID)
				return in
			})
			assert.ErrorIs(t, "its removal", leader.Store().Remove(c.Ctx(), n.ID), nil)
			<-joined
			for range 20 {
				if m, in := member(leader, n.ID); in {
					t.Fatalf("%s was removed, and is a member again: %+v", n.ID, m)
				}
				time.Sleep(10 * time.Millisecond)
			}
			n.Crash()
		}
	})
}

func TestConcurrentChangesOfVotesAllTakeEffect(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		leader := c.Leader()
		added := []*Node{c.Add(), c.Add()}
		slowDisks(c)
		for _, voter := range []bool{false, true, false, true} {
			var all sync.WaitGroup
			for _, n := range added {
				all.Go(func() {
					assert.ErrorIs(t, "the change", leader.Store().Join(c.Ctx(), raftstore.Peer{ID: n.ID, Addr: n.Addr}, voter), nil)
				})
			}
			all.Wait()
			for _, n := range added {
				if m, in := member(leader, n.ID); !in || m.Voter != voter {
					t.Fatalf("%s is %+v, want Voter to be %t", n.ID, m, voter)
				}
			}
		}
	})
}

// removed waits until a node knows that it is no longer a member.
func removed(c *Cluster, n *Node) {
	c.Until(n.ID+" to know that it was removed", func() bool {
		_, err := n.Store().Propose(c.Ctx(), []byte("x"))
		return errors.Is(err, raftstore.ErrRemoved) && n.Store().Status().Waiting != ""
	})
}

func TestARemovedNodeKnowsIt(t *testing.T) {
	for name, away := range map[string]struct{ before, after func(*Cluster, *Node) }{
		"up":      {func(*Cluster, *Node) {}, func(*Cluster, *Node) {}},
		"down":    {func(_ *Cluster, n *Node) { n.Crash() }, func(_ *Cluster, n *Node) { n.Start() }},
		"cut off": {func(c *Cluster, n *Node) { c.Network.Isolate(n.Addr) }, func(c *Cluster, _ *Node) { c.Network.Heal() }},
	} {
		t.Run(name, func(t *testing.T) {
			InVirtualTime(t, func(t *testing.T) {
				c := VirtualCluster(t, storetest.Options{})
				leader := c.Leader()
				leader.Propose([]byte("before"))
				Connected(t, c)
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
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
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
	InVirtualTime(t, func(t *testing.T) {
		c := VirtualCluster(t, storetest.Options{})
		leader := c.Leader()
		leader.Propose([]byte("before"))
		Connected(t, c)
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
