package simulation

import (
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
)

func TestAFirmGuaranteeDoesNotCountOnAnAgentThatIsNotOffered(t *testing.T) {
	for name, change := range map[string]func(*cluster){
		"it has left": func(c *cluster) { c.agents = c.agents[:1] },
		"it is off the whitelist": func(c *cluster) {
			c.agents = c.agents[:1]
			c.addAgent(6).withheld = true
			c.agents[1].id = "remote"
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSetups(t, []int64{6, 6}, func(c *cluster) {
				c.limit(api.QuotaChange{Queue: "etl", GuaranteedCores: new(4.0), Firm: new(true)})
				c.within(slack, "the first job", c.start(spec{driver: 1, work: time.Second}).hasBegun)
				c.run(10 * time.Second)
				c.mu.Lock()
				change(c)
				c.mu.Unlock()
				c.run(30 * time.Second)
				for range 3 {
					c.start(spec{cores: 2, executors: 1, work: forEver})
					c.run(4 * time.Second)
				}
				c.within(slack, "the guarantee", c.start(spec{queue: "etl", driver: 4, work: forEver}).hasBegun)
			}, withMaster)
		})
	}
}

func TestAnAgentThatJoinsAnIdleClusterCountsOutsideAFirmGuarantee(t *testing.T) {
	for name, large := range map[string]spec{"driver": {driver: 5, work: forEver}, "notebook": {cores: 5, executors: 1, work: forEver}} {
		t.Run(name, func(t *testing.T) {
			inSetups(t, []int64{6}, func(c *cluster) {
				c.limit(api.QuotaChange{Queue: "etl", GuaranteedCores: new(4.0), Firm: new(true)})
				c.within(slack, "the first job", c.start(spec{driver: 1, work: time.Second}).hasBegun)
				c.run(3 * time.Minute)
				c.mu.Lock()
				c.addAgent(6)
				c.mu.Unlock()
				c.run(time.Minute)
				c.within(slack, "the large job", c.start(large).hasBegun)
			}, withMaster)
		})
	}
}

func TestAFirmGuaranteeTakesBackRoomBesideAReservation(t *testing.T) {
	for _, r := range []struct{ name, role string }{{"disk", "other"}, {"disk", "web"}, {"cpus", "other"}} {
		t.Run(r.name+" for "+r.role, func(t *testing.T) {
			simulate(t, 1, []int64{8}, func(c *cluster) {
				c.agents[0].listedToo = object{r.role: []object{{"name": r.name, "role": r.role, "scalar": object{"value": 2}}}}
				c.lead()
				c.limit(api.QuotaChange{Queue: "etl", GuaranteedCores: new(4.0), Firm: new(true)})
				borrower := c.notebook(spec{role: "web", cores: 2, executors: 4}, 4)
				c.within(preemptAfter+preemptGrace+slack, "the guarantee", c.start(spec{queue: "etl", driver: 4, work: forEver}).hasBegun)
				if n := c.preempted(borrower); n != 2 {
					c.t.Errorf("%d executors were preempted, want 2", n)
				}
			})
		})
	}
}

func TestAFirmGuaranteeLendsNothingThatItCannotTakeBack(t *testing.T) {
	for name, borrower := range map[string]spec{
		"executors":          {cores: 2, executors: 4},
		"another firm queue": {queue: "ml", cores: 2, executors: 4},
		"of any size":        {executors: 4},
		"fine-grained tasks": {fine: true, longTasks: true, executors: 1},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, []int64{8}, func(c *cluster) {
				c.agents[0].listedToo = object{"web": []object{{"name": "mem", "role": "web", "scalar": object{"value": 64}}}}
				c.lead()
				c.limit(api.QuotaChange{Queue: "etl", GuaranteedCores: new(4.0), Firm: new(true)})
				if borrower.queue != "" {
					c.limit(api.QuotaChange{Queue: borrower.queue, GuaranteedCores: new(2.0), Firm: new(true)})
				}
				borrower.role, borrower.work = "web", forEver
				j := c.start(borrower)
				c.run(time.Minute)
				if got := c.busyCores(); got != 4 {
					c.t.Errorf("the other role has %v cores, want the 4 outside the guarantee", got)
				}
				c.lead()
				c.says(j, "lend nothing on agents with a reservation")
				c.within(slack, "the guarantee", c.start(spec{queue: "etl", driver: 4, work: forEver}).hasBegun)
				c.says(j, "0 of 1 agents have")
			})
		})
	}
}

func TestADriverIsNotToldOfRoomThatAnotherFrameworkHasTaken(t *testing.T) {
	inSetups(t, []int64{4}, func(c *cluster) {
		c.within(slack, "the first job", c.start(spec{driver: 1, work: time.Second}).hasBegun)
		c.run(time.Minute)
		c.mu.Lock()
		c.agents[0].others = c.agents[0].total
		c.mu.Unlock()
		c.says(c.start(spec{driver: 1, work: forEver}), "another framework may have taken it")
	}, withMaster, offersAlone)
}

func TestAnAgentThatIsNotOfferedIsNotCountedAsShortOfCores(t *testing.T) {
	simulate(t, 1, []int64{2, 8}, func(c *cluster) {
		c.agents[1].withheld = true
		c.lead()
		c.guarantee("etl", 4)
		j := c.start(spec{queue: "etl", driver: 4, work: forEver})
		c.run(time.Minute)

		d, _ := c.state.Driver(j.id)
		want := []api.HeldBack{{Rule: "cpus", Needs: "4 cpus free", Agents: 1}, {Rule: "offer", Agents: 1}}
		if got := c.service.Waiting(c.t.Context(), d).HeldBack; !slices.Equal(got, want) {
			c.t.Errorf("held back = %+v, want %+v", got, want)
		}
	})
}

// Without a guarantee or a claim, nobody asks the master for its agents.
func TestADriverIsToldThatAnAgentWithoutOffersMayHaveBeenDrained(t *testing.T) {
	simulate(t, 1, []int64{6}, func(c *cluster) {
		c.lead()
		c.run(10 * time.Second)
		c.mu.Lock()
		c.agents = nil
		c.mu.Unlock()
		c.run(40 * time.Second)
		c.says(c.start(spec{driver: 2, work: forEver}), "or the agent may have been drained")
	})
}
