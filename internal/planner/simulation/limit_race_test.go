package simulation

import (
	"fmt"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/propose"
)

// A job ends under the limit of its queue, where a driver waits for exactly that room, and a notebook wants more executors. The seed
// decides who hears of the end first, whom Mesos serves first, and whether the driver has a claim by then.
func TestAQueuedDriverGetsFreedRoomUnderALimitBeforeAGrowingNotebook(t *testing.T) {
	for name, ending := range map[string]spec{
		"one executor":   {cores: 4, executors: 1},
		"four executors": {cores: 1, executors: 4},
		"a driver":       {driver: 4},
	} {
		for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				simulate(t, seed, nil, func(c *cluster) {
					c.fairShares, c.lazy = seed%4 == 3, c.IntN(2) == 0
					c.randomize()
					c.raceUnderALimit(ending)
				})
			})
		}
	}
}

func (c *cluster) raceUnderALimit(ending spec) {
	c.limit(api.QuotaChange{Queue: "etl", TotalCores: new(8.0)})
	ending.queue, ending.work = "etl", forEver
	driver := spec{queue: "etl", driver: 4, work: forEver}
	blocker, notebook := c.start(driver), c.notebook(spec{queue: "etl", cores: 1 + 3*c.Int64N(2), executors: 1}, 1)
	c.within(slack, "the first driver", blocker.hasBegun)
	c.setTotal(notebook, 4/notebook.cores)
	c.within(slack, "the notebook", func() bool { return int64(len(notebook.live())) == 4/notebook.cores })

	// A claim waits only for work that has started after the driver was submitted.
	var queued *job
	endsSoon := c.start(ending)
	if c.IntN(2) == 0 {
		queued = c.start(driver)
		c.run(2 * tick)
	}
	blocker.end()
	c.within(slack, "the job that will end", func() bool {
		return endsSoon.hasBegun() && int64(len(endsSoon.live())) == ending.executors
	})
	if queued == nil {
		queued = c.start(driver)
	}
	c.setTotal(notebook, 8)
	c.run(time.Duration(2+c.IntN(50)) * time.Second)
	endsSoon.end()
	c.within(slack, "the queued driver", queued.hasBegun)
}

func (c *cluster) setTotal(j *job, executors int64) {
	j.executors = executors
	c.settle(c.host.Load().SetTotals(c.t.Context(), j.name, api.AppTotals{Totals: []api.ProfileTotal{{Total: executors}}}, propose.Request{}))
}
