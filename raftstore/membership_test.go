package raftstore_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func member(n *node, id string) (raftstore.Member, bool) {
	all := n.Store().Status().Members
	i := slices.IndexFunc(all, func(m raftstore.Member) bool { return m.ID == id })
	if i < 0 {
		return raftstore.Member{}, false
	}
	return all[i], true
}

// slowDisks makes changes of the membership overlap.
func slowDisks(c *cluster) {
	for _, n := range c.Nodes {
		n.Disk.Slow(20 * time.Millisecond)
	}
}

func TestAMemberThatIsRemovedWhileItJoinsStaysAway(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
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
	inVirtualTime(t, func(t *testing.T) {
		c := virtualCluster(t, storetest.Options{})
		leader := c.Leader()
		added := []*node{c.Add(), c.Add()}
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
