package backend

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"pgregory.net/rapid"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// drawAllowance draws limits, some of them already exceeded, and claims on the agents.
func drawAllowance(t *rapid.T, offers []mesos.Offer) planner.Allowance {
	claimed := make(map[string]float64)
	a := planner.Allowance{ClaimedOn: func(agent string, _ room.Size) (room.Size, *planner.Claim) {
		return room.Of(claimed[agent], 0, 0), nil
	}}
	for range rapid.IntRange(0, 2).Draw(t, "limits") {
		a.Limits = append(a.Limits, planner.Wait{
			Quota: &fsm.Quota{TotalCores: float64(rapid.IntRange(0, 200).Draw(t, "cores")) / 10, TotalMemMib: rapid.Int64Range(0, 12).Draw(t, "memory") * 1000},
			Used:  fsm.UsageOf(float64(rapid.IntRange(0, 60).Draw(t, "used cores"))/10, rapid.Int64Range(0, 3000).Draw(t, "used memory")),
		})
	}
	for i := range offers {
		claimed[offers[i].AgentID.Value] = rapid.SampledFrom([]float64{0, 0, 0, 1.5, 4}).Draw(t, "claimed")
	}
	return a
}

func claimedOn(a planner.Allowance, agent string) float64 {
	kept, _ := a.ClaimedByOthers(agent, nil)
	return kept.Cores()
}

func drawOffers(t *rapid.T) (offers []mesos.Offer) {
	for i := range rapid.IntRange(0, 5).Draw(t, "offers") {
		offers = append(offers, offerOf(fmt.Sprint(i), float64(rapid.IntRange(0, 12).Draw(t, "mem"))*500, float64(rapid.IntRange(0, 16).Draw(t, "cpus"))/2))
	}
	return offers
}

func TestExecutorsUseTheirLimitsAndNoMore(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		cores, task := rapid.IntRange(0, 3).Draw(rt, "executor cores"), rapid.IntRange(1, 2).Draw(rt, "task cores")
		conf := []string{"spark.task.cpus", fmt.Sprint(task)}
		least := fsm.UsageOf(float64(task), execMem)
		if cores > 0 {
			conf = append(conf, "spark.executor.cores", fmt.Sprint(cores*task))
			least = fsm.UsageOf(float64(cores*task), execMem)
		}
		s := offerSituation{Settings: settingsOf(t, nil, conf...), Now: time.UnixMilli(1), Offers: drawOffers(rt)}
		s.App = &fsm.App{Totals: []*fsm.ProfileTotal{{Total: 1000}}}
		s.allowed = drawAllowance(rt, s.Offers)
		plan := decideOffers(s)

		var sum fsm.Usage
		onAgent := make(map[string]fsm.Usage)
		for _, a := range plan.Accepts {
			for _, l := range a.Launches {
				size := fsm.UsageOf(float64(l.Cores), l.MemMiB)
				sum, onAgent[a.AgentID] = sum.Plus(size), onAgent[a.AgentID].Plus(size)
			}
		}
		if !s.allowed.Allows(sum) {
			rt.Fatalf("%+v is launched", sum)
		}
		for _, o := range s.Offers {
			used := onAgent[o.AgentID.Value]
			left := mesosutil.ScalarSum(o.Resources, "cpus") - claimedOn(s.allowed, o.AgentID.Value) - used.TotalCores
			if used.TotalCores > 0 && left < 0 {
				rt.Fatalf("claimed cores of %s are used", o.ID.Value)
			}
			if left >= least.TotalCores && mesosutil.ScalarSum(o.Resources, "mem") >= float64(used.TotalMemMiB+execMem) && s.allowed.Allows(sum.Plus(least)) {
				rt.Fatalf("another executor fits on %s", o.ID.Value)
			}
		}
	})
}

func TestAnExecutorOfUnspecifiedSizeShrinksToItsLimit(t *testing.T) {
	for limit, want := range map[float64]string{
		20:  "o1 cpus:8;mem:1408",
		4.5: "o1 cpus:3;mem:1408",
		3:   "o1 cpus:2;mem:1408",
		2.9: "o1 " + string(reasonOverLimit),
	} {
		s := offerSituation{Settings: settingsOf(t, nil, "spark.task.cpus", "2"), Offers: free(8),
			App: &fsm.App{Totals: []*fsm.ProfileTotal{{Total: 1}}}}
		s.allowed.Limits = []planner.Wait{{Quota: &fsm.Quota{TotalCores: limit}, Used: fsm.UsageOf(1, 0)}}
		assert.Equal(t, fmt.Sprint("the plan under a limit of ", limit), outcome(decideOffers(s)), want)
	}
}

func TestTasksAreOfferedTheirLimitsAndNoMore(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		set := fineSettings(t, Context{SparkHome: "/p"}, "spark.task.cpus", rapid.SampledFrom([]string{"1", "2", "0.5", "1.5"}).Draw(rt, "task"),
			"spark.mesos.mesosExecutor.cores", rapid.SampledFrom([]string{"0", "0.5", "1"}).Draw(rt, "executor"))
		offers, a := drawOffers(rt), new(fsm.App)
		r := planLimits{allowed: drawAllowance(rt, offers), spread: rapid.Bool().Draw(rt, "spread"), unused: make(map[string]uint64)}
		for _, o := range offers {
			if rapid.Bool().Draw(rt, "has an executor") {
				a.AgentExecutors = append(a.AgentExecutors, &fsm.AgentExecutor{AgentId: o.AgentID.Value})
			}
			r.unused[o.AgentID.Value] = rapid.Uint64Range(0, 1).Draw(rt, "unused")
		}
		p := classifyOffers(a, set, offers, time.UnixMilli(1), func(string) bool { return false })
		before := slices.Clone(p.usable)
		p.applyLimits(set, r)
		if len(p.usable)+len(p.declines) != len(offers) {
			rt.Fatalf("%d offers, %d usable and %d declined", len(offers), len(p.usable), len(p.declines))
		}

		var sum fsm.Usage
		shown := make(map[string]float64)
		for _, w := range p.workerOffers(set) {
			shown[w.ExecutorID] = float64(w.Cores)
			if sum = sum.Plus(fsm.UsageOf(float64(w.Cores), 0)); a.OnAgent(w.ExecutorID) == nil {
				sum = sum.Plus(fsm.UsageOf(set.AgentExecutorCores, set.MemoryMiB))
			}
			if int64(w.Cores) < set.TaskCPUs {
				rt.Fatalf("%+v holds no task", w)
			}
		}
		if !r.allowed.Allows(sum) {
			rt.Fatalf("%+v is offered", sum)
		}
		for _, g := range before {
			left, first := math.Floor(g.cpus(set)-claimedOn(r.allowed, g.agentID))-shown[g.agentID], g.executor == nil && shown[g.agentID] == 0
			if shown[g.agentID] > 0 && left < 0 {
				rt.Fatalf("too many cores of %s are offered", g.agentID)
			}
			if left >= float64(set.TaskCPUs) && (r.spread || !first) && r.allowed.Allows(sum.Plus(set.taskSize(first))) {
				rt.Fatalf("another task fits on %s", g.agentID)
			}
		}
	})
}

func TestClaimedCoresAreNotBlamedForALackOfMemory(t *testing.T) {
	for mem, want := range map[float64]Reason{execMem: reasonClaimed, execMem - 1: framework.ReasonMemory} {
		s := offerSituation{Settings: settingsOf(t, nil), Now: time.UnixMilli(1), Offers: []mesos.Offer{offerOf("a", mem, 4)}}
		s.App = &fsm.App{Totals: []*fsm.ProfileTotal{{Total: 1}}}
		s.allowed.ClaimedOn = func(string, room.Size) (room.Size, *planner.Claim) { return room.Of(4, 0, 0), new(planner.Claim) }
		if got := decideOffers(s).Declines[0].Reason; got != want {
			t.Errorf("with %v MiB, the reason is %q, want %q", mem, got, want)
		}
	}
}
