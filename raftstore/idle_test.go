package raftstore_test

import (
	"context"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The leader's longer setting spaces out its heartbeats. On a follower, it would slow down the next failover.
func TestOnlyTheLeaderHasALongerHeartbeatTimeout(t *testing.T) {
	c := newCluster(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Profile = raftstore.LAN }})
	for range 2 {
		c.Until("the followers to have the profile's timeout, and the leader a longer one", func() bool {
			leader := c.Leader()
			for _, n := range c.Others(leader) {
				if n.Store().HeartbeatTimeout() != raftstore.LAN.Heartbeat {
					return false
				}
			}
			return leader.Store().HeartbeatTimeout() > raftstore.LAN.Heartbeat
		})
		c.Try("a handover", func(ctx context.Context) error { return c.Leader().Store().HandOver(ctx) })
	}
}
