package testcluster_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"
	"github.com/mesos/mesos-go/api/v1/lib/scheduler"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// Mesos accepts what the planner does with offers: reserved resources first, GPUs, ports, attributes of each type, and
// all offers of one agent together.
func TestPlacementRespectsEveryKindOfResource(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{
			Conf: map[string]string{"spark.mesos.role": "spark", "spark.mesos.gpus.max": "1"},
			Mesos: localmesos.Options{AgentOptions: []localmesos.AgentOptions{
				{Resources: "cpus(spark):1;mem(spark):64;cpus:4;mem:4096;ports:[31000-31009]", Attributes: "rack:a;level:1"},
				{Resources: "cpus:4;mem:4096;gpus:1;ports:[32000-32009,33000-33000]", Attributes: "rack:b;level:5;slots:[10-20]"},
			}},
		})
		leader := c.WaitReady()
		agents, tasks := c.Mesos.Agents(), record(c.Mesos)
		for name, tc := range map[string]struct {
			conf  map[string]string
			agent int
			want  map[string]float64 // by name(role)
			port  uint64
		}{
			"reserved resources first": {map[string]string{"spark.driver.cores": "1.5", "spark.driver.memory": "100m", "spark.mesos.driver.constraints": "rack:a"},
				0, map[string]float64{"cpus(spark)": 1, "cpus(*)": 0.5, "mem(spark)": 64, "mem(*)": 36}, 0},
			"a text attribute":          {map[string]string{"spark.mesos.driver.constraints": "rack:b,c"}, 1, nil, 0},
			"a scalar attribute":        {map[string]string{"spark.mesos.driver.constraints": "level:3"}, 1, nil, 0},
			"a range attribute":         {map[string]string{"spark.mesos.driver.constraints": "slots:5,15"}, 1, nil, 0},
			"an attribute of any value": {map[string]string{"spark.mesos.driver.constraints": "slots:"}, 1, nil, 0},
			"a GPU":                     {map[string]string{"spark.mesos.dispatcher.driver.gpus": "1"}, 1, map[string]float64{"gpus(*)": 1}, 0},
			"a port":                    {map[string]string{"spark.mesos.dispatcher.driver.ports": "33000"}, 1, nil, 33000},
		} {
			t.Log(name)
			key := strings.ReplaceAll(name, " ", "-")
			id := c.Submit(leader, testcluster.Submission{Key: key, Conf: tc.conf})
			d := c.WaitDriverState(id, fsm.DriverRunning)
			c.WaitRuns(key, 1)
			if d.Current().AgentID != agents[tc.agent].ID {
				t.Errorf("runs on %s", d.Current().AgentID)
			}
			got, ports := tasks.used(id)
			for name, want := range tc.want {
				if got[name] != want {
					t.Errorf("uses %v, want %v of %s", got, want, name)
				}
			}
			if tc.port != 0 && (len(ports) != 1 || ports[0] != mesos.Value_Range{Begin: tc.port, End: tc.port}) {
				t.Errorf("ports %v", ports)
			}
			c.Kill(leader, id)
			c.WaitDriverState(id, fsm.DriverKilled)
		}
		c.CheckConsistent()
	})
}

// tasksOf records the tasks that a Mesos launches.
type tasksOf struct {
	mu   sync.Mutex
	byID map[string]mesos.TaskInfo
}

func record(m *localmesos.Mesos) *tasksOf {
	r := &tasksOf{byID: make(map[string]mesos.TaskInfo)}
	m.SetFaults(localmesos.Faults{Call: func(call *scheduler.Call) localmesos.Action {
		r.mu.Lock()
		defer r.mu.Unlock()
		for i := range call.GetAccept().GetOperations() {
			for _, task := range call.Accept.Operations[i].GetLaunch().GetTaskInfos() {
				r.byID[task.TaskID.Value] = task
			}
		}
		return localmesos.Pass
	}})
	return r
}

// used returns the scalar resources of a task by name(role), and its ports.
func (r *tasksOf) used(task string) (map[string]float64, []mesos.Value_Range) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rs := r.byID[task].Resources
	out := make(map[string]float64)
	for i := range rs {
		if rs[i].Scalar != nil {
			out[rs[i].Name+"("+mesosutil.ResourceRole(&rs[i])+")"] += rs[i].Scalar.Value
		}
	}
	return out, mesosutil.RangeValues(rs, mesosutil.PortsResource)
}

// The master fails between the committed intent
// and its ACCEPT, and between the ACCEPT and the first status.
func TestADriverRunsOnceIfTheMasterFailsOverDuringItsLaunch(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*testcluster.Cluster, *testcluster.Node) string{
		"before the ACCEPT": func(c *testcluster.Cluster, leader *testcluster.Node) string {
			fp := c.Arm(dispatcher.FailIntentCommitted, testcluster.ActionPause)
			id := c.Submit(leader, testcluster.Submission{Key: "d"})
			c.WaitTriggered(fp)
			c.Must(c.Mesos.FailoverMaster(c.Ctx()))
			fp.Release()
			return id
		},
		"with the ACCEPT": func(c *testcluster.Cluster, leader *testcluster.Node) string {
			c.Mesos.SetFaults(first(1, scheduler.Call_ACCEPT, localmesos.Drop))
			id := c.Submit(leader, testcluster.Submission{Key: "d"})
			c.WaitDriverState(id, fsm.DriverLaunching)
			c.Must(c.Mesos.FailoverMaster(c.Ctx()))
			return id
		},
		"after the ACCEPT": func(c *testcluster.Cluster, leader *testcluster.Node) string {
			fp := c.Arm(dispatcher.FailAccepted, testcluster.ActionPause)
			id := c.Submit(leader, testcluster.Submission{Key: "d"})
			c.WaitTriggered(fp)
			c.Must(c.Mesos.FailoverMaster(c.Ctx()))
			fp.Release()
			return id
		},
	} {
		subtest(t, name, func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{})
			id := fail(c, c.WaitReady())
			c.WaitDriverState(id, fsm.DriverRunning)
			c.WaitRuns("d", 1)
			c.End("d", 0)
			if d := c.WaitDriverState(id, fsm.DriverFinished); startedAttempts(d) != 1 {
				t.Errorf("attempts = %s, want exactly one to have started", attempts(d))
			}
			c.CheckConsistent()
		})
	}
}

// When an agent is removed, its drivers end.
func TestASupervisedDriverMovesOffAnAgentThatIsGone(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"relaunch", "wait"} {
		subtest(t, policy, func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{
				Conf: map[string]string{"spark.mesos.dispatcher.unreachable": policy}, Mesos: localmesos.Options{Agents: 3},
			})
			leader := c.WaitReady()
			plain := c.Submit(leader, testcluster.Submission{Key: "plain"})
			supervised := c.Submit(leader, testcluster.Submission{Key: "supervised", Supervise: true})
			c.WaitRuns("plain", 1)
			c.WaitRuns("supervised", 1)
			gone := map[string]bool{
				c.WaitDriverState(plain, fsm.DriverRunning).Current().AgentID:      true,
				c.WaitDriverState(supervised, fsm.DriverRunning).Current().AgentID: true,
			}
			if len(gone) == len(c.Mesos.Agents()) {
				t.Fatal("no agent would be left")
			}
			for agent := range gone {
				c.Must(c.Mesos.RemoveAgent(agent))
			}
			c.WaitDriverState(plain, fsm.DriverLost)
			c.WaitRuns("supervised", 2)
			d := c.WaitDriver(supervised, func(d *fsm.Driver) bool { return d.State == fsm.DriverRunning && len(d.Attempts) == 2 })
			if gone[d.Current().AgentID] {
				t.Errorf("second attempt = %+v, want it on an agent that is not gone", d.Current())
			}
			c.Same()
		})
	}
}

// A driver gets its requested time between SIGTERM and
// SIGKILL. In this Mesos, the default is 3 s.
func TestAKillHonorsTheGracePeriod(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		grace  string
		killed string // message of the status
	}{
		"long enough": {"21s", "Command exited with status 7"},
		"too short":   {"19s", "Command terminated with signal Killed"},
	} {
		subtest(t, name, func(t *testing.T) {
			c := testcluster.New(t, testcluster.Options{})
			leader := c.WaitReady()
			id := c.Submit(leader, testcluster.Submission{
				Key: "d", Conf: map[string]string{"spark.mesos.dispatcher.driver.killGracePeriod": tc.grace},
				Command: c.Journal.Script(func(p *localmesos.Process, _ []string) int {
					select {
					case <-p.CatchTerm():
						retry.Sleep(p.Ctx, 20*time.Second) // it cleans up
					case <-p.Ctx.Done():
					}
					return 7
				}),
			})
			c.WaitDriverState(id, fsm.DriverRunning)
			c.Kill(leader, id)
			if st := c.WaitDriverState(id, fsm.DriverKilled).LastStatus(); st.Message != tc.killed {
				t.Errorf("message of the killed driver = %q, want %q", st.Message, tc.killed)
			}
		})
	}
}
