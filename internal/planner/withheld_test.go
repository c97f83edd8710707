package planner

import (
	"cmp"
	"strconv"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/mesosapi"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/room"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// silence is a cluster in which Mesos lists a large agent with 8 cores, but offers only a small one with 2.
type silence struct {
	reserved     string // for whom the large agent is
	gpus         float64
	roles        []mesosapi.Role
	offeredOnce  bool        // the large agent was, so it may have been refused
	change       *fsm.Change // happens before the offer of the small agent
	framework    string      // gets that offer; the dispatcher's ID is empty
	to           OfferScope
	suppressed   bool // there is no such offer
	wantWithheld bool
}

func TestAnAgentCountsAsFullOnlyWhileMesosOwesAnOfferOfIt(t *testing.T) {
	cores := func(n float64) map[string]float64 { return map[string]float64{"cpus": n} }
	limit := func(role string, n float64) []mesosapi.Role { return []mesosapi.Role{{Name: role, Limit: cores(n)}} }
	keep := func(n float64) []mesosapi.Role {
		return []mesosapi.Role{{Name: "web", Guarantee: cores(n), Exclusive: true}}
	}
	subscribed := &fsm.Change{Event: fsm.FrameworkSubscribe, App: &fsm.App{Framework: fsm.Framework{ID: "new"}}}
	submitted := &fsm.Change{Driver: &fsm.Driver{State: fsm.DriverQueued}}
	held := &fsm.Change{Driver: &fsm.Driver{State: fsm.DriverQueued, Replacing: true}}
	for name, c := range map[string]silence{
		"never offered":                     {wantWithheld: true},
		"nobody wants offers":               {suppressed: true},
		"may have been refused":             {offeredOnce: true},
		"not offered to a new framework":    {offeredOnce: true, change: subscribed, framework: "new", wantWithheld: true},
		"the new framework wants no offers": {offeredOnce: true, change: subscribed},
		"not offered for a new driver":      {offeredOnce: true, change: submitted, wantWithheld: true},
		"the new driver is held":            {offeredOnce: true, change: held},
		"quota with room":                   {roles: limit("batch", 4), wantWithheld: true},
		"quota spent on the other agent":    {roles: limit("batch", 2)},
		"quota of another role":             {roles: limit("web", 1), wantWithheld: true},
		"small guarantee of another role":   {roles: keep(1), wantWithheld: true},
		"kept for another role's guarantee": {roles: keep(8)},
		"reserved for the role that asks":   {reserved: "web", to: OfferScope{Role: "web"}, wantWithheld: true},
		"reserved for another role":         {reserved: "web"},
		"GPUs that are accepted":            {gpus: 1, to: OfferScope{AcceptsGPUs: true}, wantWithheld: true},
		"GPUs that are not":                 {gpus: 1},
	} {
		t.Run(name, c.check)
	}
}

func (c silence) check(t *testing.T) {
	s := &Snapshot{View: fsm.New().View(), Now: time.Unix(1000, 0)}
	large := listedWithCores("large", mesosapi.Active, cmp.Or(c.reserved, "*"), 8)
	large.Resources = append(large.Resources, mesosapi.Resource{Name: "gpus", Role: "*", Total: c.gpus})
	listed := []mesosapi.Agent{large, listedWithCores("small", mesosapi.Active, "*", 2)}
	master := NewMasterState("batch", MasterResponse{Before: s, After: s, Roles: c.roles, Agents: listed})
	agents := NewAgentTracker(s.View, OfferScope{})
	offerCores := func(id string, cores float64) {
		agents.ObserveOffers(c.to, []mesos.Offer{{
			FrameworkID: mesos.FrameworkID{Value: c.framework}, AgentID: mesos.AgentID{Value: id},
			Resources: []mesos.Resource{mesosutil.NewScalarResource("cpus", cores, "", nil)},
		}}, s.Now)
	}
	wait := func() {
		for range 3 {
			s.Now = s.Now.Add(OfferTTL)
			agents.ObserveMaster(master, s, s.Now.Add(OfferTTL))
		}
	}
	anybody := OfferScope{"web", true}
	wantFull := func(when string, want bool) {
		if free := agents.Snapshot().All[0].Free(anybody).Cores(); (free == 0) != want {
			t.Errorf("%s, %v cores are free; want a full agent: %v", when, free, want)
		}
	}
	offerCores("small", 2)
	if c.offeredOnce {
		offerCores("large", 8)
	}
	wait()
	if c.change != nil {
		agents.ObserveChange(c.change, s.Now)
	}
	if !c.suppressed {
		offerCores("small", 2)
	}
	wantFull("before an offer is due", false)
	wait()
	wantFull("without an offer", c.wantWithheld)
	if !agents.Snapshot().Inventory().mayFit(&Need{Size: room.Of(4, 0, 0), OfferScope: anybody}) {
		t.Error("a job that fits only the large agent counts as impossible")
	}
	offerCores("large", 8)
	wantFull("after an offer", false)
	wait()
	wantFull("long after an offer", false)
}

func BenchmarkOneOfferAmongManyListedAgents(b *testing.B) {
	s := &Snapshot{View: fsm.New().View(), Now: time.Unix(1000, 0)}
	answer := MasterResponse{Before: s, After: s}
	for i := range 10_000 {
		answer.Agents = append(answer.Agents, listedWithCores(strconv.Itoa(i), mesosapi.Active, "*", 8))
	}
	agents := NewAgentTracker(s.View, OfferScope{})
	agents.ObserveMaster(NewMasterState("batch", answer), s, s.Now.Add(time.Hour))
	offers := []mesos.Offer{{AgentID: mesos.AgentID{Value: "0"}, Resources: []mesos.Resource{mesosutil.NewScalarResource("cpus", 8, "", nil)}}}
	for b.Loop() {
		agents.ObserveOffers(OfferScope{}, offers, s.Now)
	}
}
