package planner

import (
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

func offerOf(agent string, n int64) mesos.Offer {
	return mesos.Offer{AgentID: mesos.AgentID{Value: agent}, Resources: []mesos.Resource{
		mesosutil.NewScalarResource("cpus", float64(n), "", nil), mesosutil.NewScalarResource("mem", float64(1024*n), "", nil),
	}}
}

func inZone(zone string) []mesos.Attribute {
	return []mesos.Attribute{mesosapi.Attribute("zone", zone)}
}

func needsZone(zone string) mesosutil.Constraints {
	return assert.Must(mesosutil.ParseConstraints("zone:" + zone))
}

func neverMet(*Agent, []mesos.Resource) bool { return false }

func TestAnAgentIsUsedAgainAfterItsMaintenance(t *testing.T) {
	now, agents := time.Unix(1000, 0), new(AgentTracker)
	offers := []mesos.Offer{offerOf("forgotten", 2), offerOf("up", 2), offerOf("down", 2)}
	offers[0].Unavailability = &mesos.Unavailability{
		Start: mesos.TimeInfo{Nanoseconds: now.UnixNano()}, Duration: &mesos.DurationInfo{Nanoseconds: int64(time.Hour)},
	}
	offers[2].Unavailability = offers[0].Unavailability
	agents.ObserveOffers(OfferScope{}, offers, now)
	agents.Forget("forgotten")
	agents.EndMaintenance(now.Add(time.Minute))
	assert.Equal(t, "the usable agents during the window", agents.Snapshot().Inventory().Schedulable.Len(), 1)
	agents.EndMaintenance(now.Add(2 * time.Hour))
	assert.Equal(t, "the usable agents after the window", agents.Snapshot().Inventory().Schedulable.Len(), 2)
}

func TestTheIndexesFollowWhatAnAgentOffers(t *testing.T) {
	agents := new(AgentTracker)
	fitsAfter := func(o mesos.Offer, n Need) bool {
		agents.ObserveOffers(OfferScope{Role: "web"}, []mesos.Offer{o}, time.Unix(1000, 0))
		return agents.Snapshot().Inventory().mayFit(&n)
	}
	o, inEast := offerOf("a", 2), Need{Constraints: needsZone("east")}
	assert.Equal(t, "fits without the attribute", fitsAfter(o, inEast), false)
	o.Attributes = inZone("east")
	assert.Equal(t, "fits with the attribute", fitsAfter(o, inEast), true)
	o.Attributes = inZone("west")
	assert.Equal(t, "fits with another value", fitsAfter(o, inEast), false)
	onHost := Need{Predicate: func(a *Agent, _ []mesos.Resource) bool { return a.Host == "renamed" }}
	assert.Equal(t, "fits another host", fitsAfter(o, onHost), false)
	o.Hostname = "renamed"
	assert.Equal(t, "fits its host", fitsAfter(o, onHost), true)

	before := agents.Snapshot()
	agents.ObserveLaunch("unknown", cores(1))
	assert.Equal(t, "launches on an unknown agent change nothing", agents.Snapshot(), before)

	for _, free := range []int64{2, 6} {
		a := agents.edit("a")
		a.reserved = []roleShare{{role: "web", free: cores(free), capacity: cores(8)}}
		agents.put(a)
		assert.Equal(t, "the most that is free", agents.Snapshot().FreeRoom.forAnyScope().Of(0), cores(free))
	}
}

func TestARoleGetsTheShareOfItsMostSpecificReservation(t *testing.T) {
	a := &Agent{
		unreserved: roleShare{free: cores(1)},
		reserved:   []roleShare{{role: "eng/etl", free: cores(5)}, {role: "eng", free: cores(3)}},
	}
	for role, want := range map[string]int64{"": 1, "engine": 1, "eng": 3, "eng/web": 3, "eng/etl": 5, "eng/etl/x": 5} {
		assert.Equal(t, "what is free for "+role, a.Free(OfferScope{Role: role}), cores(want))
	}
}

func TestAWithheldAgentCountsOnlyForWhatItCouldRun(t *testing.T) {
	for name, c := range map[string]struct {
		need        Need
		maintenance *mesos.Unavailability
		want        int
	}{
		"it fits":             {Need{Size: cores(4), Constraints: needsZone("east")}, nil, 1},
		"more than is free":   {Need{Size: cores(5)}, nil, 0},
		"another zone":        {Need{Constraints: needsZone("west")}, nil, 0},
		"another requirement": {Need{Predicate: neverMet}, nil, 0},
		"in maintenance":      {Need{}, new(mesos.Unavailability), 0},
	} {
		a := &Agent{Attributes: inZone("east"), Maintenance: c.maintenance, withheld: cores(4), unreserved: roleShare{capacity: cores(8)}}
		assert.Equal(t, name, newInventory([]*Agent{a}, OfferScope{}).CountWithheld(&c.need), c.want)
	}
}

func TestADriverAvoidsTheOnlyAgentThatFitsItsExecutor(t *testing.T) {
	idle := func(id string, n int64) *Agent {
		return &Agent{ID: id, Seen: true, unreserved: roleShare{capacity: cores(n)}}
	}
	for name, c := range map[string]struct {
		agents []*Agent
		want   string
	}{
		"the driver fits elsewhere":   {[]*Agent{idle("a", 4), idle("b", 1)}, "a"},
		"it may fit an unseen agent":  {[]*Agent{idle("a", 4), {ID: "b"}}, "a"},
		"it has no other choice":      {[]*Agent{idle("a", 4)}, ""},
		"the other agent is inactive": {[]*Agent{idle("a", 4), {ID: "b", inactive: true}}, ""},
		"both fit there":              {[]*Agent{idle("a", 5), idle("b", 1)}, ""},
		"the executor has a choice":   {[]*Agent{idle("a", 4), idle("b", 4)}, ""},
	} {
		assert.Equal(t, name, newInventory(c.agents, OfferScope{}).agentToAvoid(&Need{Size: cores(1)}, &Need{Size: cores(4)}), c.want)
	}
}

func TestWhetherANeedFitsDependsOnItsScope(t *testing.T) {
	inv := newInventory([]*Agent{
		{ID: "a", Seen: true, unreserved: roleShare{capacity: cores(2)}, reserved: []roleShare{{role: "web", capacity: cores(8)}}},
		{ID: "b", Seen: true, unreserved: roleShare{capacity: cores(3)}},
	}, OfferScope{})
	for role, want := range map[string]bool{"": false, "web": true} {
		n := &Need{Size: cores(8), OfferScope: OfferScope{Role: role}, EquivalenceKey: "8 cores"}
		assert.Equal(t, "it fits with the role "+role, inv.mayFit(n), want)
	}
	assert.Equal(t, "another size fits", inv.mayFit(&Need{Size: cores(3), EquivalenceKey: "3 cores"}), true)
	assert.Equal(t, "the capacity for drivers", inv.Capacities.Of(0), cores(2))
	assert.Equal(t, "the capacity of all agents", inv.total, cores(11))
}

func TestWhichAgentsMayRunADriver(t *testing.T) {
	large := roleShare{capacity: cores(8)}
	for name, c := range map[string]struct {
		agent           Agent
		mayFit, offered bool
	}{
		"idle":           {Agent{Seen: true, unreserved: large}, true, true},
		"full":           {Agent{Seen: true}, false, true},
		"unseen":         {Agent{}, true, false},
		"inactive":       {Agent{Seen: true, unreserved: large, inactive: true}, false, false},
		"in maintenance": {Agent{Seen: true, unreserved: large, Maintenance: new(mesos.Unavailability)}, false, true},
		"only for GPUs":  {Agent{Seen: true, unreserved: large, hasGPUs: true}, false, false},
		"reserved":       {Agent{Seen: true, reserved: []roleShare{{role: "web", capacity: cores(8)}}}, false, false},
	} {
		inv := newInventory([]*Agent{&c.agent}, OfferScope{})
		for _, key := range []string{"", "key"} {
			assert.Equal(t, name+": a driver may fit", inv.mayFit(&Need{Size: cores(1), EquivalenceKey: key}), c.mayFit)
		}
		assert.Equal(t, name+": it is offered to drivers", inv.ForDrivers.Has(0), c.offered)
	}
}
