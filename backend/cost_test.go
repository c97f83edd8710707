package backend

import (
	"fmt"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

func manyOffers(n int, mem, cpus float64) []mesos.Offer {
	offers := make([]mesos.Offer, n)
	for i := range offers {
		offers[i] = offerOf(fmt.Sprint(i), mem, cpus)
	}
	return offers
}

func TestAnUnusedOfferTakesNoAllocation(t *testing.T) {
	const agents = 1000
	app := &fsm.App{Totals: []*fsm.ProfileTotal{{Total: 1}}}
	small := manyOffers(agents, execMem, 1)
	coarse := offerSituation{App: app, Settings: settingsOf(t, nil, "spark.executor.cores", "2"), Offers: small, Now: time.UnixMilli(1)}
	s := newFineSuite(t, nil)
	policy, large := newFinePolicy(s.Fine, nil), manyOffers(agents, execMem, 4)
	for name, round := range map[string]func() int{
		"coarse-grained": func() int { return len(decideOffers(coarse).Declines) },
		"fine-grained": func() int {
			p := classifyOffers(app, s.settings, large, coarse.Now, func(string) bool { return false })
			_, err := policy.describeExecutors(app, &p)
			assert.NoError(t, err)
			return len(p.usable)
		},
	} {
		if n := testing.AllocsPerRun(3, func() { assert.Equal(t, name, round(), agents) }); n > agents/5 {
			t.Errorf("%s: %g allocations for %d offers", name, n, agents)
		}
	}
}

func TestAnIdleApplicationForgetsALargeCluster(t *testing.T) {
	s := newSuite(t, "spark.executor.cores", "1", "spark.cores.max", "1")
	known := func() (agents int) {
		for _, n := range s.Shortage().Agents {
			agents += n
		}
		return agents
	}
	s.offer(manyOffers(2*maxAgentsWhenIdle, 1, 1)...)
	testutil.WaitUntil(t, "all agents to be known", func() bool { return known() == 2*maxAgentsWhenIdle })
	s.offer(offerOf("large", execMem, 1))
	s.launched("olarge")
	testutil.WaitUntil(t, "them to be forgotten", func() bool { return known() == 0 })
}

func TestHostedApplicationsRememberABoundedNumberOfAgents(t *testing.T) {
	var plan offerPlan
	plan.declineAll(manyOffers(maxAgents, 1, 1), framework.ReasonCores)
	shared := board.New(board.Config{State: fsm.New()})
	apps, total := make([]application, 50), 0
	for i := range apps {
		apps[i].forgetAgent("")
		apps[i].member.Store(shared.Join(fmt.Sprint(i), planner.App{}, func() {}, func() bool { return false }))
		apps[i].rememberAgents(&plan)
		total += len(apps[i].agents)
	}
	assert.Equal(t, "agents in total", total, 100_000+len(apps)*maxAgentsWhenIdle)
	first, last := &apps[0], &apps[len(apps)-1]
	knows := func(c *application, agents int) {
		t.Helper()
		counts, _, partial := c.countAgents(new(fsm.App), Room{}, time.UnixMilli(1))
		assert.Equal(t, "agents", counts[framework.ReasonCores], agents)
		assert.Equal(t, "partial", partial, agents < maxAgents)
	}
	knows(first, maxAgents)
	knows(last, maxAgentsWhenIdle)

	first.trimAgents()
	last.trimAgents()
	last.rememberAgents(&plan)
	knows(last, maxAgents)
}

func TestAnIdleFineGrainedApplicationForgetsUnusedAgents(t *testing.T) {
	s := newFineSuite(t, nil)
	for agents, kept := range map[int]int{maxAgentsWhenIdle: maxAgentsWhenIdle, maxAgentsWhenIdle + 1: 0} {
		policy := newFinePolicy(s.Fine, nil)
		p := classifyOffers(new(fsm.App), s.settings, manyOffers(agents, execMem, 4), time.UnixMilli(1), func(string) bool { return false })
		policy.recordChoice(&p, true)
		policy.trimAgents()
		assert.Equal(t, "unused agents", len(policy.unused), kept)
	}
}

// The dispatcher parses the settings for each submission that uses the plug-in.
func TestParseSettingsAllocatesLittle(t *testing.T) {
	sc := Context{AppName: "a", SparkHome: "/s", Conf: props("spark.executor.cores", "2")}
	n := testing.AllocsPerRun(10, func() {
		if _, err := ParseSettings(sc); err != nil {
			t.Fatal(err)
		}
	})
	if t.Logf("%g allocations", n); n > 90 {
		t.Errorf("ParseSettings made %g allocations, want at most 90", n)
	}
}
