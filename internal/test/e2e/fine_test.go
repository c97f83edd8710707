package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/e2e/netns"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// taskExecutors returns the processes that run tasks in fine-grained mode.
func (c *cluster) taskExecutors(t *testing.T) (pids []int) {
	t.Helper()
	for _, p := range processesOf(t, c.dir) {
		if words := strings.Fields(p); len(words) > 1 && strings.HasSuffix(words[1], "java") && strings.Contains(p, "executor.TaskExecutor") {
			pid, _ := strconv.Atoi(words[0])
			pids = append(pids, pid)
		}
	}
	return pids
}

func (c *cluster) noTaskExecutors(t *testing.T) {
	t.Helper()
	eventually(t, "all executors to end", func() string {
		if left := c.taskExecutors(t); len(left) > 0 {
			return fmt.Sprint(left)
		}
		return ""
	})
}

// finishedTasks asks a real Mesos how many tasks have finished.
func finishedTasks(t *testing.T, master string) int {
	t.Helper()
	var metrics map[string]float64
	if err := newUser(t).get(t.Context(), master+"/metrics/snapshot", &metrics); err != nil {
		t.Fatal(err)
	}
	return int(metrics["master/tasks_finished"])
}

// Each task of Spark 3 and 4 is a task of Mesos. The leader and an executor die in the middle of a job, and
// its user does not notice. Executors end with their driver.
func TestRealPySparkRunsInFineGrainedModeOnEachMesos(t *testing.T) {
	t.Parallel()
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		embedded, require := opts.MesosURL == "", sparkfixture.Require4
		if embedded {
			require = sparkfixture.Require
		}
		spark := require(t)
		c := start(t, opts)
		c.ready(t)
		job := runPySpark(t, c, spark, 30, "spark.mesos.coarse=false")
		job.note("enough")
		job.note("hold")
		job.done(10)
		if err := c.Signal(c.ready(t), syscall.SIGKILL, true); err != nil {
			t.Fatal(err)
		}
		executors := c.taskExecutors(t)
		if len(executors) == 0 {
			t.Fatal("no executor runs")
		}
		if err := syscall.Kill(executors[0], syscall.SIGKILL); err != nil {
			t.Error(err)
		}
		if err := os.Remove(filepath.Join(job.dir, "hold")); err != nil {
			t.Fatal(err)
		}
		code, output := job.ended()
		if want := fmt.Sprintln("sum", 30*29/2); code != 0 || strings.Count(output, want) != 1 {
			t.Errorf("exit code %d; wanted %q:\n%s", code, want, output)
		}
		app := c.application(t, "the end of the application", (*api.AppStatus).Over)
		var tasks api.AppExecutors
		if err := newUser(t).get(t.Context(), c.up()+"/v1/apps/"+app.ID+"/executors", &tasks); err != nil || len(tasks.Executors) < 30 {
			t.Errorf("%d tasks, %v", len(tasks.Executors), err)
		}
		c.noTaskExecutors(t)
		if !embedded {
			if n := finishedTasks(t, opts.MesosURL); n < 30 {
				t.Errorf("Mesos knows of %d finished tasks", n)
			}
			return
		}

		dies := runPySpark(t, c, spark, 30, "spark.mesos.coarse=false")
		dies.note("hold")
		dies.done(10)
		dies.kill()
		c.noTaskExecutors(t)
	})
}

// Tasks and their ends pass through the nodes and Mesos, which have other limits than Spark.
func TestRealFineGrainedModeDeliversTasksAndResultsOfAnySize(t *testing.T) {
	t.Parallel()
	m := realmesos.Require(t, realmesos.Options{Resources: "cpus:4;mem:4096;disk:4096"})
	c := start(t, devcluster.Options{MesosURL: m.URL()})
	limit := c.slowUplinks(t)
	file := filepath.Join(t.TempDir(), "needed")
	assert.NoError(t, os.WriteFile(file, nil, 0o600))
	n := openNotebook(t, c, sparkfixture.Require(t), "spark.mesos.coarse=false", "spark.mesos.mesosExecutor.cores=0",
		"spark.executor.memory=1g", "spark.task.maxDirectResultSize=100m", "spark.files="+file)

	n.want("os.remove('"+file+"')", "None")
	if got := n.begin("sc.range(1, numSlices=1).count()")(); !strings.Contains(got, "/files/needed") || strings.Contains(got, "InvocationTarget") {
		t.Errorf("an executor that cannot start: %s", got)
	}
	assert.NoError(t, os.WriteFile(file, nil, 0o600))
	n.works("an executor that could not start")

	limit(10_000_000 / 8)
	n.want("sc.parallelize([bytes(1_400_000)] * 4, 4).map(len).sum()", "5600000")
	n.want("sc.parallelize([bytes(12_000_000)], 1).count()", "the network is too slow")
	limit(0)

	n.want("sc.parallelize([bytes(16_000_000)] * 3, 3).map(len).sum()", "48000000")
	for _, size := range []string{"17_000_000", "50_000_000"} {
		n.want("sc.parallelize([bytes("+size+")], 1).count()", "use more partitions")
	}
	for _, size := range []string{"900000", "16000000", "70000000"} {
		n.want("len(sc.parallelize(["+size+"], 1).map(bytes).collect()[0])", size)
	}
	n.want("sc.parallelize([0], 1).map(lambda x: 1 / x).collect()", "ZeroDivisionError")
	n.want("sc.parallelize([0], 1).map(lambda _: {}['k' * 6_000_000]).collect()", "KeyError: 'kkk")

	result := n.begin("len(sc.parallelize([900000], 1).map(hold).map(bytes).collect()[0])")
	n.withoutLeader(c, "held", "go")
	if got := result(); got != "900000" {
		t.Errorf("a result during a change of leader: %s", got)
	}
	result = n.begin("interrupted('it is too slow')")
	n.withoutLeader(c, "sleeps", "kill")
	if got := result(); !strings.Contains(got, "(it is too slow -> 1)") {
		t.Errorf("a kill during a change of leader: %s", got)
	}
	if size := largestStatus(t, m.URL()); size == 0 || size > 4<<10 {
		t.Errorf("the largest status on the agent has %d bytes", size)
	}

	n.blamed()
	n.works("tasks that ended their executor")
}

// slowUplinks makes drivers reach the nodes over links whose bytes per second can be limited.
func (c *cluster) slowUplinks(t *testing.T) (limit func(rate int64)) {
	t.Helper()
	var links []*netns.Forwarder
	c.uplinks = make(map[int]string)
	for i := range c.nodes() {
		link, err := netns.Forward("127.0.0.1", address(c.rest(i)))
		assert.NoError(t, err)
		t.Cleanup(link.Close)
		links, c.uplinks[i] = append(links, link), link.Addr()
	}
	return func(rate int64) {
		for _, link := range links {
			link.Limit(rate)
		}
	}
}

// withoutLeader kills the leader when the job has written one note, writes another, and starts the node again.
func (n *notebook) withoutLeader(c *cluster, written, note string) {
	n.t.Helper()
	eventually(n.t, "the middle of the job", func() string { return missing(filepath.Join(n.dir, written)) })
	leader := c.ready(n.t)
	assert.NoError(n.t, c.Kill(leader))
	n.note(note)
	c.restart(n.t, leader)
}

// largestStatus returns the most data that the only agent of a real Mesos keeps with one status.
func largestStatus(t *testing.T, master string) (size int) {
	t.Helper()
	var agents struct{ Slaves []struct{ PID string } }
	assert.NoError(t, newUser(t).get(t.Context(), master+"/slaves", &agents))
	process, host, _ := strings.Cut(agents.Slaves[0].PID, "@")
	resp, err := http.Post("http://"+host+"/"+process+"/api/v1", "application/json", strings.NewReader(`{"type": "GET_TASKS"}`))
	assert.NoError(t, err)
	defer resp.Body.Close()
	var answer struct {
		Lists map[string][]struct{ Statuses []struct{ Data []byte } } `json:"get_tasks"`
	}
	assert.NoError(t, json.NewDecoder(resp.Body).Decode(&answer))
	for _, tasks := range answer.Lists {
		for _, task := range tasks {
			for _, status := range task.Statuses {
				size = max(size, len(status.Data))
			}
		}
	}
	return size
}
