package raftstore_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// onSettledCluster runs a test in virtual time, on three nodes that have the same log.
func onSettledCluster(t *testing.T, name string, test func(t *testing.T, c *cluster, leader, caller, other *node)) {
	t.Run(name, func(t *testing.T) {
		inVirtualTime(t, func(t *testing.T) {
			c := virtualCluster(t, storetest.Options{})
			leader := c.Leader()
			caller, other := c.Others(leader)[0], c.Others(leader)[1]
			caller.Propose([]byte("connects to the leader"))
			c.Same()
			test(t, c, leader, caller, other)
		})
	})
}

// The old leader cannot answer until it has stored the new term. A caller that knows the successor needs no answer.
func TestATransferSucceedsIfTheOldLeadersDiskHangs(t *testing.T) {
	onSettledCluster(t, "to one node", func(t *testing.T, c *cluster, leader, caller, other *node) {
		leader.Disk.Hang()
		defer leader.Disk.Heal()
		err := caller.Store().Transfer(c.Ctx(), other.ID)
		if now := caller.Store().LeaderID(); err != nil || now != other.ID {
			t.Errorf("Transfer returned %v, and %q leads; want success, and %s", err, now, other.ID)
		}
	})
	onSettledCluster(t, "to any node", func(t *testing.T, c *cluster, leader, caller, _ *node) {
		leader.Disk.Hang()
		defer leader.Disk.Heal()
		err := caller.Store().Transfer(c.Ctx(), "")
		if now := caller.Store().LeaderID(); err != nil || now == leader.ID {
			t.Errorf("Transfer returned %v, and %q leads; want success, and another leader", err, now)
		}
	})
}

func TestATransferHasAnUnknownOutcomeUnlessTheCallerSeesItsResult(t *testing.T) {
	wantUnknown := func(t *testing.T, err error) {
		t.Helper()
		if !errors.Is(err, raftstore.ErrOutcomeUnknown) {
			t.Errorf("Transfer returned %v, want ErrOutcomeUnknown", err)
		}
	}
	onSettledCluster(t, "to a leader that is cut off", func(t *testing.T, c *cluster, leader, caller, _ *node) {
		c.Network.Isolate(leader.Addr)
		ctx, cancel := context.WithTimeout(c.Ctx(), time.Millisecond)
		defer cancel()
		wantUnknown(t, caller.Store().Transfer(ctx, leader.ID))
	})
	onSettledCluster(t, "another node is elected", func(t *testing.T, c *cluster, leader, caller, other *node) {
		c.Network.Cut(leader.Addr, other.Addr)
		caller.Propose([]byte("makes the other log too short to win"))
		c.Network.Cut(leader.Addr, caller.Addr)
		wantUnknown(t, caller.Store().Transfer(c.Ctx(), other.ID))
		if now := caller.Store().LeaderID(); now != caller.ID {
			t.Errorf("%q leads, want %s", now, caller.ID)
		}
	})
}
