package driverplan_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher/driverplan"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// knownAgents is what a leader remembers of the agents, with its cache of explanations.
type knownAgents struct {
	*planner.AgentTracker
	cache driverplan.AgentCache
}

func newAgents(v *fsm.View) *knownAgents {
	return &knownAgents{AgentTracker: planner.NewAgentTracker(v, planner.OfferScope{})}
}

func (m *knownAgents) offered(offers []mesos.Offer) {
	m.ObserveOffers(planner.OfferScope{}, offers, time.UnixMilli(0))
}

// used records the launches of a plan.
func (m *knownAgents) used(accepts []planner.Accept) {
	for _, a := range accepts {
		for _, d := range a.Drivers {
			m.ObserveLaunch(a.AgentID, planner.SizeOfDriver(d))
		}
	}
}

func (m *knownAgents) known() *driverplan.Agents { return m.cache.ForSnapshot(m.Snapshot()) }

func (m *knownAgents) explain(n *driverplan.Need, hold planner.Hold) api.Placement {
	return m.known().Explain(n, hold, time.UnixMilli(0))
}

func inRack(o mesos.Offer, rack string) mesos.Offer {
	o.Attributes = []mesos.Attribute{{Name: "rack", Type: mesos.TEXT, Text: &mesos.Value_Text{Value: rack}}}
	return o
}

// threeAgents offer 4, 2 and 1 cpus, the last one with a GPU and ports.
func threeAgents() []mesos.Offer {
	ports := mesos.Resource{Name: "ports", Type: mesos.RANGES.Enum(), Ranges: &mesos.Value_Ranges{Range: []mesos.Value_Range{{Begin: 31000, End: 31009}}}}
	return []mesos.Offer{
		inRack(offer("o1", "s1", scalars(3, 6144)...), "a"), inRack(offer("o2", "s1", scalars(1, 0)...), "a"),
		inRack(offer("o3", "s2", scalars(2, 1000)...), "b"),
		inRack(offer("o4", "s3", append(scalars(1, 1000), mesosutil.NewScalarResource("gpus", 1, "", nil), ports)...), "b"),
	}
}

func TestExplainSaysWhyADriverIsNotPlaced(t *testing.T) {
	with := func(r launch.Requirements, change func(*launch.Requirements)) launch.Requirements {
		change(&r)
		return r
	}
	rack := func(name string) func(*launch.Requirements) {
		return func(r *launch.Requirements) {
			r.Constraints = mesosutil.Constraints{{Attribute: "rack", Values: []string{name}}}
		}
	}
	for name, c := range map[string]struct {
		need  launch.Requirements
		hold  planner.Hold
		want  string
		rules []string
		never bool
	}{
		"there is room": {needs(2, 1000), planner.Hold{}, "2 of 3 agents have room", []string{"cpus"}, false},
		"constraints": {with(needs(1, 100), rack("z")), planner.Hold{},
			"0 of 3 agents have rack:z; largest free: 4 cpus, 6 GiB", []string{"constraint"}, true},
		"constraints and cpus": {with(needs(3, 100), rack("b")), planner.Hold{},
			"2 of 3 agents have rack:b; 0 of those have had 3 cpus free so far; largest free: 2 cpus, 1000 MiB", []string{"constraint", "cpus"}, true},
		"an attribute of any value": {with(needs(1, 100), func(r *launch.Requirements) { r.Constraints = mesosutil.Constraints{{Attribute: "ssd"}} }),
			planner.Hold{}, "0 of 3 agents have ssd; largest free: 4 cpus, 6 GiB", []string{"constraint"}, true},
		"memory": {needs(2, 8192), planner.Hold{},
			"2 of 3 agents have had 2 cpus free so far; 0 of those have had 8 GiB free so far; largest free: 4 cpus, 6 GiB", []string{"cpus", "mem"}, true},
		"gpus": {with(needs(1, 100), func(r *launch.Requirements) { r.GPUs = 2 }), planner.Hold{},
			"0 of 3 agents have had 2 gpus free so far; largest free: 4 cpus, 6 GiB, 0 gpus", []string{"gpus"}, true},
		"ports": {with(needs(1, 100), func(r *launch.Requirements) { r.Ports = []uint64{80, 443} }), planner.Hold{},
			"0 of 3 agents have the ports 80 443 free; largest free: 4 cpus, 6 GiB", []string{"ports"}, false},
		"an agent held for another driver": {needs(4, 1000), planner.Hold{DriverID: "d-1", AgentID: "s1"},
			"1 of 3 agents has 4 cpus free; 1 agent is held for d-1; largest free: 4 cpus, 6 GiB", []string{"cpus", "hold"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := newAgents(newQueue(t).state.View())
			m.offered(threeAgents())
			got := m.explain(driverplan.NewNeed(c.need), c.hold)
			var rules []string
			back := 0
			for _, h := range got.HeldBack {
				rules, back = append(rules, h.Rule), back+h.Agents
			}
			if got.Reason != c.want || got.Never != c.never || got.Agents != 3 || got.Fits+back != 3 {
				t.Errorf("%+v\nwant %s", got, c.want)
			}
			if diff := cmp.Diff(c.rules, rules); diff != "" {
				t.Errorf("rules in the explanation (-want +got):\n%s", diff)
			}
		})
	}
}

// Otherwise, the same question would get another answer each time.
func TestExplainReportsTheLargestOfSeveralFullAgents(t *testing.T) {
	m := newAgents(newQueue(t).state.View())
	var offers []mesos.Offer
	for i, mem := range []float64{1, 2, 3, 4, 5, 6, 7, 8} {
		id := string(rune('a' + i))
		offers = append(offers, offer(id, id, scalars(0, mem)...))
	}
	m.offered(offers)
	want := "0 of 8 agents have had 1 cpu free so far; largest free: 0 cpus, 8 MiB"
	for range 10 {
		if got := m.explain(driverplan.NewNeed(needs(1, 100)), planner.Hold{}); got.Reason != want {
			t.Fatalf("%s\nwant %s", got.Reason, want)
		}
	}
}

// What our own drivers take does not count against an agent for ever.
func TestAFullAgentIsNotRuledOutForever(t *testing.T) {
	q := newQueue(t)
	q.launch(q.submit(0, needs(4, 1000)), "s1")
	m := newAgents(q.state.View())
	four := driverplan.NewNeed(needs(4, 1000))
	explain := func(want string, never bool) {
		t.Helper()
		if got := m.explain(four, planner.Hold{}); got.Reason != want || got.Never != never {
			t.Errorf("%+v\nwant %s", got, want)
		}
	}
	explain("1 agent has offered nothing to this leader yet", false)
	m.offered([]mesos.Offer{offer("o1", "s1", scalars(1, 5000)...)})
	explain("0 of 1 agents have 4 cpus free; largest free: 1 cpu, 5000 MiB", false)
	m.offered([]mesos.Offer{offer("o2", "s2", scalars(4, 1000)...)})
	explain("1 of 2 agents has room", false)
	q.submit(0, needs(2, 1000))
	m.used(q.decide(offer("o2", "s2", scalars(4, 1000)...)).Accepts)
	explain("0 of 2 agents have 4 cpus free; largest free: 1 cpu, 5000 MiB", false)
	m.Forget("s1")
	m.Forget("s2")
	explain("", false)
}

func TestDriversAheadInTheQueueAreCounted(t *testing.T) {
	q := newQueue(t)
	submit := func(queue string, priority float64) *fsm.Driver {
		d, _ := q.state.Driver(q.apply(fsmpb.NumberSubmitDriver, &fsmpb.SubmitDriver{IdPrefix: "d", Queue: queue, Priority: priority}).DriverId)
		return d
	}
	submit("", 0)
	second, urgent := submit("default", 0), submit("urgent", 1)
	last := submit("", 0)
	for _, c := range []struct {
		d    *fsm.Driver
		n    int
		want string
	}{
		{urgent, 0, ""},
		{second, 2, "2 drivers ahead, 1 of them in queue 'default'"},
		{last, 3, "3 drivers ahead, 2 of them in queue 'default'"},
		{&fsm.Driver{Queue: "urgent", Priority: 1, Seq: 99}, 1, "1 driver ahead in queue 'urgent'"},
	} {
		if n, text := new(driverplan.Queue).Ahead(q.state.View(), c.d, time.UnixMilli(q.nowMs)); n != c.n || text != c.want {
			t.Errorf("%d, %q; want %d, %q", n, text, c.n, c.want)
		}
	}
}

func TestAnAgentThatGoesDownSoonHoldsADriverBack(t *testing.T) {
	offers := threeAgents()
	for i := range 2 { // both are of the same agent
		offers[i].Unavailability = &mesos.Unavailability{}
	}
	m := newAgents(newQueue(t).state.View())
	m.offered(offers)
	got := m.explain(driverplan.NewNeed(needs(3, 1000)), planner.Hold{})
	want := "2 of 3 agents have no maintenance soon; 0 of those have 3 cpus free; largest free: 4 cpus, 6 GiB"
	if got.Reason != want || got.HeldBack[0].Rule != "maintenance" || got.HeldBack[0].Agents != 1 {
		t.Errorf("%+v\nwant %s", got, want)
	}
}

// Mesos counts thousandths, so a third of a cpu is 0.333.
func TestPlacementAgreesWithTheExplanation(t *testing.T) {
	q := newQueue(t)
	third := needs(1.0/3, 100)
	d := q.submit(0, third)
	o := offer("o", "x", scalars(0.333, 100)...)
	m := newAgents(q.state.View())
	m.offered([]mesos.Offer{o})
	if got := m.explain(driverplan.NewNeed(third), planner.Hold{}); got.Fits != 1 {
		t.Errorf("Explain = %+v, want 1 agent that fits", got)
	}
	wantPlan(t, q.decide(o), "x: "+d)
}

func TestAnExplanationSaysThatItsOffersAreOld(t *testing.T) {
	m, at := newAgents(newQueue(t).state.View()), time.Unix(1000, 0)
	m.ObserveOffers(planner.OfferScope{}, threeAgents(), at)
	for age, want := range map[time.Duration]string{
		time.Second:      "2 of 3 agents have room",
		90 * time.Second: "2 of 3 agents have room; based on offers up to 1m30s old",
	} {
		if got := m.known().Explain(driverplan.NewNeed(needs(2, 1000)), planner.Hold{}, at.Add(age)).Reason; got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestAnAgentCountsAgainAfterItsMaintenance(t *testing.T) {
	o := offer("o", "x", scalars(4, 4096)...)
	o.Unavailability = &mesos.Unavailability{Duration: &mesos.DurationInfo{Nanoseconds: int64(time.Minute)}}
	m := newAgents(newQueue(t).state.View())
	m.offered([]mesos.Offer{o})
	for want, now := range []time.Time{time.Unix(59, 0), time.Unix(60, 0)} {
		m.EndMaintenance(now)
		got := m.explain(driverplan.NewNeed(needs(1, 100)), planner.Hold{})
		if got.Fits != want || m.known().Inventory().Schedulable.Len() != want {
			t.Errorf("at %v: %+v, known: %d; want %d", now, got, m.known().Inventory().Schedulable.Len(), want)
		}
	}
}

func TestTheQuotasOfTheDriversAheadAreCheckedOnce(t *testing.T) {
	const users = 200
	q := newQueue(t)
	q.apply(fsmpb.NumberSetQuota, &fsmpb.SetQuota{Quota: &fsm.Quota{User: fsm.AnyUser, Running: 1}})
	for i := range users {
		user := "u" + strconv.Itoa(i)
		q.launch(q.submitFor("", user), "x")
		q.submitFor("", user)
	}
	q.submitFor("", "idle")
	d, _ := q.state.Driver(q.submitFor("", "u0"))
	v, now := q.state.View(), time.UnixMilli(q.nowMs)
	var cached driverplan.Queue
	var ahead int
	n := testing.AllocsPerRun(5, func() { ahead, _ = cached.Ahead(v, d, now) })
	if n > users/2 {
		t.Errorf("the allocations: got %v, want at most %v", n, users/2)
	}
	assert.Equal(t, "the drivers ahead", ahead, 2)
}

func TestOnlyRetriesThatAreDueAreAhead(t *testing.T) {
	q := newQueue(t)
	q.fail(q.submit(0, needs(1, 1)))
	d, _ := q.state.Driver(q.submit(0, needs(1, 1)))
	for wait, want := range map[time.Duration]int{0: 0, time.Hour: 1} {
		n, _ := new(driverplan.Queue).Ahead(q.state.View(), d, time.UnixMilli(q.nowMs).Add(wait))
		assert.Equal(t, "the drivers ahead after "+wait.String(), n, want)
	}
}

func TestAnOfferShowsThatAMaintenanceIsOver(t *testing.T) {
	q := newQueue(t)
	id := q.submit(0, needs(1, 1))
	down := cores("x", 2)
	down.Unavailability = &mesos.Unavailability{Start: mesos.TimeInfo{Nanoseconds: 1}}
	wantPlan(t, q.decideAmong([]mesos.Offer{down}, cores("x", 2)), "x: "+id)
}
