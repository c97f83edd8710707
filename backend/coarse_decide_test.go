package backend

import (
	"fmt"
	"slices"
	"strings"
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

// outcome says what becomes of each offer: the resources of the executors on it, or why it
// is declined, and for how long if that is not left to Mesos.
func outcome(p offerPlan) string {
	var out []string
	for _, a := range p.Accepts {
		for _, l := range a.Launches {
			out = append(out, fmt.Sprint(a.OfferID, " ", mesos.Resources(l.Resources)))
		}
	}
	for _, d := range p.Declines {
		text := fmt.Sprint(d.OfferID, " ", d.Reason)
		if d.Refuse != nil {
			text += fmt.Sprint(" for ", *d.Refuse)
		}
		out = append(out, text)
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

// free offers agents with these cpus, and with memory for three executors.
func free(cpus ...float64) (offers []mesos.Offer) {
	for i, n := range cpus {
		offers = append(offers, offerOf(fmt.Sprint(i+1), 3*execMem, n))
	}
	return offers
}

// Most of these cases are upstream's.
func TestOffersAreUsedOrDeclinedAccordingToTheSettings(t *testing.T) {
	now := time.UnixMilli(1_700_000_000_000)
	exclude := func(x *fsm.Exclusion) func(*offerSituation) {
		return func(s *offerSituation) { s.App.Exclusions = []*fsm.Exclusion{x} }
	}
	with := func(more ...mesos.Resource) func(*offerSituation) {
		return func(s *offerSituation) {
			for i := range more {
				s.Offers[i].Resources = append(s.Offers[i].Resources, more[i])
			}
		}
	}
	claimed := func(s *offerSituation) {
		s.allowed.ClaimedOn = func(string, room.Size) (room.Size, *planner.Claim) { return room.Of(3, 0, 0), &planner.Claim{} }
	}
	firm := func(cores float64) func(*offerSituation) {
		return func(s *offerSituation) {
			s.allowed.EqualSizes = true
			s.allowed.MaxNonPreemptible = func(string) room.Size { return room.Of(cores, execMem, 0) }
		}
	}
	for _, c := range []struct {
		name   string
		conf   string
		offers []mesos.Offer
		change func(*offerSituation)
		want   string
	}{
		{"all cores of an offer", "", free(10), nil, "o1 cpus:10;mem:1408"},
		{"as many cores as an executor has", "spark.executor.cores=4", free(5), nil, "o1 cpus:4;mem:1408"},
		{"several executors on an agent", "spark.executor.cores=4", free(8), nil, "o1 cpus:4;mem:1408, o1 cpus:4;mem:1408"},
		{"one after the other on each agent", "spark.executor.cores=4 spark.cores.max=8", free(8, 8), nil, "o1 cpus:4;mem:1408, o2 cpus:4;mem:1408"},
		{"no more than the maximum", "spark.cores.max=3", free(5, 5), nil, "o1 cpus:3;mem:1408, o2 reached spark.cores.max for 2m0s"},
		{"the maximum in whole executors", "spark.cores.max=5 spark.executor.cores=4", free(5, 5), nil, "o1 cpus:4;mem:1408, o2 reached spark.cores.max for 2m0s"},
		{"reserved resources first", "", []mesos.Offer{{Resources: []mesos.Resource{
			mesosutil.NewScalarResource("cpus", 1, "", nil), mesosutil.NewScalarResource("cpus", 2, "eng", nil), mesosutil.NewScalarResource("mem", 2000, "", nil),
		}}}, nil, " cpus(reservations: [(STATIC,eng)]):2;cpus:1;mem:1408"},
		{"no gpus unless asked for", "", free(1), with(gpusOf(1)), "o1 cpus:1;mem:1408"},
		{"gpus as they come", "spark.mesos.gpus.max=3", free(1, 1), with(gpusOf(2), gpusOf(4)), "o1 cpus:1;mem:1408;gpus:2, o2 cpus:1;mem:1408;gpus:1"},
		{"a number of gpus", "spark.executor.resource.gpu.amount=1 spark.executor.cores=1 spark.executor.resource.gpu.discoveryScript=/find", free(4, 4), with(gpusOf(2)), "o1 cpus:1;mem:1408;gpus:1, o1 cpus:1;mem:1408;gpus:1, o2 too few gpus"},
		{"a number of gpus up to a maximum", "spark.executor.resource.gpu.amount=2 spark.mesos.gpus.max=3", free(1, 1), with(gpusOf(2), gpusOf(4)), "o1 cpus:1;mem:1408;gpus:2, o2 reached spark.mesos.gpus.max"},
		{"the gpus of all executors count", "spark.mesos.gpus.max=3", free(1), func(s *offerSituation) {
			s.Offers[0].Resources = append(s.Offers[0].Resources, gpusOf(4))
			s.Live = []*fsm.Executor{{Cores: 1, GPUs: 1}, {Cores: 1, GPUs: 1}}
		}, "o1 cpus:1;mem:1408;gpus:1"},
		{"another resource", "spark.executor.resource.fpga.amount=1", free(1, 1), with(mesosutil.NewScalarResource("fpga", 1, "", nil)), "o1 cpus:1;mem:1408;fpga:1, o2 too little of a custom resource"},
		{"gpus first for those that need them", "spark.executor.cores=1", free(1), func(s *offerSituation) {
			s.Offers[0].Resources = append(s.Offers[0].Resources, gpusOf(1))
			s.App.Totals = append(s.App.Totals, &fsm.ProfileTotal{Profile: 1, Total: 1, Gpus: 1})
		}, "o1 cpus:1;mem:1408;gpus:1"},
		{"any ports will do", "", free(1), with(portsOf(31100, 31200)), "o1 cpus:1;mem:1408"},
		{"one executor with a fixed port", "spark.blockManager.port=30100 spark.executor.cores=1", free(4), with(portsOf(30000, 31000)), "o1 cpus:1;mem:1408;ports:[30100]"},
		{"the fixed port is missing", "spark.blockManager.port=30100", free(4), with(portsOf(31100, 31200)), "o1 fixed ports are not offered"},
		{"constraints", "spark.mesos.constraints=x:true", free(4), nil, "o1 unmet constraints for 2m0s"},
		{"too few cpus", "spark.executor.cores=5", free(4), nil, "o1 too few cpus"},
		{"too little memory", "spark.executor.memory=4g", free(4), nil, "o1 too little memory"},
		{"too few gpus", "", free(4), func(s *offerSituation) { s.App.Totals[0].Gpus = 1 }, "o1 too few gpus"},
		{"enough cores before", "spark.cores.max=2", free(4), func(s *offerSituation) { s.Live = []*fsm.Executor{{Cores: 2}} },
			"o1 reached spark.cores.max for 2m0s"},
		{"stopped", "", free(4), func(s *offerSituation) { s.App.Stopped = true }, "o1 application is stopping"},
		{"none wanted", "", free(4), func(s *offerSituation) { s.App.Totals[0].Total = 0 }, "o1 executor limit reached"},
		{"excluded", "", free(4), exclude(&fsm.Exclusion{Host: "hosts1", Excluded: true}), "o1 agent or host is excluded"},
		{"excluded by the driver", "", free(4), func(s *offerSituation) { s.App.ExcludedHosts = []string{"hosts1"} },
			"o1 agent or host is excluded"},
		{"paused", "", free(4), exclude(&fsm.Exclusion{Host: AnyHost, Excluded: true}), "o1 every host is excluded"},
		{"maintenance", "", free(4), func(s *offerSituation) { s.Offers[0].Unavailability = &mesos.Unavailability{} },
			"o1 agent goes down for maintenance"},
		{"launches were dropped", "", free(4), exclude(&fsm.Exclusion{AgentId: "s1", Drops: 1, NotBeforeMs: now.UnixMilli() + 1}), "o1 launches did not reach the agent"},
		{"the pause after dropped launches is over", "", free(4),
			exclude(&fsm.Exclusion{AgentId: "s1", Drops: 1, NotBeforeMs: now.UnixMilli()}), "o1 cpus:4;mem:1408"},
		{"an executor that migrates its data is replaced", "spark.cores.max=2", free(4), func(s *offerSituation) {
			s.Settings.migratesData = true
			s.Live = []*fsm.Executor{{Cores: 2, LeaveReason: "maintenance"}}
		}, "o1 cpus:2;mem:1408"},
		{"what a claim leaves", "", free(4), claimed, "o1 cpus:1;mem:1408"},
		{"a claim is in the way", "spark.executor.cores=2", free(4), claimed, "o1 " + string(reasonClaimed)},
		{"too little memory even without the claim", "spark.executor.cores=2 spark.executor.memory=4g", free(4), claimed, "o1 too little memory"},
		{"equal sizes beside a firm guarantee", "", free(5), firm(2), "o1 cpus:1;mem:1408, o1 cpus:2;mem:1408, o1 cpus:2;mem:1408"},
		{"no first executor within a firm guarantee", "spark.executor.cores=3", free(4), firm(2), "o1 " + string(reasonFirm)},
		{"locality", "spark.dynamicAllocation.enabled=true", free(4), func(s *offerSituation) { s.App.Hosts = []string{"other"} },
			"o1 waiting for a preferred host"},
		{"no executor that would exceed the maximum", "spark.cores.max=4 spark.executor.cores=2", free(4),
			func(s *offerSituation) { s.Live = []*fsm.Executor{{Cores: 3}} }, "o1 reached spark.cores.max"},
		{"a profile does not take the gpus of the default one", "spark.executor.resource.gpu.amount=1 spark.mesos.gpus.max=3", free(1),
			func(s *offerSituation) {
				with(gpusOf(2))(s)
				s.App.Totals = []*fsm.ProfileTotal{{Profile: 1, Total: 1}}
			}, "o1 cpus:1;mem:1408"},
		{"too few gpus even without the claim", "spark.executor.resource.gpu.amount=1", free(4), claimed, "o1 too few gpus"},
		{"a claim is not blamed for a complete profile", "spark.executor.cores=5", free(4), func(s *offerSituation) {
			claimed(s)
			s.App.Totals = append(s.App.Totals, &fsm.ProfileTotal{Profile: 1, Cores: 1})
		}, "o1 too few cpus"},
		{"a preferred host of an older command set", "spark.dynamicAllocation.enabled=true", free(4),
			func(s *offerSituation) { s.App.Hosts = []string{"hosts1"} }, "o1 cpus:4;mem:1408"},
		{"enough for one step", "spark.executor.cores=1", free(9, 9, 9), func(s *offerSituation) { s.MaxLaunches = 2 },
			"o1 cpus:1;mem:1408, o2 cpus:1;mem:1408, o3 enough launches for one step"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := offerSituation{App: &fsm.App{Totals: []*fsm.ProfileTotal{{Total: 9}}}, Settings: settingsOf(t, nil, pairs(c.conf)...),
				Offers: c.offers, Now: now}
			if c.change != nil {
				c.change(&s)
			}
			plan := decideOffers(s)
			if got := outcome(plan); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
			waits := strings.Contains(c.want, string(framework.ReasonDropped)) || strings.Contains(c.want, string(framework.ReasonLocality))
			if waits != !plan.Retry.IsZero() {
				t.Errorf("retry at %v", plan.Retry)
			}
		})
	}
}

// Whatever is offered: no plan takes more than is offered, wanted or allowed,
// each offer is answered once, and numbers run on without a gap.
func TestPlansStayWithinTheirLimits(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var conf []string
		if n := rapid.IntRange(0, 4).Draw(rt, "executor cores"); n > 0 {
			conf = append(conf, "spark.executor.cores", fmt.Sprint(n))
		}
		if n := rapid.IntRange(0, 20).Draw(rt, "max cores"); n > 0 {
			conf = append(conf, "spark.cores.max", fmt.Sprint(n))
		}
		conf = append(conf, "spark.mesos.gpus.max", fmt.Sprint(rapid.IntRange(0, 5).Draw(rt, "max gpus")))
		s := offerSituation{Settings: settingsOf(t, nil, conf...), Now: time.UnixMilli(1)}
		s.App = &fsm.App{NextNumber: 7, Totals: []*fsm.ProfileTotal{
			{Total: int64(rapid.IntRange(0, 6).Draw(rt, "total"))},
			{Profile: 1, Total: int64(rapid.IntRange(0, 3).Draw(rt, "total 1")), Cores: 2, MemMib: 500},
		}}
		live := map[uint32]int64{}
		var cores, gpus int64
		for range rapid.IntRange(0, 3).Draw(rt, "live") {
			e := &fsm.Executor{Cores: int64(rapid.IntRange(1, 3).Draw(rt, "cores")), Profile: uint32(rapid.IntRange(0, 1).Draw(rt, "profile"))}
			s.Live = append(s.Live, e)
			live[e.Profile]++
			cores += e.Cores
		}
		cores = min(cores, s.Settings.maxCores)
		for i := range rapid.IntRange(0, 5).Draw(rt, "offers") {
			s.Offers = append(s.Offers, offerOf(fmt.Sprint(i), float64(rapid.IntRange(0, 6000).Draw(rt, "mem")),
				float64(rapid.IntRange(0, 80).Draw(rt, "cpus"))/10, gpusOf(float64(rapid.IntRange(0, 3).Draw(rt, "gpus")))))
		}
		before := fmt.Sprint(s.Offers)
		plan := decideOffers(s)
		if fmt.Sprint(s.Offers) != before {
			rt.Fatal("the offers were changed")
		}
		if len(plan.Accepts)+len(plan.Declines) != len(s.Offers) {
			rt.Fatalf("%d offers, %d used and %d declined", len(s.Offers), len(plan.Accepts), len(plan.Declines))
		}
		offers := map[string]*mesos.Offer{}
		for i := range s.Offers {
			offers[s.Offers[i].ID.Value] = &s.Offers[i]
		}
		seen := map[uint64]bool{}
		for _, a := range plan.Accepts {
			used := map[string]float64{}
			for _, l := range a.Launches {
				live[l.Profile]++
				cores += l.Cores
				gpus += l.GPUs
				seen[l.Number] = true
				for _, name := range []string{"cpus", "mem", "gpus"} {
					used[name] += mesosutil.ScalarSum(l.Resources, name)
				}
				if float64(l.Cores) != mesosutil.ScalarSum(l.Resources, "cpus") || float64(l.MemMiB) != mesosutil.ScalarSum(l.Resources, "mem") {
					rt.Fatalf("the launch records %v cores and %v MiB, want the sums of its resources %v", l.Cores, l.MemMiB, l.Resources)
				}
			}
			for name, amount := range used {
				if amount > mesosutil.ScalarSum(offers[a.OfferID].Resources, name)+0.0005 {
					rt.Fatalf("%g %s of %s are used", amount, name, a.OfferID)
				}
			}
		}
		for n := range uint64(len(seen)) {
			if !seen[7+n] {
				rt.Fatalf("executor numbers = %v, want %d among them", seen, 7+n)
			}
		}
		launched := len(seen) > 0
		if launched && (cores > s.Settings.maxCores || gpus > s.Settings.MaxGPUs) {
			rt.Fatalf("%d cores of %d, %d gpus of %d", cores, s.Settings.maxCores, gpus, s.Settings.MaxGPUs)
		}
		for _, p := range s.App.Totals {
			if launched && live[p.Profile] > max(p.Total, 3) {
				rt.Fatalf("%d executors of profile %d, %d wanted", live[p.Profile], p.Profile, p.Total)
			}
		}
	})
}

func TestAPlanIsRetriedWhenTheFirstPauseEnds(t *testing.T) {
	app := &fsm.App{Totals: []*fsm.ProfileTotal{{Total: 1}}, Exclusions: []*fsm.Exclusion{
		{AgentId: "s1", Drops: 1, NotBeforeMs: 3000}, {AgentId: "s2", Drops: 1, NotBeforeMs: 2000}, {AgentId: "s3", Drops: 1, NotBeforeMs: 4000},
	}}
	plan := decideOffers(offerSituation{App: app, Settings: settingsOf(t, nil), Offers: free(1, 1, 1), Now: time.UnixMilli(1000)})
	assert.Equal(t, "the retry", plan.Retry.UnixMilli(), 2000)
}

func TestAnApplicationAsksThePlannerOnlyForWhatItCouldLaunch(t *testing.T) {
	for name, c := range map[string]struct {
		app   fsm.App
		cores int64 // of its one executor
		want  int
	}{
		"one profile is short": {fsm.App{}, 1, 1},
		"stopped":              {fsm.App{Stopped: true}, 1, 0},
		"paused":               {fsm.App{Exclusions: []*fsm.Exclusion{{Host: AnyHost, Excluded: true}}}, 1, 0},
		"at spark.cores.max":   {fsm.App{}, 4, 0},
	} {
		c.app.Totals = []*fsm.ProfileTotal{{Total: 1}, {Profile: 1, Total: 1}}
		s := offerSituation{App: &c.app, Live: []*fsm.Executor{{Cores: c.cores}}, Settings: settingsOf(t, nil, "spark.cores.max", "4")}
		assert.Equal(t, name+": the number of sizes", len(newDecision(s).request().Sizes), c.want)
	}
}

func TestTheIntentsOfAPlanDescribeItsLaunchesInOrder(t *testing.T) {
	app := &fsm.App{NextNumber: 7, Totals: []*fsm.ProfileTotal{{Profile: 5, Total: 3, Cores: 2, HeapMib: 400, MemMib: 500, Gpus: 1}}}
	offers := []mesos.Offer{offerOf("1", 1000, 4, gpusOf(2)), offerOf("2", 1000, 4, gpusOf(2))}
	plan := decideOffers(offerSituation{App: app, Settings: settingsOf(t, nil), Offers: offers})
	var got []string
	for _, l := range plan.intents() {
		got = append(got, fmt.Sprintf("%d %s %s %d %d %d %d", l.Number, l.AgentId, l.Host, l.Profile, l.Cores, l.MemMib, l.Gpus))
	}
	assert.Elements(t, "the intents", got, []string{"7 s1 hosts1 5 2 500 1", "8 s2 hosts2 5 2 500 1", "9 s1 hosts1 5 2 500 1"})
	assert.Equal(t, "the heap", plan.Accepts[0].Launches[0].HeapMiB, 400)
}

func TestTheLargestOfferIsRememberedForEachResource(t *testing.T) {
	p := new(coarsePolicy)
	p.observeOffers([]mesos.Offer{offerOf("1", 100, 8), offerOf("2", 900, 1)})
	p.observeOffers([]mesos.Offer{offerOf("3", 100, 1, gpusOf(2)), offerOf("4", 100, 1)})
	assert.Equal(t, "the largest", p.largest, Room{Cores: 8, MemMiB: 900, GPUs: 2})
}

func TestTheWaitForPreferredHostsBeginsWhenExecutorsAreWanted(t *testing.T) {
	for name, c := range map[string]struct {
		total     int64
		launching bool
		wantSince int64
		wantMore  bool
	}{
		"a new demand":        {2, false, 2, true},
		"an earlier demand":   {2, true, 1, true},
		"the demand is met":   {1, true, 1, false},
		"the demand has gone": {0, true, 1, false},
	} {
		plan := decideOffers(offerSituation{
			App: &fsm.App{Totals: []*fsm.ProfileTotal{{Total: c.total}}}, Settings: settingsOf(t, nil), Offers: free(1),
			Launching: c.launching, LocalitySince: time.Unix(1, 0), Now: time.Unix(2, 0),
		})
		assert.Equal(t, name+": the start of the wait", plan.LocalitySince.Unix(), c.wantSince)
		assert.Equal(t, name+": Launching", plan.Launching, c.wantMore)
	}
}
