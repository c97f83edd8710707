package driverplan_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// holdCase is a queue whose drivers may have an agent held for them.
type holdCase struct {
	*queue
	hold planner.Hold
	kept []mesos.Offer   // of the held agent
	seen map[string]bool // launched drivers
}

func newHoldCase(t *testing.T) *holdCase {
	return &holdCase{queue: newQueue(t), seen: make(map[string]bool)}
}

func (c *holdCase) pass(d time.Duration) { c.nowMs += d.Milliseconds() }

func (c *holdCase) submit(cores float64) string { return c.queue.submit(0, needs(cores, 10)) }

// plan decides about these offers.
func (c *holdCase) plan(offers ...mesos.Offer) *planner.Plan {
	s := c.situation(nil, offers...)
	s.Hold = c.hold
	plan := planner.Make(s)
	c.hold = plan.Hold
	return plan
}

// decide offers one agent's cpus in addition to the held resources, and commits
// the plan.
func (c *holdCase) decide(agent string, cpus float64) {
	offers := append(c.kept, offer(fmt.Sprintf("o%d", c.index), agent, scalars(cpus, 10*cpus)...))
	plan := c.plan(offers...)
	used := plan.Declines
	for _, a := range plan.Accepts {
		used = append(used, a.OfferIDs...)
		for _, d := range a.Drivers {
			c.seen[d.ID] = true
			c.launch(d.ID, a.AgentID)
		}
	}
	c.kept = slices.DeleteFunc(offers, func(o mesos.Offer) bool { return slices.Contains(used, o.ID.Value) })
}

// The first driver needs four cpus. One cpu becomes free at a time, and there is
// always a small driver that could use it.
func TestLargeDriverDoesNotStarveBehindSmallOnes(t *testing.T) {
	c := newHoldCase(t)
	large := c.submit(4)
	for round := 0; !c.seen[large]; round++ {
		if round > 100 {
			t.Fatal("the large driver starves")
		}
		c.submit(1)
		c.pass(5 * time.Second)
		c.decide("a", 1)
	}
	if len(c.seen) < 2 {
		t.Error("no small driver ran while the large one waited")
	}
	if c.hold != (planner.Hold{}) {
		t.Errorf("%+v is left", c.hold)
	}
}

// Ten drivers need more than any agent has. They hold nothing, so a small one
// behind them runs at once.
func TestDriversThatFitNoAgentHoldNone(t *testing.T) {
	c := newHoldCase(t)
	for range 10 {
		c.submit(1000)
	}
	c.pass(time.Hour)
	small := c.submit(1)
	c.decide("a", 1)
	assert.Equal(t, "the small driver runs", c.seen[small], true)
	if len(c.kept) > 0 {
		t.Errorf("what is held: got %v (%+v), want nothing", c.kept, c.hold)
	}
}

// A plan looks at only so many agents for its claims. Drivers that can expect room on none of them must not use that up.
func TestHopelessDriversLeaveTheTurnToALaterOne(t *testing.T) {
	var offers []mesos.Offer
	for i := range 1000 {
		o := offer(fmt.Sprint("o", i), fmt.Sprint("a", i), scalars(1, 1000)...)
		o.Attributes = []mesos.Attribute{{Name: "zone", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: "z"}}}
		offers = append(offers, o)
	}
	for name, cores := range map[string]float64{"too large for every agent": 1000, "room only where a service runs": 100} {
		t.Run(name, func(t *testing.T) {
			c := newHoldCase(t)
			c.launch(c.submit(500), "a9") // the service
			c.pass(time.Hour)
			c.launch(c.submit(3), "a7")
			for i := range 300 {
				hopeless := needs(cores+float64(i), 10)
				hopeless.Constraints = mesosutil.Constraints{{Attribute: "zone"}}
				c.queue.submit(0, hopeless)
			}
			large := c.submit(4)
			c.pass(time.Minute)
			c.plan(offers...)
			c.wantHold(large, "a7")
		})
	}
}

// What a young driver finds on one agent must not make the next old one look at all agents again.
func TestOldAndYoungHopelessDriversLeaveTheTurnToALaterOne(t *testing.T) {
	var offers []mesos.Offer
	for i := range 5000 {
		offers = append(offers, offer(fmt.Sprint("o", i), fmt.Sprint("a", i), scalars(1, 1000)...))
	}
	offers[9].Attributes = []mesos.Attribute{{Name: "zone", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: "z"}}}
	const priorities = 60
	c := newHoldCase(t)
	for i := range priorities {
		c.queue.submit(float64(1+i), needs(1000, 10))
	}
	large := c.submit(4)
	c.pass(2 * time.Hour)
	c.launch(c.submit(500), "a9")
	c.pass(time.Hour)
	c.launch(c.submit(3), "a7")
	young := needs(100, 10)
	young.Constraints = mesosutil.Constraints{{Attribute: "zone"}}
	for i := range priorities {
		c.queue.submit(float64(1+i), young)
	}
	c.pass(time.Minute)
	c.plan(offers...)
	if c.hold.DriverID != large {
		t.Errorf("hold = %+v, want one for %s", c.hold, large)
	}
}

func (c *holdCase) wantHold(driver, agent string) {
	c.tb.Helper()
	if c.hold.DriverID != driver || c.hold.AgentID != agent {
		c.tb.Fatalf("%+v, want %s held for %s", c.hold, agent, driver)
	}
}

// Agent b has more free resources now, but the rest belongs to other frameworks.
// Agent a will be large enough once our own drivers there have ended.
func TestOnlyAnAgentThatWillBeLargeEnoughIsHeld(t *testing.T) {
	c := newHoldCase(t)
	c.launch(c.submit(3), "a")
	large := c.submit(4)
	c.pass(time.Minute)
	b := offer("o1", "b", scalars(3, 1000)...)
	c.plan(b)
	if c.hold != (planner.Hold{}) {
		t.Fatalf("hold = %+v, want none, because agent b is too small", c.hold)
	}
	c.plan(b, offer("o2", "a", scalars(1, 1000)...))
	c.wantHold(large, "a")
}

func TestAClaimMovesOnFromALaterTaskThatNeverEnds(t *testing.T) {
	c := newHoldCase(t)
	large := c.submit(4)
	c.launch(c.submit(2), "b")
	c.pass(holdAfter)
	c.launch(c.submit(3), "a")
	both := []mesos.Offer{offer("o1", "a", scalars(1, 1000)...), offer("o2", "b", scalars(2, 1000)...)}
	for _, agent := range []string{"b", "a"} {
		c.plan(both...)
		c.wantHold(large, agent)
		c.pass(holdAfter + time.Second)
	}
	if p := c.plan(both...); len(p.Declines) != 2 || len(claimsIn(p.Jobs)) > 0 {
		t.Errorf("declines %v and claims %v, want both offers declined and no claim", p.Declines, claimsIn(p.Jobs))
	}
}

func TestAClaimOutlastsTheHoldOnItsOffers(t *testing.T) {
	c := newHoldCase(t)
	large := c.submit(4)
	c.pass(time.Hour)
	c.launch(c.submit(2), "a")
	c.submit(1)
	for _, declines := range []int{0, 1, 0} {
		if p := c.plan(cores("a", 2)); len(p.Declines) != declines || len(p.Accepts) > 0 {
			t.Errorf("plan = %+v, want %d declines, and the room kept for %s", p, declines, large)
		}
		c.pass(holdFor)
	}
}

func TestOnlyAnAgentWithGPUsIsHeldForADriverThatNeedsThem(t *testing.T) {
	c := newHoldCase(t)
	c.launch(c.submit(4), "plain")
	c.launch(c.submit(4), "gpus")
	large := c.submit(5)
	c.needs[large] = launch.Requirements{CPUs: 5, MemMiB: 10, GPUs: 1}
	c.pass(time.Minute)
	plain := offer("o1", "plain", scalars(4, 1000)...)
	c.plan(plain)
	if c.hold != (planner.Hold{}) {
		t.Fatalf("hold = %+v, want none, because the agent has no GPUs", c.hold)
	}
	c.plan(plain, offer("o2", "gpus", append(scalars(1, 1000), mesosutil.NewScalarResource("gpus", 1, "", nil))...))
	c.wantHold(large, "gpus")
}

// Room helps no driver whose port belongs to others, or to nobody.
func TestNoAgentWithoutThePortsIsHeld(t *testing.T) {
	c := newHoldCase(t)
	c.launch(c.submit(4), "a")
	c.needs[c.submit(4)] = launch.Requirements{CPUs: 4, MemMiB: 10, Ports: []uint64{80}}
	c.pass(time.Minute)
	c.plan(offer("o1", "a", scalars(1, 1000)...))
	if c.hold != (planner.Hold{}) {
		t.Errorf("hold = %+v, want none, because the agent lacks the ports", c.hold)
	}
}

func TestAMoreUrgentDriverMayUseAHeldAgent(t *testing.T) {
	c := newHoldCase(t)
	c.launch(c.submit(3), "a")
	large := c.submit(4)
	c.pass(time.Minute)
	a := offer("o1", "a", scalars(2, 1000)...)
	c.plan(a)
	c.wantHold(large, "a")
	small := c.queue.submit(1, needs(1, 900))
	p := c.plan(a, offer("o2", "b", scalars(4, 50)...))
	wantPlan(t, p, "a: "+small, "b: "+large)
}
