package e2e_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// Between its jobs, a session in fine-grained mode has executors but no tasks. Its user and the operators see what it
// holds, and operators get it back. The nodes have TLS and tokens.
func TestRealIdleFineGrainedExecutorsAreShownAndCanBeReclaimed(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.RequireNewest(t)
	m := realmesos.Require(t, realmesos.Options{Agents: 2, Separate: true, Resources: "cpus:2;mem:4096;disk:4096"})
	c := start(t, byTheDocuments(t, devcluster.Options{MesosURL: m.URL(), DataDir: shortDir(t)}, "127.0.0.0/8"))
	c.ready(t)
	n := openNotebook(t, c, spark, "spark.mesos.coarse=false", "spark.task.cpus=0.5")
	n.want("executors()", "2")
	n.want("sc.range(1, numSlices=1).map(lambda _: os.environ['OMP_NUM_THREADS']).first()", "'1'")
	eventually(t, "Spark's UI and Mesos to count the same five tasks", func() string {
		if n := finishedTasks(t, m.URL()); n != 5 {
			return "Mesos has not"
		}
		return strings.TrimPrefix(n.begin("counted()")(), "(0, 5)")
	})

	app := c.application(t, "two idle executors", func(a *api.AppStatus) bool { return a.Live == 0 && a.AgentExecutors == 2 && a.Cores == 2 })
	listed := c.shell(t, "ha-dispatcher apps executors "+app.ID, true)
	found := regexp.MustCompile(`(?m)^(\S+-S\d) +RUNNING +0 +127.0.0.1 +1 +984 `).FindAllStringSubmatch(listed, -1)
	if len(found) != 2 {
		t.Fatalf("not two executors:\n%s", listed)
	}
	agent := found[0][1]
	for command, want := range map[string]string{
		"apps status " + app.ID:                      "2, one on each agent",
		"agents -o wide":                             app.ID + "/" + agent,
		"apps logs --stderr " + app.ID + " " + agent: "Finished task",
	} {
		if out := c.shell(t, "ha-dispatcher "+command, true); !strings.Contains(out, want) {
			t.Errorf("%s lacks %q:\n%s", command, want, out)
		}
	}

	// While an executor is left on a drained agent, it runs no task of any framework, even after it is reactivated.
	assert.NoError(t, realmesos.DrainAgent(t.Context(), m.URL(), agent))
	c.shell(t, "ha-dispatcher apps kill "+app.ID+" "+agent, true)
	eventually(t, "the end of the executor and of the draining", func() string {
		if len(c.taskExecutors(t)) > 1 {
			return "it runs"
		}
		if err := realmesos.ReactivateAgent(t.Context(), m.URL(), agent); err != nil {
			return err.Error()
		}
		return ""
	})
	if out := c.shell(t, "ha-dispatcher apps kill "+app.ID+" 127.0.0.1", false); !strings.Contains(out, "has no executor") {
		t.Errorf("a host instead of an id: %s", out)
	}
	n.outlives(c, "an executor that an operator kills", func() { c.shell(t, "ha-dispatcher apps kill "+app.ID+" "+agent, true) })
	leader := c.ready(t)
	n.outlives(c, "a killed leader", func() { assert.NoError(t, c.Kill(leader)) })

	assert.NoError(t, realmesos.ScheduleMaintenance(t.Context(), m.URL(), time.Now().Add(30*time.Minute)))
	c.noTaskExecutors(t)
	assert.NoError(t, realmesos.ScheduleMaintenance(t.Context(), m.URL(), time.Time{}))
	n.works("a maintenance")
}
