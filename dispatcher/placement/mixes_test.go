package placement_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/launch"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// mix is a scenario for two agents with eight cores, each in a rack of its own.
type mix struct {
	limit  float64 // of the queue, in cores
	quotas map[string]float64
	stream int   // for how many ticks the small jobs run that keep the cluster full; 0: there are none
	before []job // need not finish
	jobs   []job // must finish
	ticks  int   // in this time
}

func (m mix) run(t *testing.T, seed uint64) {
	size := launch.Amounts{CPUs: 8, MemMiB: 65536}
	s := &simulation{queue: newQueue(t), Rand: rand.New(rand.NewPCG(seed, 0)), reserve: true, quotas: m.quotas}
	s.machines = []*machine{{"a", "x", size, size}, {"b", "y", size, size}}
	if m.limit > 0 {
		s.limits = []*fsm.Quota{{Queue: "etl", TotalCores: m.limit}}
		s.apply(fsm.NumberSetQuota, &fsmpb.SetQuota{Quota: s.limits[0]})
	}
	s.failOver()
	submit := func(j job) *job {
		j.queue, j.instances = "etl", 1
		s.submitJob(&j, 0)
		return &j
	}
	pass := func(ticks int) {
		for range ticks {
			for m.stream > 0 && len(s.jobs) < 22 {
				submit(job{driver: needs(1, 512), work: m.stream - s.IntN(m.stream/2)})
			}
			s.step()
		}
	}
	for _, j := range m.before {
		submit(j)
		s.place(1)
	}
	pass(10)
	var jobs []*job
	for _, j := range m.jobs {
		jobs = append(jobs, submit(j))
	}
	for n := 0; slices.ContainsFunc(jobs, func(j *job) bool { return j.work > 0 }); n++ {
		if pass(1); n == m.ticks {
			t.Fatalf("some of the jobs from %s on have not finished after %d ticks:\n%s", jobs[0].id, n, s)
		}
	}
}

func TestJobsFinishInMixesThatCommonlyStallSchedulers(t *testing.T) {
	command := func(cores float64) job { return job{driver: needs(cores, 512), work: 1} }
	spark := func(cores float64) job { return job{driver: needs(1, 512), executor: needs(cores, 512), work: 1} }
	endless := func(j job) job { j.work = math.MaxInt; return j }
	other := func(j job) job { j.role = "other"; return j }
	silent := func(j job) job { j.startup = math.MaxInt; return j }
	in := func(rack string, j job) job {
		j.driver.Constraints, _ = mesosutil.ParseConstraints("rack:" + rack)
		return j
	}
	for name, m := range map[string]mix{
		"large behind short jobs":             {stream: 6, jobs: []job{command(8)}, ticks: 40},
		"large behind long jobs":              {stream: 60, jobs: []job{command(8)}, ticks: 200},
		"large executor behind short jobs":    {stream: 6, jobs: []job{spark(8)}, ticks: 60},
		"large under a limit":                 {limit: 8, stream: 6, jobs: []job{command(8)}, ticks: 60},
		"large in each rack":                  {stream: 6, jobs: []job{in("x", command(8)), in("y", command(8))}, ticks: 80},
		"small behind one that cannot fit":    {before: []job{endless(command(5)), endless(command(5)), command(4)}, jobs: []job{command(3)}, ticks: 12},
		"behind one whose rack is taken":      {stream: 6, before: []job{in("x", endless(command(4))), in("x", command(8))}, jobs: []job{command(8)}, ticks: 60},
		"behind drivers that fit no agent":    {limit: 12, stream: 6, before: []job{command(9), command(9)}, jobs: []job{command(8)}, ticks: 60},
		"behind executors that fit no agent":  {stream: 6, before: []job{spark(9), spark(9)}, jobs: []job{command(8)}, ticks: 60},
		"behind drivers that never ask":       {before: []job{silent(spark(7)), silent(spark(7))}, jobs: []job{spark(6)}, ticks: 40},
		"large under a Mesos quota":           {quotas: map[string]float64{"": 8}, stream: 6, jobs: []job{command(8)}, ticks: 60},
		"executors outside the quota":         {quotas: map[string]float64{"": 3}, before: []job{endless(other(spark(4)))}, jobs: []job{other(spark(4))}, ticks: 20},
		"burst":                               {jobs: slices.Repeat([]job{spark(2)}, 20), ticks: 80},
		"burst under a limit for one of them": {limit: 2, jobs: []job{spark(1), spark(1)}, ticks: 30},
		"two that each need most of a limit":  {limit: 3, jobs: []job{command(2), command(2)}, ticks: 20},
	} {
		for seed := range 1 + seeds()/50 {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) { m.run(t, seed) })
		}
	}
}
