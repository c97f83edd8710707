package testcluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/commandset"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

const (
	dockerIsDown = "Cannot connect to the Docker daemon"
	noSuchImage  = "manifest unknown"
)

// breakable is a cluster with the agents "a" and "b", whose launches a test can make fail. Each has room for two drivers.
type breakable struct {
	*hosting
	errors    sync.Map // by host
	unmounted sync.Map // by the ID of an agent; see needsMount
}

// oneNode is for tests that let minutes pass without a failover: most of their time would go to heartbeats.
var oneNode = testcluster.Options{Nodes: 1}

func newBreakable(t *testing.T, opts testcluster.Options) *breakable {
	agents := []localmesos.AgentOptions{{Hostname: "a", Attributes: "host:a"}, {Hostname: "b", Attributes: "host:b"}}
	opts.Mesos = localmesos.Options{Resources: "cpus:0.2;mem:65536", AgentOptions: agents}
	c := &breakable{hosting: newHosting(t, opts)}
	c.Mesos.SetFaults(localmesos.Faults{Launch: c.onLaunch})
	c.WaitReady()
	return c
}

func (c *breakable) onLaunch(agentID, _ string) error {
	for host, text := range c.errors.Range {
		if c.agentID(host.(string)) == agentID {
			return errors.New(text.(string))
		}
	}
	return nil
}

func (c *breakable) agentID(host string) string {
	all := c.Mesos.Agents()
	return all[slices.IndexFunc(all, func(a localmesos.AgentView) bool { return a.Hostname == host })].ID
}

// fill takes all room on a host with drivers that run until the keys "filler0" and "filler1" are ended.
func (c *breakable) fill(host string) {
	for i := range 2 {
		conf := map[string]string{sparkconf.DriverConstraints.Name: "host:" + host}
		c.WaitDriverState(c.submitWith(fmt.Sprint("filler", i), conf), fsm.DriverRunning)
	}
}

func (c *breakable) driver(id string) (d api.Driver) {
	c.ok("GET", "/v1/drivers/"+id, nil, &d)
	return d
}

// hostsOf returns the hosts of a driver's attempts, such as "aab".
func (c *breakable) hostsOf(id string) (hosts string) {
	for _, a := range c.driver(id).Attempts {
		hosts += a.AgentHost
	}
	return hosts
}

func (c *breakable) failingAgents() []api.FailingAgent {
	var cluster api.Cluster
	c.ok("GET", "/v1/cluster", nil, &cluster)
	return cluster.FailingAgents
}

func TestABrokenAgentFailsNoDriverAndIsNamed(t *testing.T) {
	for _, hold := range []string{fmt.Sprint(commandset.Oldest), fmt.Sprint(fsm.CommandVersion)} {
		t.Run("command set "+hold, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := newBreakable(t, testcluster.Options{Conf: map[string]string{sparkconf.HoldCommandSet.Name: hold}})
				c.errors.Store("a", "a warning\n"+dockerIsDown)
				var ids []string
				for i := range 20 {
					key := fmt.Sprint("d", i)
					ids = append(ids, c.Submit(c.WaitReady(), testcluster.Submission{Key: key, Command: c.Journal.RunFor(key, 3*time.Second, 0)}))
				}
				time.Sleep(5 * time.Second)
				c.WaitReady().Crash()
				for i, id := range ids {
					c.WaitDriverState(id, fsm.DriverFinished)
					assert.Equal(t, "the runs of "+id, len(c.Journal.RunsOf(fmt.Sprint("d", i))), 1)
					if hosts := c.hostsOf(id); strings.Count(hosts, "a") > 1 {
						t.Errorf("%s was launched on %s, want at most once on the broken agent", id, hosts)
					}
				}

				failing := c.failingAgents()
				if len(failing) != 1 || failing[0].Host != "a" || !strings.Contains(failing[0].LastError, dockerIsDown) {
					t.Fatalf("the failing agents are %+v, want a with its error", failing)
				}
				for _, n := range c.Running() {
					for _, page := range []struct {
						path  string
						webUI bool
						want  string
					}{
						{"/v1/agents", false, dockerIsDown},
						{"/agents", true, fmt.Sprint(failing[0].Launches) + " launches in a row have failed"},
						{"/", true, dockerIsDown},
						{"/metrics", true, fmt.Sprintf(`ha_dispatcher_agent_failed_launches{agent=%q,error=%q,host="a"} %d`,
							failing[0].ID, failing[0].LastError, failing[0].Launches)},
					} {
						_, body, err := n.Get(c.Ctx(), page.path, page.webUI)
						c.Must(err)
						assert.Contains(t, body, page.want)
					}
				}

				c.errors.Clear()
				c.WaitDriverState(c.submitWith("repaired", map[string]string{sparkconf.DriverConstraints.Name: "host:a"}), fsm.DriverRunning)
				time.Sleep(10 * time.Second)
				assert.Equal(t, "the failing agents after a start", len(c.failingAgents()), 0)
			})
		})
	}
}

func TestAfterAFailedLaunchADriverWaitsForABusyAgent(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, testcluster.Options{})
		c.fill("b")
		c.errors.Store("a", "discarded")
		id := c.submitWith("d", nil)
		time.Sleep(time.Minute)
		c.WaitReady().Crash() // the next leader has had no offer of the busy agent
		c.WaitReady()
		time.Sleep(time.Minute)

		d := c.driver(id)
		assert.Equal(t, "the state", d.State, "QUEUED")
		assert.Equal(t, "the hosts", c.hostsOf(id), "a")
		assert.Contains(t, d.Attempts[0].Reason, "--executor_registration_timeout")
		assert.Contains(t, d.Waiting.Reason, "waiting for room on another agent, because the launch on a failed: ", "discarded",
			"again from "+d.Attempts[0].EndedAt.Add(15*time.Minute).Format("2006-01-02 15:04"))
		assert.Equal(t, "the time of the next attempt", d.NextRetryAt, nil)
		_, page, err := c.WaitReady().Get(c.Ctx(), "/driver?id="+id, true)
		c.Must(err)
		if strings.Contains(page, "Mesos did not start it") {
			t.Errorf("the page hides the error of the launch: %s", page)
		}

		c.End("filler0", 0)
		c.WaitDriverState(id, fsm.DriverRunning)
		assert.Equal(t, "the hosts", c.hostsOf(id), "ab")
	})
}

func TestADriverThatWaitsTooLongForAnotherAgentSaysWhy(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, testcluster.Options{})
		c.fill("b")
		c.errors.Store("a", noSuchImage)
		id := c.submitWith("d", map[string]string{"spark.mesos.dispatcher.driver.maxQueueTime": "5s"})
		c.WaitDriverState(id, fsm.DriverKilled)
		assert.Contains(t, c.driver(id).Reason, "maximum time of 5s", noSuchImage)
	})
}

func TestAShortAbsenceOfTheOtherAgentFailsNoDriver(t *testing.T) {
	testutil.Slow(t)
	for name, leave := range map[string]func(*localmesos.Mesos){
		"it is disconnected":    func(*localmesos.Mesos) {},
		"the registry is empty": (*localmesos.Mesos).LoseRegistry,
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := newBreakable(t, testcluster.Options{})
				c.fill("b")
				c.errors.Store("a", dockerIsDown)
				id := c.submitWith("d", nil)
				time.Sleep(10 * time.Second)
				c.Must(c.Mesos.DisconnectAgent(c.agentID("b")))
				leave(c.Mesos)
				time.Sleep(time.Minute)
				c.Must(c.Mesos.ReturnAgent(c.agentID("b")))
				c.End("filler0", 0)
				c.WaitDriverState(id, fsm.DriverRunning)
				assert.Equal(t, "the hosts", c.hostsOf(id), "ab")
			})
		})
	}
}

func TestADriverWaitsForALostAgentAfterAQuietTimeAndAFailover(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, testcluster.Options{})
		c.errors.Store("a", dockerIsDown)
		time.Sleep(12 * time.Minute)
		c.Must(c.Mesos.LoseAgent(c.agentID("b")))
		id := c.submitWith("d", nil)
		time.Sleep(30 * time.Second)
		assert.Equal(t, "the hosts", c.hostsOf(id), "a")
		c.WaitReady().Crash()
		c.WaitReady()
		time.Sleep(time.Minute)
		c.Must(c.Mesos.ReturnAgent(c.agentID("b")))
		c.WaitDriverState(id, fsm.DriverRunning)
		assert.Equal(t, "the hosts after the failover", c.hostsOf(id), "ab")
	})
}

func TestADriverTriesTheSameAgentAgainIfNoOtherEverHasRoom(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, oneNode)
		c.fill("b")
		c.errors.Store("a", dockerIsDown)
		id := c.submitWith("d", nil)
		time.Sleep(14 * time.Minute)
		assert.Equal(t, "the hosts after 14 minutes", c.hostsOf(id), "a")
		c.errors.Clear()
		time.Sleep(2 * time.Minute)
		assert.Equal(t, "the hosts after 16 minutes", c.hostsOf(id), "aa")
		assert.Equal(t, "the state", c.driver(id).State, "RUNNING")
	})
}

func TestAWrongImageFailsSoonWithTheWordsOfTheRegistry(t *testing.T) {
	for _, test := range []struct {
		name, constraints, errorOnB string
		wantHosts                   []string
	}{
		{"on all agents in turn", "", noSuchImage, []string{"ababab", "bababa"}},
		{"beside a broken agent", "", dockerIsDown, []string{"ababab", "bababa"}},
		{"on the only agent that suits it", "host:a", "", []string{"aaaaaa"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				c := newBreakable(t, testcluster.Options{})
				c.errors.Store("a", noSuchImage)
				c.errors.Store("b", test.errorOnB)
				id := c.submitWith("d", map[string]string{sparkconf.DriverConstraints.Name: test.constraints})
				time.Sleep(10 * time.Second)
				d := c.driver(id)
				assert.Equal(t, "the state", d.State, "FAILED")
				assert.Equal(t, "the mentions of the image in "+d.Reason, strings.Count(d.Reason, noSuchImage), 1)
				assert.Contains(t, d.Reason, test.errorOnB)
				if hosts := c.hostsOf(id); !slices.Contains(test.wantHosts, hosts) {
					t.Errorf("it was launched on %s, want one of %s", hosts, test.wantHosts)
				}
				assert.Equal(t, "the failing agents", len(c.failingAgents()), 0)
			})
		})
	}
}

// The next leader first hears of the failure from the master, which does not say why the task has failed.
func TestAFailedLaunchIsRecognizedAfterAFailover(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, testcluster.Options{})
		c.errors.Store("a", dockerIsDown)
		c.Mesos.SetFaults(localmesos.Faults{Launch: c.onLaunch, Event: func(_ string, e *scheduler.Event) localmesos.Action {
			if e.Update != nil && e.Update.Status.GetReason() == mesos.REASON_CONTAINER_LAUNCH_FAILED {
				return localmesos.Drop
			}
			return localmesos.Pass
		}})
		accepted := c.Arm(dispatcher.FailAccepted, testcluster.ActionCrash)
		id := c.submitWith("d", map[string]string{sparkconf.DriverConstraints.Name: "host:a"})
		c.WaitTriggered(accepted)
		c.WaitReady()
		time.Sleep(5 * time.Second)
		assert.Equal(t, "the state before the agent's update", c.driver(id).State, "LAUNCHING")

		c.errors.Clear()
		c.Mesos.SetFaults(localmesos.Faults{})
		c.Mesos.CutStreams()
		c.WaitDriverState(id, fsm.DriverRunning)
		assert.Equal(t, "the hosts", c.hostsOf(id), "aa")
	})
}

// loseRegistry starts a plain and a supervised driver on the agent "a", which then stays away from a master that has lost
// its registry.
func (c *breakable) loseRegistry() (plain, supervised string) {
	c.errors.Store("b", dockerIsDown)
	plain = c.submitWith("plain", nil)
	command := c.Journal.RunUntilEnd("supervised")
	supervised = c.Submit(c.WaitReady(), testcluster.Submission{Key: "supervised", Command: command, Supervise: true})
	c.WaitDriverState(plain, fsm.DriverRunning)
	c.WaitDriverState(supervised, fsm.DriverRunning)
	c.errors.Clear()
	c.Must(c.Mesos.DisconnectAgent(c.agentID("a")))
	c.Mesos.LoseRegistry()
	c.WaitDriver(plain, func(d *fsm.Driver) bool { // a follower may not know of the launch yet
		return d.State == fsm.DriverRunning && d.Current().Last.State == int32(fsmpb.TaskUnknown)
	})
	return plain, supervised
}

func TestDriversOutliveTheRegistryOfTheMasters(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, oneNode)
		plain, supervised := c.loseRegistry()
		time.Sleep(9 * time.Minute)
		assert.Contains(t, c.driver(plain).Reason, "waiting for its agent a, which Mesos does not know")
		assert.Contains(t, c.settledWarnings(), "2 drivers may still be running on silent agents, such as a,")
		_, stuck, err := c.WaitReady().Get(c.Ctx(), "/v1/drivers?stuck=true", false)
		c.Must(err)
		assert.Contains(t, stuck, plain, supervised)
		_, home, err := c.WaitReady().Get(c.Ctx(), "/", true)
		c.Must(err)
		assert.Contains(t, home, "on a, which Mesos does not know")
		c.Must(c.Mesos.ReturnAgent(c.agentID("a")))
		time.Sleep(2 * time.Minute)
		for key, id := range map[string]string{"plain": plain, "supervised": supervised} {
			d := c.driver(id)
			assert.Equal(t, key, d.State+" "+d.TaskState+d.Reason, "RUNNING TASK_RUNNING")
			assert.Equal(t, "the runs of "+key, len(c.Journal.RunsOf(key)), 1)
		}
		assert.NotContains(t, c.settledWarnings(), "Mesos does not know")

		// The wait begins anew.
		c.Must(c.Mesos.DisconnectAgent(c.agentID("a")))
		c.Mesos.LoseRegistry()
		time.Sleep(time.Minute)
		assert.Equal(t, "the state after the second loss", c.driver(plain).State, "RUNNING")
	})
}

func TestADriverWhoseAgentStaysUnknownIsLostAfterTenMinutes(t *testing.T) {
	testutil.Slow(t)
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, testcluster.Options{})
		plain, supervised := c.loseRegistry()
		time.Sleep(5 * time.Minute)
		c.WaitReady().Crash()
		time.Sleep(4*time.Minute + 50*time.Second)
		assert.Equal(t, "the state before ten minutes", c.driver(plain).State, "RUNNING")
		time.Sleep(30 * time.Second)
		assert.Equal(t, "the state after ten minutes", c.driver(plain).State, "LOST")
		assert.Equal(t, "the runs of the supervised driver", len(c.Journal.RunsOf("supervised")), 2)
		assert.Equal(t, "its host", c.driver(supervised).AgentHost, "b")
		c.Must(c.Mesos.ReturnAgent(c.agentID("a")))
		c.Until("the first attempts to be killed", func() bool {
			return !slices.ContainsFunc(c.Mesos.Tasks(), func(v localmesos.TaskView) bool {
				return v.AgentID == c.agentID("a") && v.State == "TASK_RUNNING"
			})
		})
	})
}

func TestAKillDoesNotWaitForAnUnknownAgent(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := newBreakable(t, testcluster.Options{})
		plain, _ := c.loseRegistry()
		c.Kill(c.WaitReady(), plain)
		time.Sleep(time.Second)
		assert.Equal(t, "the state", c.driver(plain).State, "KILLED")
	})
}
