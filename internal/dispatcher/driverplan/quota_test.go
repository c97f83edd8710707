package driverplan_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func (q *queue) submitFor(queue, user string) string {
	id := q.apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d", Queue: queue, User: user, Cores: 1, MemMib: 1}).DriverId
	q.needs[id] = needs(1, 1)
	return id
}

// The first in the queue is over its limit, and others start.
func TestDriversOverAQuotaLetOthersGoAhead(t *testing.T) {
	for _, c := range []struct {
		name  string
		quota *fsm.Quota
		why   string // of the third
	}{
		{"none", nil, ""},
		{"drivers of a queue", &fsm.Quota{Queue: "etl", Running: 2}, "queue 'etl' runs 2 of 2 drivers"},
		{"cores of a queue", &fsm.Quota{Queue: "etl", Cores: 2.5}, "queue 'etl' uses 2 of 2.5 cores, and the driver needs 1"},
		{"drivers of a user", &fsm.Quota{User: "ann", Running: 2}, "user ann runs 2 of 2 drivers"},
		{"a user without a login", &fsm.Quota{User: "bob", Running: 1}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			q := newQueue(t)
			if c.quota != nil {
				q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: c.quota})
			}
			q.launch(q.submitFor("etl", "ann"), "a")
			second, third, other := q.submitFor("etl", "ann"), q.submitFor("etl", "ann"), q.submitFor("", "")
			p := q.decide(offer("o", "a", scalars(10, 10)...))
			var launched []string
			for _, a := range p.Accepts {
				for _, d := range a.Drivers {
					launched = append(launched, d.ID)
				}
			}
			want := []string{second, third, other}
			if c.why != "" {
				want = []string{second, other}
			}
			if over := 3 - len(want); !slices.Equal(launched, want) || p.NumOverLimit != over || p.NumUnplaced != 0 || p.Hold.DriverID != "" {
				t.Errorf("launched %v, want %v; %d over the quota, %d unplaced", launched, want, p.NumOverLimit, p.NumUnplaced)
			}
			q.launch(second, "a")
			d, _ := q.state.Driver(third)
			if why := driverplan.OverLimit(q.state.View(), d); why != c.why {
				t.Errorf("%q, want %q", why, c.why)
			}
		})
	}
}

func TestAPausedQueueLaunchesNothing(t *testing.T) {
	q := newQueue(t)
	q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", Paused: true, Note: "disks are replaced"}})
	id := q.submitFor("", "ann")
	if p := q.decide(offer("o", "a", scalars(10, 10)...)); len(p.Accepts) > 0 || p.NumOverLimit != 1 {
		t.Errorf("the plan has %d accepts and %d drivers over quota, want 0 and 1", len(p.Accepts), p.NumOverLimit)
	}
	d, _ := q.state.Driver(id)
	if why := driverplan.OverLimit(q.state.View(), d); why != "queue 'default' is paused: disks are replaced" {
		t.Errorf(`OverLimit = %q, want "queue 'default' is paused: disks are replaced"`, why)
	}
}

func TestADriverClaimsRoomUnderALimitOnlyBesideLongRunningWork(t *testing.T) {
	q := newQueue(t)
	q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", Cores: 2}})
	streaming := q.launch(q.submit(0, needs(1, 1)), "a")
	q.nowMs++
	q.submit(0, needs(3, 1)) // is larger than the limit, and so claims nothing
	large, small, other := q.submit(0, needs(2, 1)), q.submit(0, needs(1, 1)), q.submitFor("etl", "")
	for range 20 {
		q.nowMs += holdAfter.Milliseconds()
		wantPlan(t, q.decideAmong(nil, cores("a", 9)), "a: "+small+" "+other)
	}

	q.launch(q.submit(0, needs(1, 1)), "a") // never ends
	q.status(streaming, fsmpb.TaskFinished)
	for range 21 { // until the wait has doubled
		s := q.situation(nil, cores("a", 9))
		p := planner.Make(s)
		wantPlan(t, p, "a: "+other)
		if why, _ := q.why(p, small); !strings.Contains(why, "the turn of "+large) {
			t.Errorf("the reason is %q, want it to mention the turn of %s", why, large)
		}
		q.nowMs += holdAfter.Milliseconds()
	}
	for range 20 {
		wantPlan(t, q.decideAmong(nil, cores("a", 9)), "a: "+small+" "+other)
		q.nowMs += time.Hour.Milliseconds()
	}
}

func TestHeldDriversCostNothing(t *testing.T) {
	for name, quota := range map[string]*fsm.Quota{
		"paused": {Paused: true}, "at the limit": {Running: 1}, "no room for an executor": {TotalCores: 3},
	} {
		q := newQueue(t)
		q.launch(q.spark(needs(1, 1)), "a")
		quota.Queue = "default"
		q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: quota})
		var costs []float64
		for _, more := range []int{100, 5000} {
			for range more {
				q.spark(needs(1, 1))
			}
			id := q.submitFor("etl", "")
			d, _ := q.state.Driver(id)
			s := q.situation(nil, cores("a", 9))
			var p *planner.Plan
			costs = append(costs, testing.AllocsPerRun(3, func() { p = planner.Make(s) }))
			wantPlan(t, p, "a: "+id)
			if p.NumOverLimit != s.View.Counts().Waiting-1 {
				t.Errorf("%s: %d of %d drivers are held back", name, p.NumOverLimit, s.View.Counts().Waiting)
			}
			if ahead, _ := new(driverplan.Queue).Ahead(s.View, d, s.Now); ahead != 0 && quota.TotalCores == 0 {
				t.Errorf("%s: %d drivers are ahead", name, ahead)
			}
			q.apply(fsmpb.NumberKillDriver, &fsmpb.KillDriver{DriverId: id})
		}
		if costs[1] > 1.5*costs[0] {
			t.Errorf("%s: the allocations of a decision grow from %g to %g", name, costs[0], costs[1])
		}
	}
}

func TestADriverUnderTwoLimitsKeepsItsPlaceInBoth(t *testing.T) {
	q := newQueue(t)
	for _, quota := range []*fsm.Quota{{Queue: "etl", Cores: 2}, {User: "ann", Cores: 2}} {
		q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: quota})
	}
	q.launch(q.submitFor("etl", "bob"), "a")
	large := q.apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d", Queue: "etl", User: "ann", Cores: 2}).DriverId
	q.needs[large] = needs(2, 1)
	anns := q.submitFor("", "ann")
	q.submitFor("etl", "bob")
	bobs := q.submitFor("", "bob")
	q.nowMs += holdAfter.Milliseconds()
	s := q.situation(nil, cores("a", 9))
	p := planner.Make(s)
	wantPlan(t, p, "a: "+bobs)
	if why, _ := q.why(p, anns); !strings.Contains(why, "the turn of "+large) {
		t.Errorf("the reason is %q, want it to mention the turn of %s", why, large)
	}
}

func TestADriverThatFitsNoAgentTakesNoTurn(t *testing.T) {
	q := newQueue(t)
	q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "default", Cores: 6}})
	q.launch(q.submit(0, needs(1, 1)), "a")
	q.submit(0, needs(6, 1))
	small := q.submit(0, needs(1, 1))
	q.nowMs += holdAfter.Milliseconds()
	wantPlan(t, q.decideAmong(nil, cores("a", 4)), "a: "+small)
}

func TestAPausedQueueIsSkippedAsAWhole(t *testing.T) {
	q := newQueue(t)
	q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{Queue: "night", Paused: true}})
	early, late := q.submitFor("day", ""), q.submitFor("night2", "")
	for user := range 1000 {
		q.submitFor("night", strconv.Itoa(user))
	}
	s := q.situation(nil, cores("a", 9))
	var p *planner.Plan
	allocs := testing.AllocsPerRun(3, func() { p = planner.Make(s) })
	if allocs > 500 {
		t.Errorf("the allocations: got %v, want at most 500", allocs)
	}
	assert.Equal(t, "the drivers held back", p.NumOverLimit, 1000)
	wantPlan(t, p, "a: "+early+" "+late)
}
