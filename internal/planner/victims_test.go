package planner

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

var seeds = flag.Uint64("seeds", 25, "how many random clusters to simulate")

// randomWorld returns a cluster that is full of work that never ends.
func randomWorld(t *testing.T, r *rand.Rand) *world {
	w := newWorld(t)
	for range 2 + r.IntN(2) {
		w.agents = append(w.agents, 3+r.Int64N(5))
	}
	if w.others["0"] = r.Int64N(2); r.IntN(3) == 0 {
		w.quota = 5 + r.Int64N(6)
	}
	w.guarantee("adhoc", r.Int64N(5))
	for i := range 5 {
		id := fmt.Sprint("notebook", i)
		if w.notebook(id, []string{"", "adhoc"}[r.IntN(2)], 1+r.Int64N(5), 1+r.Int64N(3)); r.IntN(6) == 0 && w.quota == 0 {
			w.apps[id].Role = "web"
		}
	}
	w.decided = func(c *fsmpb.EnforceGuarantees) {
		for _, p := range c.Preemptions {
			for _, ref := range p.Executors { // Apply checks the other conditions
				if e, _ := w.state.Executor(ref.AppId, fmt.Sprint(ref.Number)); e.PreemptedBy == "" {
					t.Fatalf("Apply has refused to preempt %v", ref)
				}
			}
		}
	}
	w.run(3 * delay)
	w.preempted = nil
	return w
}

// startsWithout reports whether a job fits into free once these executors have ended.
func startsWithout(free map[string]int64, victims []*fsm.Executor, size int64) bool {
	free = maps.Clone(free)
	for _, e := range victims {
		free[e.AgentID] += e.Cores
		free[""] += e.Cores
	}
	return fit(free, slices.Sorted(maps.Keys(free))[1:], []int64{1, size}) != ""
}

// enoughCanBeTaken tries every set of executors that may be preempted.
func (w *world) enoughCanBeTaken(size int64) bool {
	v, free, all := w.state.View(), w.free(), w.live("")
	left := make(map[string]int)
	for _, e := range all {
		left[e.AppID]++
	}
	var try func(victims, rest []*fsm.Executor, borrowed float64) bool
	try = func(victims, rest []*fsm.Executor, borrowed float64) bool {
		if len(rest) == 0 {
			return startsWithout(free, victims, size)
		}
		e, after := rest[0], borrowed
		a, _ := v.App(e.AppID)
		if a.Owner.Queue == "adhoc" {
			after -= float64(e.Cores)
		}
		left[a.ID]--
		found := left[a.ID] > 0 && after >= 0 && w.apps[a.ID].Role == "" && try(append(victims, e), rest[1:], after)
		left[a.ID]++
		return found || try(victims, rest[1:], borrowed)
	}
	return try(nil, all, max(v.Usage(fsm.Account{Queue: "adhoc"}).TotalCores-v.Quota("adhoc", "").GetGuaranteedCores(), 0))
}

func simulate(t *testing.T, test func(*testing.T, *world, *rand.Rand)) {
	t.Parallel()
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			test(t, randomWorld(t, r), r)
		})
	}
}

func TestAJobStartsInTimeIfEnoughCanBeTakenAndTakesNoMore(t *testing.T) {
	testutil.Slow(t)
	simulate(t, func(t *testing.T, w *world, r *rand.Rand) {
		size, failover := 1+r.Int64N(4), r.IntN(2*delay)
		possible, free, before := w.enoughCanBeTaken(size), w.free(), w.live("")
		w.guarantee("etl", 5)
		w.submit("job", "etl", 1, size)
		w.run(failover)
		w.failOver()
		w.run(2*delay + 4 - failover)
		if !possible {
			w.wantPreempted()
			claims := w.state.View().Claims()
			if slices.ContainsFunc(claims, func(c *fsm.Claim) bool { return c.DriverId == "job" && len(c.Rooms) > 0 }) {
				t.Fatalf("claims = %+v, want none for a job that cannot start", claims)
			}
			return
		}
		w.wantLive("job", 1)
		victims := slices.DeleteFunc(before, func(e *fsm.Executor) bool {
			now, _ := w.state.Executor(e.AppID, e.TaskID())
			return now.PreemptedBy != "etl"
		})
		for i, e := range victims {
			if startsWithout(free, slices.Delete(slices.Clone(victims), i, i+1), size) {
				t.Errorf("preempted %v, want %s/%d to be spared", w.preempted, e.AppID, e.Number)
			}
		}
	})
}

func TestGreedyQueuesDoNotPreemptBackAndForth(t *testing.T) {
	testutil.Slow(t)
	simulate(t, func(t *testing.T, w *world, r *rand.Rand) {
		for i := range 4 {
			queue := []string{"etl", "ml"}[i%2]
			if i < 2 {
				w.guarantee(queue, 2+r.Int64N(10))
			}
			w.submit(fmt.Sprint("job", i), queue, fsm.Unlimited, 1+r.Int64N(3))
			w.run(r.IntN(delay))
			w.failOver()
		}
		w.run(8 * delay)
		w.preempted = nil
		w.run(3 * delay)
		w.wantPreempted()
	})
}

// The state does not say which executors are on the reservation, whose room the job could never get.
func TestAFirmGuaranteeSparesARoleThatHasAReservationOnTheAgent(t *testing.T) {
	for reserved, want := range map[int64][]string{0: {"ann/3"}, 4: nil} {
		w := newWorld(t, 8)
		w.reservedForWeb = reserved
		w.notebook("ann", "", 4, 2)
		w.apps["ann"].Role = "web"
		w.do(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "etl", GuaranteedCores: 2, Firm: true}})
		w.notebook("job", "etl", 1, 2)
		w.run(delay + 2)
		w.wantPreempted(want...)
	}
}

func TestWhichWorkASearchMayCountOn(t *testing.T) {
	for name, c := range map[string]struct {
		level  reclaimLevel
		change func(*search, *holding) // of a guaranteed job, and a borrowed executor that is not the last
		want   bool
	}{
		"borrowed":                    {reclaimBorrowed, func(*search, *holding) {}, true},
		"the job's own":               {reclaimBorrowed, func(_ *search, h *holding) { h.job = "job" }, false},
		"only granted":                {reclaimBorrowed, func(_ *search, h *holding) { h.granted = true }, false},
		"without a guarantee":         {reclaimBorrowed, func(s *search, _ *holding) { s.job.Stage = StageQueued }, false},
		"another role":                {reclaimBorrowed, func(_ *search, h *holding) { h.role = "web" }, false},
		"the same role's reservation": {reclaimBorrowed, func(_ *search, h *holding) { h.onReservation = true }, true},
		"another role, if firm":       {reclaimBorrowed, func(s *search, h *holding) { s.job.firm, h.role = true, "web" }, true},
		"another role's reservation": {
			reclaimBorrowed, func(s *search, h *holding) {
				s.job.firm = true
				h.role, h.onReservation = "web", true
			}, false,
		},
		"an executor is no task": {reclaimTasks, func(*search, *holding) {}, false},
		"a borrowed task":        {reclaimTasks, func(_ *search, h *holding) { h.kind = kindTask }, true},
		"a guaranteed task":      {reclaimTasks, func(_ *search, h *holding) { h.kind, h.queue = kindTask, "ordinary" }, false},
		"not borrowed":           {reclaimBorrowed, func(_ *search, h *holding) { h.queue = "ordinary" }, false},
		"an ordinary guarantee":  {reclaimGuaranteed, func(_ *search, h *holding) { h.queue = "ordinary" }, true},
		"a firm guarantee":       {reclaimGuaranteed, func(_ *search, h *holding) { h.queue = "firm" }, false},
	} {
		p := &planning{guarantees: map[string]guarantee{"ordinary": {Size: cores(4)}, "firm": {Size: cores(4), firm: true}}}
		s := &search{planning: p, level: c.level, job: &job{Claim: &Claim{App: "job", Stage: StageGuaranteed}}}
		h := &holding{Size: cores(1), kind: kindExecutor, job: "ann", executor: &fsm.Executor{}, borrower: &borrower{running: 2, staying: 2}}
		c.change(s, h)
		assert.Equal(t, name, s.canReclaim(h, OfferScope{}), c.want)
	}
}

// victim returns an executor of an application that holds this many cores.
func victim(held, launchedMs int64, number uint64) *holding {
	return &holding{borrower: &borrower{held: cores(held)}, executor: &fsm.Executor{LaunchedMs: launchedMs, Number: number}}
}

func TestWhichVictimsAreTheBetterChoice(t *testing.T) {
	for name, c := range map[string]struct{ better, worse []*holding }{
		"the larger application":          {[]*holding{victim(8, 1, 1)}, []*holding{victim(4, 2, 2)}},
		"the newer executor":              {[]*holding{victim(4, 2, 1)}, []*holding{victim(4, 1, 2)}},
		"the higher number":               {[]*holding{victim(4, 1, 2)}, []*holding{victim(4, 1, 1)}},
		"the smallest application counts": {[]*holding{victim(4, 1, 1), victim(4, 1, 2)}, []*holding{victim(9, 2, 1), victim(3, 2, 1)}},
		"size comes before the number":    {[]*holding{victim(8, 1, 1), victim(8, 1, 2)}, []*holding{victim(4, 2, 1)}},
		"fewer executors":                 {[]*holding{victim(4, 1, 1)}, []*holding{victim(4, 2, 1), victim(4, 2, 2)}},
		"the oldest executor counts":      {[]*holding{victim(4, 3, 1), victim(4, 2, 1)}, []*holding{victim(4, 9, 1), victim(4, 1, 1)}},
	} {
		assert.Equal(t, name+" wins", compareVictims(c.better, c.worse) < 0, true)
		assert.Equal(t, name+" wins as the second set", compareVictims(c.worse, c.better) > 0, true)
		if len(c.better) == 1 && len(c.worse) == 1 {
			assert.Equal(t, name+" wins on one agent", isBetterVictim(c.better[0], c.worse[0]), true)
			assert.Equal(t, name+" loses on one agent", isBetterVictim(c.worse[0], c.better[0]), false)
		}
	}
}

func TestVictimsComeFromTheLargestApplicationNewestFirst(t *testing.T) {
	p := new(planning)
	add := func(held, newestMs int64, names ...string) {
		b := &borrower{seq: len(p.borrowers), held: cores(held), newestMs: newestMs, running: len(names)}
		for _, name := range names {
			b.executors = append(b.executors, &holding{job: name, reclaimed: name == "reclaimed"})
		}
		p.borrowers = append(p.borrowers, b)
	}
	add(4, 1, "old 1", "old 2")
	add(4, 1, "tied 1", "tied 2")
	add(4, 2, "new 1", "new 2")
	add(9, 3, "only")
	add(8, 0, "large 1", "reclaimed", "large 2")
	var got []string
	for h := range p.victimsInOrder() {
		got = append(got, h.job)
	}
	assert.Elements(t, "the victims", got, []string{"large 2", "large 1", "new 2", "new 1", "old 2", "old 1", "tied 2", "tied 1"})
}

func TestTheLeastPreferredVictimThatIsNotNeededIsSpared(t *testing.T) {
	for needed, want := range map[int64][]string{4: {"third"}, 5: {"first", "third"}, 6: {"first", "second", "third"}} {
		s, led := &search{planning: new(planning)}, new(ledger)
		all := []*holding{{job: "first", Size: cores(1)}, {job: "second", Size: cores(1)}, {job: "third", Size: cores(4)}}
		for _, h := range all {
			h.ledgers = []*ledger{led}
		}
		s.reclaim(all...)
		var got []string
		for _, h := range s.reprieve(all, func() bool { return led.releasing.Contains(cores(needed)) }) {
			got = append(got, h.job)
		}
		assert.Elements(t, "the victims", got, want)
		assert.Equal(t, "the room that they free", led.releasing, cores(needed))
	}
}
