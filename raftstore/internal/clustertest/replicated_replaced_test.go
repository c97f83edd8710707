package clustertest

import (
	"io"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// During an upgrade, a node may apply commands to a foreign state, and then get the leader's snapshot. Its earlier results say nothing
// about the program.
func TestResultsFromAStateThatASnapshotHasReplacedAreNotCompared(t *testing.T) {
	InVirtualTime(t, func(t *testing.T) {
		meters := Meters{}
		add := func(sum *int, n int) (int, error) { *sum += n; return *sum, nil }
		c := storetest.Replicate(t, add, storetest.Options{Tune: func(cfg *raftstore.Config) {
			cfg.TrailingLogs, cfg.Hooks = 1, raftstore.Hooks{}
			meters.Attach(cfg)
		}})
		leader := c.Leader()
		assert.Must(leader.Inside().Do(c.Ctx(), 1))
		time.Sleep(5*time.Second + time.Second/2 - time.Duration(time.Now().Nanosecond())) // halfway between two comparisons
		other := c.Others(leader)[0]
		assert.NoError(t, other.Inside().Read(c.Ctx(), func(sum *int) { *sum = 100 }))
		assert.Must(other.Inside().Do(c.Ctx(), 1))
		c.Applied()

		c.Network.Isolate(other.Addr)
		for range 5 {
			assert.Must(leader.Inside().Do(c.Ctx(), 1))
		}
		assert.NoError(t, leader.Store().SaveSnapshot(c.Ctx(), io.Discard))
		time.Sleep(10 * time.Second)
		c.Network.Heal()
		time.Sleep(10 * time.Second)
		assert.NoError(t, other.Inside().Read(c.Ctx(), func(sum *int) { assert.Equal(t, "the sum", *sum, 7) }))
		assert.Equal(t, "the mismatches", meters.Sum(t, "ha_dispatcher_raftstore_result_mismatches_total"), 0)
	})
}
