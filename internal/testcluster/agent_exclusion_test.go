package testcluster_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/agenthealth"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// needsMount returns the command of a job that takes this long, and fails at once on the hosts that are in c.unmounted.
func (c *breakable) needsMount(takes time.Duration) string {
	return c.Journal.Script(func(p *localmesos.Process, _ []string) int {
		if _, missing := c.unmounted.Load(p.Getenv("MESOS_AGENT_ID")); missing {
			return 1
		}
		retry.Sleep(p.Ctx, takes)
		return 0
	})
}

// submitBatch submits n drivers whose names differ only in their numbers.
func (c *breakable) submitBatch(name string, n int, command string) (ids []string) {
	for i := range n {
		ids = append(ids, c.Submit(c.WaitReady(), testcluster.Submission{Key: fmt.Sprint(name, i), Command: command}))
	}
	return ids
}

// countFailed waits for the drivers to end.
func (c *breakable) countFailed(ids []string) (n int) {
	for _, id := range ids {
		if c.WaitDriver(id, func(d *fsm.Driver) bool { return d.State.Terminal() }).State != fsm.DriverFinished {
			n++
		}
	}
	return n
}

// excludedHosts returns the hosts that are excluded for everybody.
func (c *breakable) excludedHosts() (hosts string) {
	for _, a := range c.failingAgents() {
		if a.ExcludedUntil != nil {
			hosts += a.Host
		}
	}
	return hosts
}

func (c *breakable) launchedOn(host string) int {
	var list api.DriverList
	c.ok("GET", "/v1/drivers?agent="+host, nil, &list)
	return len(list.Drivers)
}

func TestAnAgentWithoutAMountIsExcludedAndTriedWithOneJob(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, testcluster.Options{})
		c.unmounted.Store(c.agentID("a"), true)
		ids := c.submitBatch("part", 30, c.needsMount(20*time.Second))
		time.Sleep(15 * time.Second)
		assert.Equal(t, "the excluded hosts", c.excludedHosts(), "a")
		lost := c.launchedOn("a")
		if lost > 6 {
			t.Errorf("%d drivers were launched on the broken agent, want at most 6", lost)
		}
		assert.Contains(t, c.driver(ids[29]).Waiting.Reason, "agent a is excluded")

		c.WaitReady().Crash()
		c.WaitReady()
		time.Sleep(35 * time.Second)
		assert.Equal(t, "the launches during the first minute", c.launchedOn("a"), lost)
		time.Sleep(40 * time.Second)
		assert.Equal(t, "the launches after the first trial", c.launchedOn("a"), lost+1)
		c.unmounted.Clear()
		time.Sleep(80 * time.Second)
		assert.Equal(t, "the launches during the second, longer exclusion", c.launchedOn("a"), lost+1)
		time.Sleep(50 * time.Second)
		assert.Equal(t, "the failing agents after the second trial", len(c.failingAgents()), 0)
		assert.Equal(t, "the failed drivers", c.countFailed(ids), lost+1)
		if n := c.launchedOn("a"); n < lost+3 {
			t.Errorf("the repaired agent has had %d drivers, want more than its trial", n-lost-1)
		}
	})
}

func TestBrokenJobsGetNoAgentExcluded(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, oneNode)
		sound := c.submitBatch("sound", 1, c.needsMount(30*time.Second))
		broken := c.submitBatch("broken", 30, c.Journal.RunFor("broken", time.Second, 1))
		for range 60 {
			assert.Equal(t, "the failing agents", len(c.failingAgents()), 0)
			time.Sleep(time.Second)
		}
		assert.Equal(t, "the failed drivers", c.countFailed(append(broken, sound...)), 30)
		for _, id := range c.submitBatch("fixed", 4, "sleep") { // they need both agents
			time.Sleep(time.Second)
			assert.Equal(t, "the state of a later driver", c.driver(id).State, "RUNNING")
		}
	})
}

func TestAnAgentWithAFullDiskIsExcludedAndCostsNoJob(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, oneNode)
		c.errors.Store("a", "Failed to make the containerizer runtime directory: No space left on device")
		ids := c.submitBatch("part", 8, c.needsMount(5*time.Second))
		time.Sleep(10 * time.Second)
		assert.Equal(t, "the excluded hosts", c.excludedHosts(), "a")
		assert.Contains(t, c.failingAgents()[0].LastError, "No space left")
		assert.Equal(t, "the failed drivers", c.countFailed(ids), 0)
	})
}

func TestADriversLastLaunchTriesAnExcludedAgentIfAllOthersHaveFailed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, oneNode)
		c.errors.Store("a", "Failed to make the containerizer runtime directory: No space left on device")
		assert.Equal(t, "the failed drivers", c.countFailed(c.submitBatch("part", 8, c.needsMount(5*time.Second))), 0)
		assert.Equal(t, "the excluded hosts", c.excludedHosts(), "a")
		c.errors.Clear()
		c.errors.Store("b", dockerIsDown)
		ids := c.submitBatch("late", 1, c.needsMount(time.Second))
		assert.Equal(t, "the failed drivers after the other agent broke", c.countFailed(ids), 0)
		assert.Equal(t, "the hosts of the launches", c.hostsOf(ids[0]), "bbbbba")
	})
}

func TestAnAgentThatLacksTheUnixUserOfOneTeamStaysInServiceForTheOthers(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		teams := newTwoTeams(t, localmesos.AgentOptions{Hostname: "a", MissingUsers: []string{"u-etl"}}, localmesos.AgentOptions{Hostname: "b"})
		c := &breakable{hosting: teams.hosting}
		c.Must(teams.runAs(c.WaitReady(), "u-etl", "ann"))
		c.WaitDriverState(c.submitWith("other", nil), fsm.DriverRunning)
		for i, others := 0, c.launchedOn("a"); c.launchedOn("a") < others+agenthealth.AgentLimit; i++ { // Mesos offers agents in random order
			c.WaitDriverState(c.submitWith(fmt.Sprint("etl", i), inETL), fsm.DriverRunning)
		}
		time.Sleep(10 * time.Second)
		assert.Contains(t, c.failingAgents()[0].LastError, "cannot run tasks as the user 'u-etl'")
		assert.Equal(t, "the hosts that are excluded for everybody", c.excludedHosts(), "")
		assert.Equal(t, "the team that avoids the agent", c.WaitReady().State().AgentExclusions()[0].Team, "queue etl")
	})
}

func TestEveryRetryPrefersAnotherAgent(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, oneNode)
		id := c.Submit(c.WaitReady(), testcluster.Submission{Key: "d", Command: c.Journal.RunFor("d", time.Second, 1), Supervise: true})
		c.WaitDriver(id, func(d *fsm.Driver) bool { return d.NextAttempt == 4 })
		if hosts := c.hostsOf(id); hosts != "abab" && hosts != "baba" {
			t.Errorf("it was launched on %s, want the agents in turn", hosts)
		}
	})
}

func TestAPausedAgentGetsNothingUntilItIsResumed(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, testcluster.Options{})
		assert.Equal(t, "a typo", c.call("POST", "/v1/agents/pause", api.AgentPause{Agent: "c"}, nil), http.StatusNotFound)
		assert.Equal(t, "no agent", c.call("POST", "/v1/agents/pause", api.AgentPause{}, nil), http.StatusBadRequest)
		c.ok("POST", "/v1/agents/pause", api.AgentPause{Agent: "A", Note: "a new <disk>"}, nil)
		c.WaitReady().Crash()
		id := c.submitWith("d", map[string]string{sparkconf.DriverConstraints.Name: "host:a"})
		time.Sleep(30 * time.Second)
		assert.Contains(t, c.driver(id).Waiting.Reason, "agent a is paused: a new <disk>")
		for path, want := range map[string]string{
			"/agents": "a new &lt;disk&gt;", "/": "a new &lt;disk&gt;", "/metrics": `ha_dispatcher_agents_out_of_service{reason="paused"} 1`,
		} {
			_, body, err := c.WaitReady().Get(c.Ctx(), path, true)
			c.Must(err)
			assert.Contains(t, body, want)
		}
		var list api.AgentList
		c.ok("GET", "/v1/agents?excluded=true", nil, &list)
		assert.Equal(t, "the excluded agents", list.Matching, 1)

		status := c.call("POST", "/v1/agents/resume", api.AgentPause{Agent: c.agentID("a")}, nil)
		assert.Equal(t, "resuming one agent of a paused host", status, http.StatusConflict)
		c.ok("POST", "/v1/agents/resume", api.AgentPause{Agent: "a"}, nil)
		time.Sleep(2 * time.Second)
		assert.Equal(t, "the state", c.driver(id).State, "RUNNING")
	})
}

// executorHosts returns the hosts of an application's live executors.
func (h *hosting) executorHosts(app string) (hosts string) {
	h.WaitReady().State().View().Live(app, func(e *fsm.Executor) bool {
		hosts += e.Host
		return true
	})
	return hosts
}

func TestAnAgentWhoseExecutorsNeverRegisterIsExcluded(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		opts := oneNode
		opts.Mesos.AgentOptions = []localmesos.AgentOptions{{Hostname: "a", Attributes: "host:a"}, {Hostname: "b"}}
		c := &breakable{hosting: newHosting(t, opts)}
		c.WaitReady()
		c.ok("POST", "/v1/agents/pause", api.AgentPause{Agent: "b"}, nil)
		apps := []string{"x", "y", "z"}
		for _, app := range apps {
			c.register(application(app))
			c.scale(app, 1)
			time.Sleep(3 * time.Second)
			assert.Equal(t, "the hosts while b is paused", c.executorHosts(app), "a")
		}
		c.ok("POST", "/v1/agents/resume", api.AgentPause{Agent: "b"}, nil)
		for _, app := range apps {
			c.ok("POST", "/v1/apps/"+app+"/kill", api.AppKill{Executors: []string{"0"}, Unregistered: true}, nil)
			time.Sleep(3 * time.Second)
			assert.Equal(t, "the hosts after the replacement", c.executorHosts(app), "b")
		}
		time.Sleep(35 * time.Second) // for the replacements to run twice as long
		assert.Equal(t, "the excluded hosts", c.excludedHosts(), "a")
		assert.Contains(t, c.failingAgents()[0].LastError, "did not register")

		c.register(application("later"))
		c.scale("later", 4)
		time.Sleep(3 * time.Second)
		assert.Equal(t, "the hosts of a later application", c.executorHosts("later"), "bbbb")

		c.register(application("pinned", "spark.mesos.constraints", "host:a"))
		c.scale("pinned", 1)
		time.Sleep(3 * time.Second)
		assert.Equal(t, "the hosts of an application that fits nowhere else", c.executorHosts("pinned"), "a")

		c.ok("POST", "/v1/agents/pause", api.AgentPause{Agent: "a"}, nil)
		c.scale("pinned", 2)
		time.Sleep(10 * time.Second)
		assert.Equal(t, "its hosts after it has asked for more on a paused agent", c.executorHosts("pinned"), "a")
	})
}
