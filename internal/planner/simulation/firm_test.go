package simulation

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestAFirmGuaranteeIsOnlyLentToFurtherExecutors(t *testing.T) {
	for name, ordinary := range map[string]spec{
		"cluster mode":        {driver: 1, cores: 1, executors: 3},
		"client mode":         {cores: 2, executors: 2},
		"any size":            {executors: 3},
		"another role":        {role: "web", cores: 2, executors: 2},
		"another guarantee":   {queue: "ml", cores: 2, executors: 3},
		"fine-grained":        {fine: true, executors: 1},
		"without an executor": {driver: 2},
	} {
		t.Run(name, func(t *testing.T) {
			inSetups(t, []int64{6, 6}, func(c *cluster) {
				c.limit(api.QuotaChange{Queue: "etl", GuaranteedCores: new(6.0), Firm: new(true)})
				c.guarantee("ml", 12)
				ordinary.work = forEver
				for range 8 {
					c.start(ordinary)
				}
				c.run(time.Minute)

				if used, _ := c.allocated(false); ordinary.executors > 0 && used[c.agents[0]].Plus(used[c.agents[1]]).MilliCores < 12_000 {
					if !ordinary.fine {
						t.Errorf("further executors have not borrowed the rest:\n%s", c)
					}
				}
				if ordinary.executors == 0 {
					c.says(c.jobs[7], "firm guarantees")
				}
				job := c.start(spec{queue: "etl", driver: 1, cores: 1, executors: 5, work: forEver})
				c.within(2*(preemptAfter+preemptGrace)+slack, "the guarantee", func() bool {
					return len(job.live()) == 5
				})
			}, withMaster, offersAlone)
		})
	}
}

func TestALargeJobGetsItsTurnOutsideAFirmGuarantee(t *testing.T) {
	inSetups(t, []int64{12}, func(c *cluster) {
		c.limit(api.QuotaChange{Queue: "etl", GuaranteedCores: new(6.0), Firm: new(true)})
		c.each = func() {
			for len(c.jobs) < 10 {
				c.start(spec{driver: 1, work: time.Duration(5+c.IntN(20)) * time.Second})
			}
		}
		c.run(time.Minute)
		c.within(3*time.Minute, "the large one", c.start(spec{driver: 6, work: forEver}).hasBegun)
	}, withMaster)
}

func TestDriversWhoseReservationIsFullLeaveRoomForExecutorsOutsideAFirmGuarantee(t *testing.T) {
	inSetups(t, []int64{12}, func(c *cluster) {
		c.addAgent(4).reservedFor = "web"
		c.limit(api.QuotaChange{Queue: "etl", GuaranteedCores: new(8.0), Firm: new(true)})
		c.notebook(spec{role: "web", rack: "y", cores: 4, executors: 1}, 1)
		var jobs []*job
		for range 4 {
			jobs = append(jobs, c.start(spec{role: "web", driver: 1, cores: 1, executors: 1, work: 20 * time.Second}))
		}
		c.within(2*time.Minute, "all jobs", allBegun(jobs...))
	}, withMaster)
}
