package testcluster_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestAFullDispatcherRefusesOnlyNewWork(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var live atomic.Int64
		c := testcluster.New(t, testcluster.Options{Tune: func(_ *dispatcher.Config, cfg *raftstore.Config) {
			cfg.Hooks.Memory = func() (int64, int64) { return 1 << 30, live.Load() }
		}})
		leader := c.WaitReady()
		follower := c.Others(leader)[0]
		ending, killed := c.Submit(leader, testcluster.Submission{Key: "ending"}), c.Submit(leader, testcluster.Submission{Key: "killed"})
		c.WaitDriverState(ending, fsm.DriverRunning)
		live.Store(600 << 20)
		time.Sleep(3 * time.Second)

		for _, n := range c.Nodes() {
			response := n.Submit(c.Ctx(), testcluster.Submission{Key: "new", Command: "true"})
			assert.Equal(t, "the outcome of a new submission", response.Outcome, testcluster.Refused)
			assert.Contains(t, response, "the memory is full")
			assert.Equal(t, "the driver of a retry", c.Submit(n, testcluster.Submission{Key: "ending"}), ending)
		}
		_, status, err := follower.Get(c.Ctx(), "/v1/cluster", false)
		assert.NoError(t, err)
		assert.Contains(t, status, "its memory is full: it needs 600 MiB of its memory limit of 1 GiB")
		assert.Equal(t, "the number of full nodes", strings.Count(status, `"memoryFull":true`), len(c.Nodes()))
		c.End("ending", 0)
		c.WaitDriverState(ending, fsm.DriverFinished)
		c.Kill(follower, killed)
		c.WaitDriverState(killed, fsm.DriverKilled)

		assert.NoError(t, follower.Store().LiftRefusal(c.Ctx()))
		c.WaitDriverState(c.Submit(follower, testcluster.Submission{Key: "urgent"}), fsm.DriverRunning)
		c.CheckConsistent()
	})
}
