package simulation

import (
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestASlowMasterCostsNoExecutor(t *testing.T) {
	for phase := range 8 {
		simulate(t, 1, []int64{16}, func(c *cluster) {
			c.limits["batch"], c.delay = 6000, 4*time.Second
			c.lead()
			c.guarantee("etl", 4)
			notebook := c.notebook(spec{cores: 1, executors: 4}, 4)
			c.run(time.Duration(phase) * tick)
			c.notebook(spec{queue: "etl", cores: 2, executors: 1}, 1)
			c.run(3 * time.Minute)
			if c.preempted(notebook) > 0 {
				t.Errorf("phase %d: %d executors were preempted for a job that has all it wants", phase, c.preempted(notebook))
			}
		})
	}
}

func TestAllJobsWithinAGuaranteeClaimAtOnce(t *testing.T) {
	const n = 150
	inSetups(t, slices.Repeat([]int64{16}, 10), func(c *cluster) {
		c.guarantee("etl", n)
		notebook := c.notebook(spec{cores: 1, executors: 160}, 160)
		var jobs []*job
		for range n {
			jobs = append(jobs, c.start(spec{queue: "etl", driver: 1, work: forEver}))
		}
		c.within(preemptAfter+preemptGrace+slack, "all jobs", allBegun(jobs...))
		if c.preempted(notebook) != n {
			t.Errorf("%d executors were preempted, want %d", c.preempted(notebook), n)
		}
	}, withMaster)
}

func TestLossesAreSpread(t *testing.T) {
	inSetups(t, slices.Repeat([]int64{8}, 6), func(c *cluster) {
		c.guarantee("etl", 19)
		var notebooks []*job
		for range 6 {
			notebooks = append(notebooks, c.notebook(spec{cores: 1, executors: 8}, 8))
		}
		job := c.start(spec{queue: "etl", cores: 1, executors: 100, work: forEver})
		c.within(preemptAfter+slack, "the victims", func() bool { return c.preempted(notebooks...) > 0 })
		c.run(preemptGrace / 2)
		c.lead()
		c.within(preemptGrace+slack, "the guarantee", func() bool { return len(job.live()) == 19 })
		c.run(2 * time.Minute)
		for _, j := range notebooks {
			if n := len(j.live()); n != 4 && n != 5 || c.preempted(notebooks...) != 19 {
				t.Fatalf("%d executors were preempted, want 19 that leave each notebook 4 or 5:\n%s", c.preempted(notebooks...), c)
			}
		}
	}, withMaster, offersAlone, hostAlone)
}

func TestAGuaranteeDoesNotStarveTheLargeJobsOfItsQueue(t *testing.T) {
	for name, driver := range map[string]int64{"cluster mode": 1, "client mode": 0} {
		t.Run(name, func(t *testing.T) {
			inSetups(t, []int64{12}, func(c *cluster) {
				c.guarantee("etl", 8)
				c.notebook(spec{cores: 4, executors: 1}, 1)
				c.each = func() {
					for len(c.jobs) < 9 {
						c.start(spec{queue: "etl", driver: 1, cores: 1, executors: 1, work: time.Duration(10+c.IntN(20)) * time.Second})
					}
				}
				c.run(time.Minute)
				c.within(3*time.Minute, "the large one", c.start(spec{queue: "etl", driver: driver, cores: 6, executors: 1, work: forEver}).hasBegun)
			}, withMaster, offersAlone)
		})
	}
}

func TestAVictimThatDoesNotEndIsReplacedByAnother(t *testing.T) {
	inSetups(t, []int64{4, 4, 4}, func(c *cluster) {
		c.guarantee("etl", 4)
		notebook := c.notebook(spec{cores: 4, executors: 3}, 3)
		victim := notebook.live()[2].AgentID
		c.agents[slices.IndexFunc(c.agents, func(a *agent) bool { return a.id == victim })].unkillable = true
		c.within(5*time.Minute, "the job", c.start(spec{queue: "etl", driver: 2, work: forEver}).hasBegun)
	}, withMaster, offersAlone)
}

func TestNothingIsPreemptedForASlowDriverWhoseRoomIsFree(t *testing.T) {
	inSetups(t, []int64{4, 4}, func(c *cluster) {
		c.guarantee("etl", 4)
		notebook := c.notebook(spec{cores: 2, executors: 2, rack: "x"}, 2)
		c.run(20 * time.Second)
		c.lazy = true
		job := c.start(spec{queue: "etl", driver: 1, cores: 2, executors: 1, startup: 45 * time.Second, work: forEver})
		c.within(job.startup+slack, "the job", job.hasBegun)
		if n := c.preempted(notebook); n > 0 {
			t.Errorf("%d executors were preempted, want none", n)
		}
	}, withMaster, offersAlone)
}

func TestJobsThatOnlyTheirUsersLimitHoldsBackLeaveTheGuaranteeToOthers(t *testing.T) {
	inSetups(t, []int64{12}, func(c *cluster) {
		c.guarantee("etl", 8)
		c.limit(api.QuotaChange{User: "ann", TotalCores: new(4.0)})
		for range 20 {
			c.start(spec{queue: "etl", user: "ann", driver: 4, work: 50 * time.Second})
		}
		c.run(10 * time.Second)
		c.notebook(spec{cores: 1, executors: 8}, 8)
		c.run(time.Minute)
		c.within(preemptAfter+preemptGrace+slack, "bob's job", c.start(spec{queue: "etl", user: "bob", driver: 3, work: forEver}).hasBegun)
	}, withMaster, offersAlone)
}

func TestASessionThatUsesNoOfferDoesNotDelayItsQueuesGuarantee(t *testing.T) {
	inSetups(t, []int64{8, 2}, func(c *cluster) {
		c.guarantee("etl", 8)
		c.notebook(spec{cores: 4, executors: 2}, 2)
		session := c.notebook(spec{queue: "etl", fine: true, longTasks: true, executors: 1, think: 300 * time.Millisecond}, 1)
		session.tasks.picky.Store(true)
		c.mu.Lock()
		c.addAgent(3)
		c.addAgent(3)
		c.mu.Unlock()
		c.run(5 * time.Second)

		before := c.log.Entries()
		c.within(preemptAfter+preemptGrace+5*tick, "the driver", c.start(spec{queue: "etl", driver: 4, work: forEver}).hasBegun)
		if n := c.log.Entries() - before; n > 20 {
			c.t.Errorf("that took %d log entries, want at most 20", n)
		}
	}, withMaster)
}
