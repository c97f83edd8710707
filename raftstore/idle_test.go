package raftstore_test

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/clustertest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The leader's longer setting spaces out its heartbeats. On a follower, it would slow down the next failover.
func TestOnlyTheLeaderHasALongerHeartbeatTimeout(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := clustertest.VirtualCluster(t, storetest.Options{})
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
			assert.ErrorIs(t, "a handover", c.Leader().Store().HandOver(c.Ctx()), nil)
		}
	})
}

func TestAnIdleLeaderKeepsALeaseThatIsShorterThanItsHeartbeatInterval(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := clustertest.VirtualCluster(t,
			storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.Profile.Lease = cfg.Profile.Heartbeat / 10 }})
		leader := c.Leader().Store()
		term := leader.Status().Term
		time.Sleep(5 * time.Second)
		if now := leader.Status().Term; now != term || !leader.IsLeader() {
			t.Errorf("term %d, leading: %t; want it to still lead in term %d", now, leader.IsLeader(), term)
		}
	})
}

func TestAnIdleLeaderSendsNoHeartbeatsAfterSteppingDown(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := clustertest.VirtualCluster(t, storetest.Options{Nodes: 4})
		leader := c.Leader()
		others := c.Others(leader)
		time.Sleep(3 * time.Second)
		others[1].Crash()
		others[2].Crash()
		c.Until("the leader to step down", func() bool { return !leader.Store().IsLeader() })
		steppedDown := time.Now()
		time.Sleep(time.Second)
		if late := others[0].Store().Status().LastContact.Sub(steppedDown); late > 0 {
			t.Errorf("a follower heard from the leader %s after it stepped down, want silence", late)
		}
	})
}

func TestAnIdleLeaderSendsFewHeartbeatsButAtLeastTwoInEachLease(t *testing.T) {
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := clustertest.VirtualCluster(t, storetest.Options{})
		follower := c.Others(c.Leader())[0].Store()
		time.Sleep(3 * time.Second)
		contacts := map[time.Time]bool{}
		for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
			contact := follower.Status().LastContact
			contacts[contact] = true
			if silence := time.Since(contact); silence >= raftstore.LAN.Lease/2 {
				t.Fatalf("the leader was silent for %v, want less than half a lease", silence)
			}
		}
		if len(contacts) > 200 {
			t.Errorf("a follower got %d messages in 10 s, want at most 200", len(contacts))
		}
	})
}
