package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/e2e/netns"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// One session in fine-grained mode meets each fault in the middle of a job with a shuffle. None may count as
// the failure of a task, because the notebook's jobs give up after one.
func TestRealFineGrainedJobsOutliveEachFault(t *testing.T) {
	t.Parallel()
	spark, hosts := sparkfixture.Require(t), netns.Require(t, 3)
	m := realmesos.Require(t, realmesos.Options{
		Agents: 2, Separate: true, Resources: "cpus:3;mem:4096;disk:4096", Env: []string{"MESOS_AGENT_PING_TIMEOUT=3secs"},
	})
	forward, err := netns.Forward(hosts.Second(), m.Addr()) // the driver has the other address
	assert.NoError(t, err)
	t.Cleanup(forward.Close)
	c := start(t, devcluster.Options{
		MesosURL: "http://" + forward.Addr(), NodeArgs: []string{"--allow-unauthenticated"},
		Place: func(k int) (string, []string) { return hosts.Addr(k), hosts.Command(k) },
	})
	n := openNotebook(t, c, spark, "spark.mesos.coarse=false")

	leader := c.ready(t)
	n.outlives(c, "a killed leader", func() { assert.NoError(t, c.Kill(leader)) })
	c.restart(t, leader)

	follower := (c.ready(t) + 1) % 3
	n.outlives(c, "a killed follower", func() { assert.NoError(t, c.Kill(follower)) })
	c.restart(t, follower)

	leader = c.ready(t)
	n.outlives(c, "a leader that hangs", func() { assert.NoError(t, c.Signal(leader, syscall.SIGSTOP, false)) })
	assert.NoError(t, c.Signal(leader, syscall.SIGCONT, false))

	n.outlives(c, "a driver that hears no node", func() {
		for i := range 3 {
			assert.NoError(t, hosts.Lose(i, hosts.Gateway()))
		}
		time.Sleep(12 * time.Second) // its offers expire, and it gives up its connection
		for i := range 3 {
			assert.NoError(t, hosts.Deliver(i, hosts.Gateway()))
		}
	})

	n.outlives(c, "a restarted master", func() {
		m.KillMaster()
		assert.NoError(t, m.RestartMaster(t.Context()))
	})

	n.outlives(c, "a killed agent", func() { assert.NoError(t, m.KillAgent(0)) })
	assert.NoError(t, m.RestartAgent(t.Context(), 0))

	n.outlives(c, "an agent that hangs", func() { assert.NoError(t, m.PauseAgent(1)) })
	assert.NoError(t, m.ResumeAgent(1))

	n.outlives(c, "a restart of all nodes", func() {
		for i := range 3 {
			assert.NoError(t, c.Kill(i))
		}
		_, err := c.Restart()
		assert.NoError(t, err)
	})

	agent := strings.Trim(n.begin("sc.range(1, numSlices=1).map(lambda _: os.environ['MESOS_EXECUTOR_ID']).first()")(), "'")
	n.outlives(c, "a drained agent", func() { assert.NoError(t, realmesos.DrainAgent(t.Context(), m.URL(), agent)) })
	eventually(t, "the end of the draining", func() string {
		if err := realmesos.ReactivateAgent(t.Context(), m.URL(), agent); err != nil {
			return err.Error()
		}
		return ""
	})
	n.outlives(c, "an agent that an operator removes", func() { assert.NoError(t, realmesos.MarkAgentGone(t.Context(), m.URL(), agent)) })

	n.kill()
	c.noTaskExecutors(t)
}

// outlives causes a fault in the middle of a job that uses both agents. The result must be right, and no task be left.
func (n *notebook) outlives(c *cluster, what string, fault func()) {
	t := n.t
	t.Helper()
	c.ready(t)
	eventually(t, "tasks on both agents before "+what, func() string { return strings.TrimPrefix(n.begin("executors()")(), "2") })
	for _, note := range []string{"held", "go"} {
		_ = os.Remove(filepath.Join(n.dir, note))
	}
	result := n.begin("shuffle(40)")
	eventually(t, "the middle of the job", func() string { return missing(filepath.Join(n.dir, "held")) })
	began := time.Now()
	fault()
	n.note("go")
	if got := result(); got != fmt.Sprint(40*39/2) {
		t.Fatalf("after %s: %s", what, got)
	}
	t.Logf("the job ended %v after %s", time.Since(began).Round(time.Second), what)
	c.application(t, "the end of all tasks after "+what, func(a *api.AppStatus) bool { return a.State == api.AppRunning && a.Live == 0 })
}
