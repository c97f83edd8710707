package driverplan_test

import (
	"fmt"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
)

// owingApps returns a cluster with launched drivers that each lack an executor, of one of ten shapes. There is room for all.
func owingApps(tb testing.TB, agents, owed int, quotas bool) *crowd {
	c := newCrowd(tb, agents, 0, 10, quotas)
	for i, n := range c.shapes {
		n.Executor = constrained(1, float64(1024+i), "")
	}
	for i := range owed {
		id := c.add(c.shapes[i%10], fmt.Sprint("u", i%7), "", 0)
		c.status(c.launch(id, fmt.Sprint("a", i%agents)), fsmpb.TaskRunning)
		if i >= 10_000 { // no more applications can register
			continue
		}
		c.apply(fsmpb.NumberHostApp, &fsmpb.HostApp{FailoverTimeoutMs: 1, App: &fsmpb.RegisterApp{
			AppId: id, FrameworkId: "fw-" + id, Totals: []*fsm.ProfileTotal{{Total: 1}},
		}})
	}
	c.situation(c.offers)
	return c
}

// One small driver arrives, and is placed on one of 100 offers.
func BenchmarkDriverBesideOwedExecutors(b *testing.B) {
	for _, size := range [][2]int{{1000, 0}, {1000, 4000}, {10_000, 0}, {10_000, 40_000}} {
		for _, quotas := range []bool{false, true} {
			b.Run(fmt.Sprintf("agents=%d/owed=%d/quotas=%v", size[0], size[1], quotas), func(b *testing.B) {
				c := owingApps(b, size[0], size[1], quotas)
				c.offers = c.offers[:100]
				c.round(100)
				b.ReportAllocs()
				for b.Loop() {
					c.round(100)
				}
			})
		}
	}
}

func TestOwedExecutorsOfFewShapesAllocateLittle(t *testing.T) {
	const owed = 200
	for _, quotas := range []bool{false, true} {
		allocs := func(owed int) float64 {
			c := owingApps(t, 100, owed, quotas)
			return testing.AllocsPerRun(3, func() { c.round(100) })
		}
		each := (allocs(2*owed) - allocs(owed)) / owed
		t.Logf("quotas %v: %g allocations", quotas, each)
		if each > 20 {
			t.Errorf("quotas %v: %g allocations for each owed executor", quotas, each)
		}
	}
}
