package simulation

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// shortJob returns a job of a queue that takes about a minute, and has up to three executors.
func (c *cluster) shortJob(queue string) spec {
	return spec{
		queue: queue, user: []string{"ann", "bob"}[c.IntN(2)], driver: 1, cores: 1 + c.Int64N(2), executors: 1 + c.Int64N(3),
		startup: time.Duration(2+c.IntN(10)) * time.Second, work: time.Duration(20+c.IntN(100)) * time.Second,
	}
}

// shortApp returns a shortJob in client mode, with one executor.
func (c *cluster) shortApp(queue string) spec {
	s := c.shortJob(queue)
	s.driver, s.executors = 0, 1
	return s
}

// keepWaiting starts jobs until this many of a queue have not been launched or, in client mode, have no executor.
func (c *cluster) keepWaiting(queue string, n int, next func(queue string) spec) {
	for _, j := range c.jobs {
		if j.queue == queue && j.launched.IsZero() && !j.hasBegun() {
			n--
		}
	}
	for range n {
		c.start(next(queue))
	}
}

// keepBusy keeps jobs waiting in etl, whose weight is 3, and in ml, with failovers. It returns etl's part of what both
// have held, and the part of the cores on which jobs made progress.
func (c *cluster) keepBusy(next func(queue string) spec) (partOfETL, utilization float64) {
	const seconds, warmUp = 500, 120
	const waiting = 5
	cores := c.randomize() // about 30, so that the rounding to whole jobs matters
	c.limit(api.QuotaChange{Queue: "etl", Weight: new(3.0)})
	c.each = newWatch(c).check
	var etl, ml, busy float64
	for second := range seconds {
		c.keepWaiting("ml", waiting, next)
		c.keepWaiting("etl", waiting, next)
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
	testutil.Slow(t)
	for name, next := range map[string]func(*cluster, string) spec{
		"cluster mode": (*cluster).shortJob,
		"client mode":  (*cluster).shortApp,
		"both modes": func(c *cluster, queue string) spec {
			if queue == "ml" {
				return c.shortApp(queue)
			}
			return c.shortJob(queue)
		},
	} {
		t.Run(name, func(t *testing.T) { checkWeightedShares(t, next) })
	}
}

func checkWeightedShares(t *testing.T, next func(*cluster, string) spec) {
	numSeeds := max(*seeds/2, 1) // the shares of single seeds differ by two points
	var partOfML, utilization float64
	for seed := *firstSeed; seed < *firstSeed+numSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, seed, nil, func(c *cluster) {
				c.fairShares = true
				partOfETL, used := c.keepBusy(func(queue string) spec { return next(c, queue) })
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

// The small jobs of ml would take each core as it becomes free.
func TestLargeExecutorsGetTheirShareBesideSmallJobs(t *testing.T) {
	testutil.Slow(t)
	for seed := *firstSeed; seed < *firstSeed+max(*seeds/2, 1); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, seed, nil, func(c *cluster) {
				c.fairShares = true
				c.randomize()
				c.limit(api.QuotaChange{Queue: "etl", Weight: new(3.0)})
				w := newWatch(c)
				c.each = func() {
					w.check()
					c.keepWaiting("ml", 4, func(queue string) spec {
						s := spec{queue: queue, driver: 1, work: time.Duration(20+c.IntN(30)) * time.Second}
						if seed%2 == 1 {
							s.driver = 0
							s.cores, s.executors = 1, 1
						}
						return s
					})
				}
				c.run(30 * time.Second)
				large := c.start(spec{queue: "etl", driver: int64(seed / 2 % 2), cores: 5, executors: 3, startup: tick, work: forEver})
				c.run(100 * time.Second)
				c.lead()
				c.within(5*time.Minute, "three large executors", func() bool { return len(large.live()) == 3 })
			})
		})
	}
}

// Each large job needs all that a stream of small ones leaves, and that stream often has the earlier turn.
func TestNoJobStarvesForTheSakeOfExactShares(t *testing.T) {
	for name, c := range map[string]struct {
		before []string
		large  spec
	}{
		"beside an earlier turn that never gets its room": {[]string{
			"agent a cores=8 memory=32000", "agent b cores=8 memory=32000", "notebook cache queue=ml executors=2 cores=1 memory=18000",
			"wait 3m", "notebook stuck queue=default executors=1 cores=1 memory=18000",
		}, spec{queue: "ml", driver: 6, work: forEver}},
		"a first executor in a queue above its share": {[]string{
			"agent a cores=20", "agent b cores=4", "submit base queue=ml driver=20 on=a",
		}, spec{queue: "ml", user: "bob", executors: 1, cores: 3, work: forEver}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, nil, func(cl *cluster) {
				cl.fairShares, cl.latency = true, 20*time.Millisecond
				cl.play(c.before...)
				cl.each = func() {
					cl.keepWaiting("etl", 2, func(queue string) spec {
						return spec{queue: queue, driver: 1, work: time.Duration(10+cl.IntN(20)) * time.Second}
					})
				}
				cl.run(time.Minute)
				cl.within(5*time.Minute, "the large job", cl.start(c.large).hasBegun)
			})
		})
	}
}

// play lets the events of a scenario happen, and returns that scenario.
func (c *cluster) play(events ...string) *scenario {
	s := &scenario{cluster: c}
	s.continueWith(events...)
	return s
}

func (s *scenario) continueWith(events ...string) {
	for _, line := range events {
		s.happen(parseEvent(s.t, line))
	}
}

// Neither queue's executors are larger than the other's: those of ml need more memory, and those of etl more cores. The queue ml has four
// times the weight, so etl is due about 7 of the 32 cores.
func TestExecutorsOfOtherProportionsDoNotOutgrowTheirShare(t *testing.T) {
	testutil.Slow(t)
	simulate(t, 1, nil, func(c *cluster) {
		c.fairShares, c.latency = true, 20*time.Millisecond
		s := c.play("agent a cores=16 memory=65536", "agent b cores=16 memory=65536", "queue ml weight=4")
		c.each = func() {
			c.keepWaiting("ml", 2, func(queue string) spec {
				return spec{queue: queue, executors: 1, cores: 1, memory: 6144, work: time.Duration(30+c.IntN(60)) * time.Second}
			})
		}
		s.continueWith("notebook one queue=etl executors=1 cores=4 memory=4096", "notebook two queue=etl executors=1 cores=4 memory=4096",
			"wait 30s", "scale one executors=10", "scale two executors=10", "wait 10m")
		if held := c.view().Usage(fsm.Account{Queue: "etl"}).TotalCores; held > 8 {
			c.t.Errorf("etl holds %g cores, want at most 8:\n%s", held, c)
		}
	})
}

// Mesos may offer the claimed agent to a starting job before the agent on which that job has its own room.
func TestFirstExecutorsDoNotStarveALargeJob(t *testing.T) {
	simulate(t, 1, []int64{12, 12, 12}, func(c *cluster) {
		c.fairShares = true
		c.latency = 20 * time.Millisecond
		c.lead()
		c.run(tick)
		c.each = func() {
			for range 10 - c.view().Counts().Waiting {
				work := time.Duration(20+c.IntN(25)) * time.Second // so short that a claim waits for any of them
				c.start(spec{queue: "etl", driver: 1, cores: 1, executors: 2, startup: 3 * time.Second, work: work})
			}
		}
		c.run(10 * time.Second)
		large := c.start(spec{queue: "ml", driver: 12, work: forEver})
		var claimed string
		var claimedAt time.Time
		c.within(10*time.Minute, "the large job", func() bool {
			claims := c.claims()
			if i := slices.IndexFunc(claims, func(claim *planner.Claim) bool { return claim.Driver == large.id }); i < 0 {
				claimed = ""
			} else if agent := claims[i].Rooms[0].Agent; agent != claimed {
				claimed, claimedAt = agent, time.Now()
			}
			for _, j := range c.jobs {
				isOnClaimed := slices.ContainsFunc(j.live(), func(e *fsm.Executor) bool { return e.AgentID == claimed })
				if isOnClaimed && j.launched.Sub(claimedAt) > 2*tick {
					c.t.Fatalf("%s has got an executor on %s, want that agent kept for the large job:\n%s", j.name, claimed, c)
				}
			}
			return large.hasBegun()
		})
	})
}

// The small jobs would take each core as it becomes free. All of them end within 24 seconds, so etl needs one holdAfter and one turnover.
func TestAQueueReachesItsShareOfLargeExecutorsAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		agents, due int
		others      []string // the queues with backlogs
		driver      int64
	}{
		"client mode":  {agents: 4, due: 6, others: []string{"ml"}},
		"cluster mode": {agents: 12, due: 18, others: []string{"ml"}, driver: 1},
		"three queues": {agents: 10, due: 12, others: []string{"ml", "default"}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, slices.Repeat([]int64{8}, c.agents), func(cl *cluster) {
				cl.fairShares = true
				cl.lead()
				cl.limit(api.QuotaChange{Queue: "etl", Weight: new(3.0)})
				cl.each = func() {
					for _, queue := range c.others {
						cl.keepWaiting(queue, 4*c.agents, func(queue string) spec {
							return spec{queue: queue, driver: 1, work: time.Duration(12+cl.IntN(12)) * time.Second}
						})
					}
				}
				cl.run(10 * time.Second)
				large := cl.start(spec{queue: "etl", driver: c.driver, cores: 4, executors: 100, startup: tick, work: forEver})
				limit := time.Duration(1+c.driver) * 65 * time.Second // a driver has a wait of its own
				cl.within(limit, "the whole share", func() bool { return len(large.live()) >= c.due })
				cl.run(time.Minute)
				if got := len(large.live()); got > c.due+1 {
					t.Errorf("etl has %d executors, want at most one more than the %d that are its share", got, c.due)
				}
			})
		})
	}
}

// Of the 160 cores, 80 are etl's, less half of what a third queue holds. One executor at a time would take minutes.
func TestOnlyQueuesThatCanUseMoreRoomReduceADeficit(t *testing.T) {
	session := func(queue string, executors int64) spec {
		return spec{queue: queue, user: "bob", cores: 4, executors: executors, startup: tick, work: forEver}
	}
	for name, c := range map[string]struct {
		prepare func(*cluster)
		due     int
	}{
		"a queue at its limit": {due: 20, prepare: func(cl *cluster) {
			cl.limit(api.QuotaChange{Queue: "default", TotalCores: new(1.0)})
			cl.keepWaiting("default", 2, func(queue string) spec { return spec{queue: queue, driver: 1, work: forEver} })
		}},
		"a job that fits no agent":     {due: 20, prepare: func(cl *cluster) { cl.start(spec{driver: 1, driverRack: "none"}) }},
		"a session in the other queue": {due: 20, prepare: func(cl *cluster) { cl.start(session("ml", 14)) }},
		"a session in the same queue":  {due: 10, prepare: func(cl *cluster) { cl.start(session("etl", 10)) }},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, slices.Repeat([]int64{8}, 20), func(cl *cluster) {
				cl.fairShares = true
				cl.lead()
				c.prepare(cl)
				cl.run(5 * time.Second)
				cl.each = func() {
					cl.keepWaiting("ml", 40, func(queue string) spec {
						return spec{queue: queue, driver: 1, work: time.Duration(12+cl.IntN(12)) * time.Second}
					})
				}
				cl.run(10 * time.Second)
				large := cl.start(spec{queue: "etl", user: "ann", cores: 4, executors: 100, startup: tick, work: forEver})
				cl.run(70 * time.Second)
				if got := len(large.live()); got < c.due-1 || got > c.due+1 {
					t.Errorf("the application has %d executors, want %d, give or take one", got, c.due)
				}
			})
		})
	}
}

// On so many agents, an executor finds free room by chance more often than every holdAfter, which must not begin the wait anew.
func TestAShareOfAHundredExecutorsIsReachedInAMinute(t *testing.T) {
	simulate(t, 1, slices.Repeat([]int64{8}, 100), func(cl *cluster) {
		cl.fairShares = true
		cl.lead()
		cl.each = func() {
			cl.keepWaiting("ml", 100, func(queue string) spec {
				return spec{queue: queue, driver: 1, work: time.Duration(12+cl.IntN(12)) * time.Second}
			})
		}
		cl.run(10 * time.Second)
		large := cl.start(spec{queue: "etl", cores: 4, executors: 500, startup: tick, work: forEver})
		cl.run(65 * time.Second)
		// One at a time, it would have about 10. The last few take longer, because idle claimed cores lower the other queue's share too.
		if got := len(large.live()); got < 90 || got > 101 {
			t.Errorf("etl has %d executors, want 90 to 101", got)
		}
		cl.run(55 * time.Second)
		if got := len(large.live()); got < 98 || got > 101 {
			t.Errorf("after two minutes, etl has %d executors, want 98 to 101", got)
		}
	})
}
