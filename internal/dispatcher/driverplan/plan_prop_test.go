package driverplan_test

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"pgregory.net/rapid"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// TestRandomPlansKeepThePlacementInvariants checks that no agent gets more than it has offered,
// that the same input yields the same plan, that no driver is placed twice, and
// that no driver is left out for which there is still room.
func TestRandomPlansKeepThePlacementInvariants(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		q := newQueue(t)
		n := rapid.IntRange(0, 40).Draw(rt, "drivers")
		for range n {
			need := needs(float64(rapid.IntRange(1, 40).Draw(rt, "cpus"))/10, float64(rapid.IntRange(1, 1000).Draw(rt, "mem")))
			need.GPUs = float64(rapid.SampledFrom([]int{0, 0, 0, 1}).Draw(rt, "gpus"))
			q.submit(float64(rapid.IntRange(0, 2).Draw(rt, "priority")), need)
		}
		var offers []mesos.Offer
		total := make(map[string]map[string]float64)
		for i := range rapid.IntRange(0, 15).Draw(rt, "offers") {
			agent := fmt.Sprint("a", rapid.IntRange(0, 7).Draw(rt, "agent"))
			rs := scalars(float64(rapid.IntRange(0, 80).Draw(rt, "cpus"))/10, float64(rapid.IntRange(0, 3000).Draw(rt, "mem")))
			rs = append(rs, mesosutil.NewScalarResource("gpus", float64(rapid.IntRange(0, 2).Draw(rt, "gpus")), "", nil))
			offers = append(offers, offer(fmt.Sprint("o", i), agent, rs...))
			if total[agent] == nil {
				total[agent] = make(map[string]float64)
			}
			for _, r := range rs {
				total[agent][r.Name] += r.GetScalar().GetValue()
			}
		}
		p := q.decide(offers...)
		if diff := cmp.Diff(placed(p), placed(q.decide(offers...))); diff != "" {
			rt.Fatalf("not deterministic: %s", diff)
		}
		seen := make(map[string]bool)
		used := make(map[string]bool)
		for _, a := range p.Accepts {
			for _, id := range a.OfferIDs {
				if used[id] {
					rt.Fatalf("offer %s is used twice", id)
				}
				used[id] = true
			}
			for _, d := range a.Drivers {
				if seen[d.ID] {
					rt.Fatalf("%s is placed twice", d.ID)
				}
				seen[d.ID] = true
				need := q.needs[d.ID]
				for name, want := range map[string]float64{"cpus": need.CPUs, "mem": need.MemMiB, "gpus": need.GPUs} {
					total[a.AgentID][name] -= want
					if total[a.AgentID][name] < -0.001 {
						rt.Fatalf("agent %s is overcommitted in %s by %v", a.AgentID, name, -total[a.AgentID][name])
					}
				}
			}
		}
		for _, id := range p.Declines {
			if used[id] {
				rt.Fatalf("offer %s is both used and declined", id)
			}
			used[id] = true
		}
		if len(used) != len(offers) {
			rt.Fatalf("%d of %d offers are answered", len(used), len(offers))
		}
		for id, need := range q.needs {
			if seen[id] {
				continue
			}
			for agent, left := range total {
				if left["cpus"] >= need.CPUs+0.001 && left["mem"] >= need.MemMiB+0.001 && left["gpus"] >= need.GPUs {
					rt.Fatalf("%s (%+v) was passed over, and %s has %v left", id, need, agent, left)
				}
			}
		}
		if p.NumUnplaced != n-len(seen) {
			rt.Fatalf("%d unplaced, want %d", p.NumUnplaced, n-len(seen))
		}
	})
}

// Offers that MinNeed rules out would not have been used.
func TestTheLeastNeedRulesOutOnlyUnusableOffers(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		q := newQueue(t)
		some := func(name string) (cpus, mem float64) {
			return float64(rapid.IntRange(1, 9).Draw(rt, name+" cpus")), float64(rapid.IntRange(1, 9).Draw(rt, name+" mem"))
		}
		submit := func(most int) (ids []string) {
			for range rapid.IntRange(0, most).Draw(rt, "drivers") {
				ids = append(ids, q.submit(0, needs(some("driver"))))
			}
			return ids
		}
		submit(5)
		first := q.decide(offer("o", "x", scalars(some("first"))...))
		for _, a := range first.Accepts {
			for _, d := range a.Drivers {
				q.launch(d.ID, a.AgentID)
			}
		}
		least := first.MinNeed
		for _, id := range submit(2) {
			d, _ := q.state.Driver(id)
			least = least.With(d)
		}
		offers := []mesos.Offer{offer("o1", "x", scalars(some("x"))...), offer("o2", "y", scalars(some("y"))...)}
		if p := q.decide(offers...); least.FitsNowhere(offers) && len(p.Accepts) > 0 {
			rt.Fatalf("%+v rules out %v", least, placed(p))
		}
	})
}
