package simulation

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/slow"
)

// shortJob returns a job of a queue that takes about a minute, and has up to three executors.
func (c *cluster) shortJob(queue string) spec {
	return spec{
		queue: queue, user: []string{"ann", "bob"}[c.IntN(2)], driver: 1, cores: 1 + c.Int64N(2), executors: 1 + c.Int64N(3),
		startup: time.Duration(2+c.IntN(10)) * time.Second, work: time.Duration(20+c.IntN(100)) * time.Second,
	}
}

// keepBusy keeps jobs waiting in etl, whose weight is 3, and in ml, with failovers. It returns etl's part of what both
// have held, and the part of the cores on which jobs made progress.
func (c *cluster) keepBusy() (partOfETL, utilization float64) {
	const seconds, warmUp = 500, 120
	const waiting = 5
	cores := c.randomize() // about 30, so that the rounding to whole jobs matters
	c.limit(api.QuotaChange{Queue: "etl", Weight: new(3.0)})
	c.each = newWatch(c).check
	var etl, ml, busy float64
	for second := range seconds {
		queued := make(map[string]int)
		for _, j := range c.jobs {
			if j.launched.IsZero() {
				queued[j.queue]++
			}
		}
		for _, queue := range []string{"ml", "etl"} {
			for range waiting - queued[queue] {
				c.start(c.shortJob(queue))
			}
		}
		if second%300 == 299 {
			c.lead()
		}
		c.run(tick)
		if second >= warmUp {
			etl += c.view().Usage(fsm.Account{Queue: "etl"}).TotalCores
			ml += c.view().Usage(fsm.Account{Queue: "ml"}).TotalCores
			busy += c.busyCores()
		}
	}
	return etl / (etl + ml), busy / float64(cores*(seconds-warmUp))
}

func TestBusyQueuesGetTheirWeightedShares(t *testing.T) {
	slow.Require(t)
	numSeeds := max(*seeds/4, 1)
	var partOfML, utilization float64
	for seed := *firstSeed; seed < *firstSeed+numSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, seed, nil, func(c *cluster) {
				c.fairShares = true
				partOfETL, used := c.keepBusy()
				partOfML += (1 - partOfETL) / float64(numSeeds)
				utilization += used / float64(numSeeds)
			})
		})
	}
	t.Logf("ml has held %.2f %%, at a utilization of %.2f %%", 100*partOfML, 100*utilization)
	if math.Abs(partOfML-0.25) > 0.025 {
		t.Errorf("the queue with a quarter of the weight has held %.1f %% of the cores, want 22.5 %% to 27.5 %%", 100*partOfML)
	}
	if utilization < leastUtilization {
		t.Errorf("jobs made progress on %.1f %% of the cores, want at least %.0f %%", 100*utilization, 100*leastUtilization)
	}
}
