package simulation

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

var (
	seeds     = flag.Uint64("seeds", 8, "how many random clusters to simulate")
	firstSeed = flag.Uint64("seed", 0, "the first of them")
)

// leastUtilization is the part of the cores on which jobs must make progress in an overloaded cluster.
const leastUtilization = 0.84

// randomize gives a cluster of at least three agents with eight cores what makes planning hard. It returns how many
// cores its jobs can use together.
func (c *cluster) randomize() (cores int64) {
	for range 3 + c.IntN(2) {
		cores += c.addAgent(8+4*c.Int64N(2)).total.MilliCores / 1000
	}
	if c.IntN(2) == 0 {
		c.addAgent(8).total.GPUs = 2
	}
	if c.IntN(3) == 0 {
		c.addAgent(4).others = room.Size{MilliCores: 4000, MemMiB: 1024}
	}
	switch c.IntN(5) {
	case 0:
		cores -= 6
		c.limits["batch"] = 1000 * cores
	case 1:
		c.guarantees["other"] = 4000
		if !slices.ContainsFunc(c.agents, func(a *agent) bool { return a.total.GPUs > 0 }) {
			cores -= 4
		}
	case 2:
		c.setup = offersAlone
	}
	c.delay = time.Duration(c.IntN(3)) * 300 * time.Millisecond
	c.latency = []time.Duration{20, 5, 100}[c.seed%3] * time.Millisecond
	c.lead()
	c.run(tick) // it refuses submissions until its first commands are committed
	return cores
}

func (c *cluster) randomJob() spec {
	s := spec{
		queue: []string{"default", "default", "etl", "urgent"}[c.IntN(4)], user: []string{"ann", "bob"}[c.IntN(2)],
		driver: 1, cores: 1 + c.Int64N(2), executors: 1 + c.Int64N(3),
		startup: time.Duration(2+c.IntN(10)) * time.Second, work: time.Duration(20+c.IntN(100)) * time.Second,
	}
	switch c.IntN(12) {
	case 0:
		s.driver, s.executors = 1+c.Int64N(4), 0
	case 1:
		s.cores, s.executors = 6, 1
	case 2:
		s.driver, s.executors = 0, 8
	case 3:
		s.driver, s.cores = 0, 6
	case 4:
		s.driver, s.fine = 0, true
	case 5:
		s.rack = "x"
	}
	return s
}

// watch checks the sentences of the manual's rule, and that every reason is true.
type watch struct {
	*cluster
	reasons   map[*job]verdict
	victims   map[string]bool
	waited    map[string]time.Time // until when a job of each queue had waited for preemptAfter
	alone     map[*job]bool        // it was launched as the only job of the cluster or under its limit, which needs no room
	overtaken bool                 // guarantees may take the room of first executors
}

func newWatch(c *cluster) *watch {
	return &watch{
		cluster: c, reasons: map[*job]verdict{}, victims: map[string]bool{}, waited: map[string]time.Time{}, alone: map[*job]bool{},
	}
}

func (w *watch) check() {
	for _, j := range w.jobs {
		w.checkVictims(j)
		w.checkFirstExecutor(j)
		w.followReason(j)
	}
}

// verdict is the result of the last check of a job's reason.
type verdict struct {
	fault     string
	at, since time.Time
}

// followReason fails if a reason stays false; what is known lags a little. Reasons are costly, so a true one is only
// checked every few ticks, and a fault counts from the first tick at which it could have begun.
func (w *watch) followReason(j *job) {
	last, now := w.reasons[j], time.Now()
	if last.fault == "" && now.Unix()%5 != 0 {
		return
	}
	next := verdict{fault: w.checkReason(j), at: now, since: last.since}
	if next.fault != last.fault {
		next.since = cmp.Or(last.at, j.submitted).Add(tick)
	}
	w.reasons[j] = next
	if next.fault != "" && now.Sub(next.since) > slack {
		w.t.Fatalf("the rule is broken for %s: %s:\n%s", j.name, next.fault, w.cluster)
	}
}

// checkFirstExecutor checks that Mesos has room for a launched driver's first executor at all times, and that the driver gets it.
func (w *watch) checkFirstExecutor(j *job) {
	if j.launched.IsZero() || j.hasBegun() || len(j.live()) > 0 || w.overtaken {
		return
	}
	if _, noted := w.alone[j]; !noted {
		limited := w.state.View().QuotaOf(fsm.Account{User: j.user}) != nil
		w.alone[j] = !slices.ContainsFunc(w.jobs, func(o *job) bool {
			return o.executors > 0 && !o.launched.IsZero() && o.launched.Before(j.launched) && (!limited || o.user == j.user)
		})
	}
	overdue := !j.asked.IsZero() && time.Since(j.asked) > slack
	if !w.alone[j] && (overdue || w.mostFreeFor(j).Cores() < float64(j.cores)) {
		w.t.Fatalf("at %v, %s (%s) has lost the room with which it was launched:\n%s", time.Since(w.began), j.name, j.id, w.cluster)
	}
}

// checkVictims checks that executors are only preempted for a queue in which a job has waited, and never the last one.
func (w *watch) checkVictims(j *job) {
	live := j.live()
	if j.queue == "etl" && int64(len(live)) < max(j.executors, 1) && time.Since(j.submitted) >= preemptAfter-tick || j.fine {
		w.waited[j.queue] = time.Now()
	}
	for _, e := range live {
		key := j.name + "/" + e.TaskID()
		if e.PreemptedBy == "" || w.victims[key] {
			continue
		}
		w.victims[key] = true
		if since := time.Since(w.waited[e.PreemptedBy]); since > 2*tick {
			w.t.Fatalf("%s was preempted in vain: got %v since its preemptor waited, want at most %v:\n%s", key, since, 2*tick, w.cluster)
		}
		if !slices.ContainsFunc(live, (*fsm.Executor).Staying) {
			w.t.Fatalf("%s was preempted: got no executor that stays, want at least one:\n%s", key, w.cluster)
		}
	}
}

var (
	turnOf   = regexp.MustCompile(`turn of (\S+), which (has no executor|has waited longer|has the guarantee)`)
	noneFree = regexp.MustCompile(`\b0 of (?:\d+ agents|those|the others) have (\d+) cpus? free`)
	haveRoom = regexp.MustCompile(`^\d+ of \d+ agents ha(?:s|ve) room`)
	atLimit  = regexp.MustCompile(`^(?:queue '(\w+)'|user (\w+)) uses (\d+) of \d+ cores in total`)
)

// checkReason returns what is wrong with the reason that a job is given, or "".
func (w *watch) checkReason(j *job) string {
	if j.driver > 0 && !j.launched.IsZero() && j.asked.IsZero() {
		return ""
	}
	reason := j.reason()
	if reason == "" && !j.hasBegun() {
		return "it has no reason to wait"
	}
	if m := turnOf.FindStringSubmatch(reason); m != nil {
		i := slices.IndexFunc(w.jobs, func(o *job) bool { return o.id == m[1] || o.name == m[1] })
		if i < 0 || m[2] == "has no executor" && len(w.jobs[i].live()) > 0 || m[2] == "has waited longer" && !w.jobs[i].launched.IsZero() {
			return "it is told that it is the " + m[0]
		}
		return ""
	}
	if m := noneFree.FindStringSubmatch(reason); m != nil && number(m[1]) <= w.mostFreeFor(j).Cores() {
		return "it is told that " + m[0]
	}
	m := atLimit.FindStringSubmatch(reason)
	if m != nil && number(m[3]) != w.view().Usage(fsm.Account{Queue: m[1], User: m[2]}).TotalCores {
		return "it is told that " + m[0]
	}
	switch {
	case haveRoom.MatchString(reason) && !j.hasBegun():
		return "it waits although agents have room"
	case strings.Contains(reason, "quota guarantees") && len(w.guarantees) == 0, strings.Contains(reason, "Mesos role") && len(w.limits) == 0:
		return "it is told of a quota that does not exist"
	}
	for _, c := range w.view().Claims() {
		if strings.Contains(c.Problem, "ports") || strings.Contains(c.Problem, "went to another") {
			return "a guarantee says that " + c.Problem
		}
	}
	return ""
}

func number(text string) float64 {
	n, _ := strconv.ParseFloat(text, 64)
	return n
}

// mostFreeFor returns the most that Mesos could offer a job on one agent.
func (c *cluster) mostFreeFor(j *job) (most room.Size) {
	c.mu.Lock()
	defer c.mu.Unlock()
	byAgent, byRole := c.allocated(false)
	for _, a := range c.agents {
		if j.rack == "" || j.rack == a.rack {
			most = most.Max(c.offerable(a, cmp.Or(j.role, "batch"), false, byAgent, byRole))
		}
	}
	return most
}

// busyCores returns the cores of the jobs that make progress. A driver without an executor makes none.
func (c *cluster) busyCores() (sum float64) {
	for _, j := range c.jobs {
		live := j.live()
		if j.hasBegun() && (len(live) > 0 || j.executors == 0) {
			sum += float64(j.driver)
		}
		for _, e := range live {
			sum += float64(e.Cores) + e.CPUs
		}
		if a, found := c.state.App(j.name); found {
			sum += float64(len(a.AgentExecutors))
		}
	}
	return sum
}

// overload keeps more jobs in a cluster than it can run, and checks the rule from now on. The leader changes about once in
// failoverEvery seconds. after is called at the end of each second.
func (c *cluster) overload(seconds, failoverEvery int, after func(second int)) {
	w := newWatch(c)
	if w.overtaken = c.seed%2 == 1; w.overtaken {
		c.guarantee("etl", 12)
	}
	if c.IntN(2) == 0 {
		c.limit(api.QuotaChange{User: "ann", TotalCores: new(16.0)})
	}
	c.each = w.check
	failovers := rand.New(rand.NewPCG(c.seed, 4))
	for second := range seconds {
		for len(c.jobs) < 18 {
			c.start(c.randomJob())
		}
		if failovers.IntN(failoverEvery) == 0 {
			c.lead()
		}
		c.run(tick)
		after(second)
	}
}

// TestRandomMixesKeepTheRule keeps a cluster overloaded for a while, and then lets all jobs finish. A seed fixes the whole run.
func TestRandomMixesKeepTheRule(t *testing.T) {
	testutil.Slow(t)
	t.Run("oldest first", func(t *testing.T) { runRandomMixes(t, *seeds, false) })
	t.Run("fair shares", func(t *testing.T) { runRandomMixes(t, max(*seeds/2, 1), true) })
}

func runRandomMixes(t *testing.T, numSeeds uint64, fairShares bool) {
	var busy, there float64
	for seed := *firstSeed; seed < *firstSeed+numSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, seed, nil, func(c *cluster) {
				c.fairShares = fairShares
				cores := c.randomize()
				c.overload(600, 200, func(second int) {
					if second >= 60 {
						busy, there = busy+c.busyCores(), there+float64(cores)
					}
				})
				c.within(30*time.Minute, "all jobs to finish", func() bool { return len(c.jobs) == 0 })
			})
		})
	}
	t.Logf("utilization: %.1f %%", 100*busy/there)
	if busy < leastUtilization*there {
		t.Errorf("jobs made progress on %.1f %% of the cores, want at least 84 %%", 100*busy/there)
	}
}
