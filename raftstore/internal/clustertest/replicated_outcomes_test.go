package clustertest

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// These tests cover nodes whose outcomes may not be the leader's, although nothing that they have recorded says so. They use the store
// of replicated_logic_test.go, and the meter of replicated_switch_test.go.

func TestNodesThatHaveStoppedCleanlyWarnIfTheyTakeOverWithoutTheLeader(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newStores(t, storetest.Options{})
		leader := c.Nodes[0]
		upgraded := c.Nodes[1]
		stopped := c.Nodes[2]
		c.upgrade(renamedRelease, upgraded)
		stopped.Stop()
		c.Network.Shut(upgraded.Addr, leader.Addr) // it gets the log, but cannot ask for the leader's records
		Do(t, leader.Inside(), firstRelease().buy.Command(paidPurchase(1)))
		leader.Crash()
		upgraded.Stop()
		c.Network.Heal()

		c.start(renamedRelease, upgraded, stopped)
		c.buy(upgraded, paidPurchase(2))
		assert.Elements(t, "the notes", c.notes(upgraded), []string{"bought* paid*", "bought* paid*"})
		assert.Contains(t, c.warnings(upgraded, stopped), "may have changed")
	})
}

func TestAnExactNodeThatCannotLoadAForcedSwitchGetsItsStateOnceUpgraded(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{})
		old := c.Nodes[0]
		c.do(old, reading{Add: 1})
		c.want(1)
		for _, n := range c.Nodes {
			n.Crash()
		}
		for _, n := range c.Nodes[1:] { // their replay fills the new field
			c.builds.Store(n.ID, counting)
			n.Start()
		}
		time.Sleep(12 * time.Second)
		old.Start()
		c.want(1)

		c.upgrade(counting, old)
		for _, m := range assert.Must(old.Store().Verify(c.Ctx())).Members {
			assert.Equal(t, "why "+m.ID+" was skipped", m.Skipped, "")
			assert.Equal(t, m.ID+" differs", m.Differs, false)
		}
	})
}

func TestAnUncheckedSwitchLeavesTheStateOfAThirdBuildForeign(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		c := newMeters(t, storetest.Options{Tune: func(cfg *raftstore.Config) { cfg.MaxSwitchPause = 10 * time.Millisecond }})
		successor, third := c.Nodes[1], c.Nodes[2]
		c.upgrade("second", successor)
		c.upgrade(tenfold, third)
		c.do(c.Nodes[0], reading{Add: 1, Encoding: 20 * time.Millisecond})
		successor.Lead()
		c.Applied()
		c.upgrade("second", third)
		c.want(1)
	})
}
