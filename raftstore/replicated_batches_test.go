package raftstore_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/proposal"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// slowSums starts a cluster without hooks, whose syncs take 10 ms.
func slowSums(t *testing.T) *storetest.Cluster[*raftstore.Replicated[int, int, int]] {
	c := storetest.Replicate(t, addToSum, lan(storetest.Options{Tune: func(cfg *raftstore.Config) {
		cfg.Hooks.AfterApply, cfg.Hooks.Inspect = nil, nil
	}}))
	c.Applied()
	for _, n := range c.Nodes {
		n.Disk.Slow(10 * time.Millisecond)
	}
	return c
}

func TestTheCommandsOfForwardedBatchesCountTowardsTheLimitOfAnEntry(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const calls, perCall = 70, raftstore.FirstChunk
		c := slowSums(t)
		node := c.Others(c.Leader())[0].Inside()
		start := node.AppliedIndex()
		var callers sync.WaitGroup
		for range calls {
			callers.Go(func() { node.DoAll(c.Ctx(), make([]int, perCall)) })
		}
		callers.Wait()
		left := calls * perCall
		for change, err := range node.Watch(c.Ctx(), start) {
			assert.NoError(t, err)
			if len(change.Commands) > 2*proposal.MaxCommands {
				t.Errorf("an entry has %d commands", len(change.Commands))
			}
			left -= len(change.Commands)
			if left == 0 {
				break
			}
		}
	})
}

func TestACommandThatIsTooLargeWithItsEnvelopeIsRefusedWithoutALeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := tallyCluster(t, func(cfg *raftstore.Config) { cfg.MaxCommandBytes, cfg.DataFormat = 4000, 1 })
		n := c.Leader()
		c.Network.Isolate(n.ID)
		time.Sleep(10 * time.Second)
		_, err := n.Inside().Do(c.Ctx(), bump{Name: strings.Repeat("x", 3920)})
		assert.ErrorIs(t, "Do", err, raftstore.ErrTooLarge)
	})
}
