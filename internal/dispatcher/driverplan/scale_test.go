package driverplan_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"google.golang.org/protobuf/proto"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// crowd is a cluster whose agents all differ, with a queue of drivers that cannot run.
type crowd struct {
	*queue
	offers []mesos.Offer
	agents *knownAgents
	cache  planner.Cache
	shapes []*driverplan.Need
	byID   map[string]*driverplan.Need
	asked  int // calls of Snapshot.Driver
}

func variedOffer(i int, cpus, mem float64) mesos.Offer {
	id := fmt.Sprint("a", i)
	o := offer("o"+id, id, scalars(cpus, mem)...)
	o.Attributes = []mesos.Attribute{
		{Name: "host", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: id}},
		{Name: "rack", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: fmt.Sprint("r", i%3)}},
		{Name: "level", Type: mesos.SCALAR, Scalar: &mesos.Value_Scalar{Value: float64(i)}},
		{Name: "tags", Type: mesos.SET, Set: &mesos.Value_Set{Item: []string{"all", id}}},
		{Name: "slots", Type: mesos.RANGES, Ranges: &mesos.Value_Ranges{Range: []mesos.Value_Range{{Begin: uint64(i), End: uint64(i + 1)}}}},
	}
	return o
}

func constrained(cpus, mem float64, constraints string) *driverplan.Need {
	r := needs(cpus, mem)
	r.Constraints, _ = mesosutil.ParseConstraints(constraints)
	return driverplan.NewNeed(r)
}

func newCrowd(tb testing.TB, agents, drivers, shapes int, sharing bool) *crowd {
	c := &crowd{queue: newQueue(tb), byID: make(map[string]*driverplan.Need)}
	for i := range agents {
		c.offers = append(c.offers, variedOffer(i, float64(4+i%13), float64(8192+i*37%8192)))
	}
	for i := range shapes {
		form := []string{"host:b%d", "rack:r1;level:%d", "tags:all,b%d", "slots:%d", "missing%d:"}[i%5]
		n := constrained(1, float64(1024+i), fmt.Sprintf(form, 1_000_000+i))
		if sharing {
			n.Executor = constrained(1, 1024, "")
		}
		c.shapes = append(c.shapes, n)
	}
	if sharing {
		c.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{User: fsm.AnyUser, TotalCores: 1e6}})
	}
	for i := range drivers {
		c.add(c.shapes[i%shapes], fmt.Sprint("u", i%10), "", 0)
	}
	c.agents = newAgents(c.state.View())
	c.nowMs += time.Hour.Milliseconds()
	return c
}

func (c *crowd) add(n *driverplan.Need, user, queue string, priority float64) string {
	id := c.apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{
		IdPrefix: "d", Cores: n.CPUs, MemMib: int64(n.MemMiB), User: user, Queue: queue, Priority: priority, Supervise: true,
	}).DriverId
	c.byID[id] = n
	return id
}

func (c *crowd) situation(offers []mesos.Offer) planner.Snapshot {
	now := time.UnixMilli(c.nowMs)
	c.agents.ObserveOffers(planner.OfferScope{}, offers, now)
	return planner.Snapshot{
		Rules: planner.Rules{HoldAfter: holdAfter, HoldFor: holdFor}, Round: &planner.Round{Offers: offers},
		View: c.state.View(), Now: now, WallTime: now, Agents: c.agents.Snapshot(), Cache: &c.cache,
		Driver: func(d *fsm.Driver) (planner.DriverNeeds, error) {
			c.asked++
			if c.byID[d.ID] == nil {
				return planner.DriverNeeds{}, errors.New("invalid")
			}
			return c.byID[d.ID].ForPlanner(), nil
		},
	}
}

// round offers all agents, in events of this size. One driver that fits arrives before each.
func (c *crowd) round(size int) {
	small := constrained(1, 512, "")
	small.Executor = c.shapes[0].Executor
	for offers := range slices.Chunk(c.offers, size) {
		c.add(small, "u0", "", 0)
		p := planner.Make(c.situation(offers))
		c.agents.used(p.Accepts)
		if len(p.Accepts) != 1 {
			c.tb.Fatalf("the plan has %d accepts, want 1", len(p.Accepts))
		}
		id := p.Accepts[0].Drivers[0].ID
		c.status(c.launch(id, p.Accepts[0].AgentID), fsmpb.TaskFinished)
	}
}

func (c *crowd) explainAll() {
	known := c.agents.known()
	for _, n := range c.shapes {
		if p := known.Explain(n, planner.Hold{}, time.UnixMilli(c.nowMs)); !p.Never {
			c.tb.Fatalf("Explain = %+v, want Never", p)
		}
	}
}

func BenchmarkLargeCluster(b *testing.B) {
	for _, sharing := range []bool{false, true} {
		c := newCrowd(b, 10_000, 100_000, 2000, sharing)
		c.round(len(c.offers))
		run := func(name string, f func()) {
			b.Run(fmt.Sprint(name, "/sharing=", sharing), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					f()
				}
			})
		}
		run("round in one event", func() { c.round(len(c.offers)) })
		run("round in 100 events", func() { c.round(100) })
		run("explanations after an offer", func() {
			c.index++
			c.agents.offered([]mesos.Offer{variedOffer(0, 4, float64(c.index%8192))})
			c.explainAll()
		})
	}
}

// BenchmarkFairShares compares a round with and without fair shares, while ten users wait.
func BenchmarkFairShares(b *testing.B) {
	c := newCrowd(b, 10_000, 100_000, 2000, true)
	c.round(len(c.offers))
	took := make(map[bool]time.Duration)
	for b.Loop() {
		for _, fair := range []bool{false, true} {
			policy := proto.CloneOf(c.state.Policy())
			policy.FairShares = fair
			c.apply(fsmpb.NumberSetPolicy, policy)
			began := time.Now()
			c.round(len(c.offers))
			took[fair] += time.Since(began)
		}
	}
	b.ReportMetric(float64(took[true])/float64(took[false]), "fair/oldest-first")
}

// owing returns a situation in which one small driver waits, and launched drivers are owed executors that all differ
// and need two cores. The agents have only this many free.
func owing(tb testing.TB, agents, owed int, cpus float64) planner.Snapshot {
	c := newCrowd(tb, agents, 0, 1, false)
	for i := range owed + 1 {
		n := constrained(1, 512, "")
		n.Executor = constrained(2, float64(1024+i), "")
		if id := c.add(n, "u", "", 0); i < owed {
			c.launch(id, fmt.Sprint("a", i))
		}
	}
	c.situation(c.offers)
	for i := range c.offers {
		c.offers[i] = variedOffer(i, cpus, 8192)
	}
	return c.situation(c.offers)
}

func BenchmarkOwedExecutors(b *testing.B) {
	for name, cpus := range map[string]float64{"with room": 4, "without room": 1} {
		s := owing(b, 10_000, 1000, cpus)
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				planner.Make(s)
			}
		})
	}
}

func TestPlanningForAnOwedExecutorAllocatesLittle(t *testing.T) {
	const owed = 100
	allocs := func(s planner.Snapshot) float64 { return testing.AllocsPerRun(3, func() { planner.Make(s) }) }
	for cpus, most := range map[float64]float64{4: 12, 1: 20} {
		each := (allocs(owing(t, 200, 2*owed, cpus)) - allocs(owing(t, 200, owed, cpus))) / owed
		if t.Logf("%g free cores: %g allocations", cpus, each); each > most {
			t.Errorf("%g free cores: %g allocations, more than %g", cpus, each, most)
		}
	}
}

func TestPlanDoesNotReadEqualDriversAgain(t *testing.T) {
	for _, sharing := range []bool{false, true} {
		asked := func(drivers int) int {
			c := newCrowd(t, 100, drivers, 20, sharing)
			c.round(100)
			c.asked = 0
			c.round(10)
			return c.asked
		}
		if few, many := asked(100), asked(1000); many > few {
			t.Errorf("sharing %v: %d needs are read with 100 drivers, and %d with 1000", sharing, few, many)
		}
	}
}

func TestRepeatedOffersKeepExplanations(t *testing.T) {
	c := newCrowd(t, 200, 0, 500, false)
	c.agents.offered(c.offers)
	again := testing.AllocsPerRun(3, func() {
		c.agents.offered(c.offers[:1])
		c.explainAll()
	})
	if again > 2*500 { // each result has its own HeldBack
		t.Errorf("%v allocations for 500 explanations", again)
	}
}

func TestCacheNeverChangesAPlan(t *testing.T) {
	for seed := range testutil.Sample[uint64](40, 100) / 3 {
		r := rand.New(rand.NewPCG(seed, 43))
		pick := func(from ...string) string { return from[r.IntN(len(from))] }
		c := newCrowd(t, 0, 0, 0, false)
		for range 6 {
			n := constrained(float64(1+r.IntN(5)), 1024, pick("", "", "rack:r1", "rack:none", "level:2"))
			if r.IntN(2) == 0 {
				n.Executor = constrained(float64(1+r.IntN(6)), 1024, pick("", "", "rack:r2"))
			}
			c.shapes = append(c.shapes, n)
		}
		var hold planner.Hold
		var tasks []string
		for step := range 25 {
			if seed%3 > 0 && r.IntN(6) == 0 {
				q := []*fsm.Quota{{Queue: "etl"}, {User: "ann"}, {User: fsm.AnyUser}}[r.IntN(3)]
				q.Running, q.TotalCores, q.Paused = uint32(r.IntN(3)*4), float64(4+r.IntN(40)), q.Queue != "" && r.IntN(4) == 0
				c.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: q})
			}
			for range r.IntN(16) {
				if id := c.add(c.shapes[r.IntN(6)], pick("", "ann", "bob"), pick("", "etl"), float64(r.IntN(5)/4)); r.IntN(40) == 0 {
					delete(c.byID, id)
				}
			}
			tasks = slices.DeleteFunc(tasks, func(task string) bool {
				ends := r.IntN(3) == 0
				if ends {
					c.status(task, []fsm.TaskState{fsmpb.TaskFinished, fsmpb.TaskFailed, fsmpb.TaskDropped}[r.IntN(3)])
				}
				return ends
			})
			c.nowMs += r.Int64N(20_000)
			var offers []mesos.Offer
			for _, i := range r.Perm(6)[:r.IntN(6)] {
				offers = append(offers, variedOffer(i, float64(r.IntN(8)), 8192))
			}
			s := c.situation(offers)
			s.Hold = hold
			s.MaxLaunches, s.UnreconciledSeq = r.IntN(2)*r.IntN(6), uint64(r.IntN(8)/7*20)
			got := planner.Make(s)
			s.Cache = nil
			want := planner.Make(s)
			if !reflect.DeepEqual(got.DriverDecisions, want.DriverDecisions) || !reflect.DeepEqual(got.Jobs, want.Jobs) {
				t.Fatalf("seed %d, step %d:\nwith a cache %+v\nwithout %+v", seed, step, got.DriverDecisions, want.DriverDecisions)
			}
			c.agents.used(got.Accepts)
			hold = got.Hold
			for _, a := range got.Accepts {
				for _, d := range a.Drivers {
					tasks = append(tasks, c.launch(d.ID, a.AgentID))
				}
			}
		}
	}
}

// A scrape asks this for each shape, and in a busy cluster the free resources always differ from the last time.
func TestANeverFitsResultStaysCachedWhileFreeResourcesChange(t *testing.T) {
	c := newCrowd(t, 200, 0, 500, false)
	c.agents.offered(c.offers)
	mem := 0.0
	allocs := testing.AllocsPerRun(3, func() {
		mem++
		c.agents.offered([]mesos.Offer{variedOffer(0, 1, mem)})
		known := c.agents.known()
		for _, n := range c.shapes {
			if !known.Never(n) {
				t.Fatalf("%s could run", n.Shape)
			}
		}
	})
	if allocs > 80 {
		t.Errorf("%v allocations for 500 shapes", allocs)
	}
}

func TestSnapshotsAndCacheAreSafeForConcurrentUse(t *testing.T) {
	c := newCrowd(t, 100, 100, 20, true)
	c.round(100)
	var work sync.WaitGroup
	for i := range 4 {
		s, known := c.situation(c.offers[i:i+10]), c.agents.known()
		s.Driver = func(d *fsm.Driver) (planner.DriverNeeds, error) { return c.byID[d.ID].ForPlanner(), nil }
		work.Go(func() {
			if p := planner.Make(s); p.NumUnplaced != 100 {
				t.Errorf("the plan leaves %d drivers unplaced, want 100", p.NumUnplaced)
			}
		})
		work.Go(func() {
			s := s
			s.Round = nil
			p := planner.Make(s)
			for _, n := range c.shapes {
				if !known.Explain(n, planner.Hold{}, s.Now).Never {
					t.Errorf("%s: got the explanation that it could run, want that it never can", n.Shape)
				}
				need := n.ForPlanner()
				if got := driverplan.DescribeAgentWait(&need, p.WaitOf(new(fsm.Driver), &need)); got != "" {
					t.Errorf("%s: got the reservation %q, want none", n.Shape, got)
				}
			}
		})
		c.agents.offered([]mesos.Offer{variedOffer(i, 1, 1)})
	}
	work.Wait()
}

func BenchmarkPlanBesidePausedDrivers(b *testing.B) {
	for _, paused := range []int{2000, 100_000} {
		c := newCrowd(b, 100, 0, 1, false)
		c.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "night", Paused: true}})
		for range paused {
			c.add(c.shapes[0], "", "night", 0)
		}
		b.Run(fmt.Sprint(paused), func(b *testing.B) {
			for b.Loop() {
				c.round(100)
			}
		})
	}
}

// Drivers fill the agents, and others of 100 sizes have waited long enough to claim room.
func BenchmarkFullCluster(b *testing.B) {
	for _, later := range []bool{false, true} {
		c := newCrowd(b, 10_000, 0, 1, false)
		c.situation(c.offers)
		for i := range 100 {
			c.add(constrained(4, float64(1024+i), ""), "", "", 0)
		}
		for i := range 30_000 {
			c.launch(c.add(constrained(1, 512, ""), "", "", 0), fmt.Sprint("a", i/3))
			c.offers[i/3] = variedOffer(i/3, 1, 8192)
		}
		if c.nowMs += holdAfter.Milliseconds(); !later {
			c.nowMs += time.Hour.Milliseconds()
		}
		claims := planner.Make(c.situation(c.offers)).Jobs
		b.Run(fmt.Sprint("claim=", later), func(b *testing.B) {
			for b.Loop() {
				c.add(c.shapes[0], "", "", 0)
				s := c.situation(c.offers[:100])
				s.PreviousJobs = claims
				planner.Make(s)
			}
		})
	}
}
