package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/batchfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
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
		assert.NoError(t, newUser(t).get(t.Context(), c.up()+"/v1/apps/"+app.ID+"/executors", &tasks))
		if len(tasks.Executors) < 30 {
			t.Errorf("the number of tasks: got %d, want at least 30", len(tasks.Executors))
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
	failure := n.begin("sc.range(1, numSlices=1).count()")()
	assert.Contains(t, failure, "/files/needed")
	assert.NotContains(t, failure, "InvocationTarget")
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
		t.Errorf("the largest status on the agent: got %d bytes, want from 1 to 4096", size)
	}

	n.blamed()
	n.works("tasks that ended their executor")
}

// slowUplinks makes drivers reach the nodes over links whose bytes per second can be limited.
func (c *cluster) slowUplinks(t *testing.T) (limit func(rate int64)) {
	t.Helper()
	var links []*fixture.Forwarder
	c.uplinks = make(map[int]string)
	for i := range c.nodes() {
		link, err := fixture.Forward("127.0.0.1", address(c.rest(i)))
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

// One session in fine-grained mode meets each fault in the middle of a job with a shuffle. None may count as
// the failure of a task, because the notebook's jobs give up after one.
func TestRealFineGrainedJobsOutliveEachFault(t *testing.T) {
	t.Parallel()
	spark, hosts := sparkfixture.Require(t), fixture.RequireNamespaceNetwork(t, 3)
	m := realmesos.Require(t, realmesos.Options{
		Agents: 2, Separate: true, Resources: "cpus:3;mem:4096;disk:4096", Env: []string{"MESOS_AGENT_PING_TIMEOUT=3secs"},
	})
	forward, err := fixture.Forward(hosts.Second(), m.Addr()) // the driver has the other address
	assert.NoError(t, err)
	t.Cleanup(forward.Close)
	c := start(t, devcluster.Options{
		MesosURL: "http://" + forward.Addr(), NodeArgs: openToAll(),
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
			assert.NoError(t, hosts.DropPackets(i, hosts.Gateway()))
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

// Settings of Spark's own backend have their effect in fine-grained mode, on an agent that has just enough for one task
// at a time. Those that cannot work are refused, and tell users what to do.
func TestRealFineGrainedModeAppliesItsSettings(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	m := realmesos.Require(t, realmesos.Options{Separate: true, PerAgent: []realmesos.AgentOptions{
		{Attributes: "rack:a"}, {Attributes: "rack:b", Resources: "cpus:1;cpus(etl):1.5;mem(etl):1000;disk:1000"},
	}})
	c := start(t, devcluster.Options{MesosURL: m.URL()})
	c.ready(t)
	dir := t.TempDir()
	file := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	archive := filepath.Join(dir, "archive.tgz")
	if out, err := exec.Command("tar", "-czf", archive, "-C", dir, filepath.Base(file("archived.txt", "archived"))).CombinedOutput(); err != nil {
		t.Fatalf("create %s: %v\n%s", archive, err, out)
	}
	job := runSpark(t, c, spark, dir, []string{
		"spark.mesos.coarse=false", "spark.mesos.role=etl", "spark.mesos.constraints=rack:b", "spark.mesos.mesosExecutor.cores=0.5", "spark.task.cpus=2",
		"spark.executor.extraJavaOptions=-XX:TieredStopAtLevel=1 -Dapp={{APP_ID}}", "spark.executor.extraClassPath=/my/classes",
		"spark.executor.extraLibraryPath=/my/libraries", "spark.executorEnv.VARIABLE=a b;$HOME", "spark.mesos.task.labels=team:red",
		"spark.mesos.executor.secret.values=s3cret", "spark.mesos.executor.secret.envkeys=SECRET",
		"spark.authenticate=true", "spark.authenticate.secret=s3cret", "spark.network.crypto.enabled=true",
		"spark.mesos.uris=" + file("uri.txt", "fetched"), "spark.files=" + file("file.txt", "shipped"), "spark.archives=" + archive + "#unpacked",
		"spark.submit.pyFiles=" + file("module.py", "VALUE = 'imported'"),
	}, "testdata/settings.py", dir)
	eventually(t, "the driver to say why its job waits", func() string {
		if out := job.out.String(); !strings.Contains(out, "0 of 2 agents have rack:nowhere") {
			return "not yet: " + out
		}
		return ""
	})
	job.note("told")
	_, output := job.ended()
	app := regexp.MustCompile(`(?m)^application (.*)$`).FindStringSubmatch(output)
	if app == nil {
		t.Fatal("the application has no id")
	}
	for name, want := range map[string]string{
		"executors": "1", "option": "-Dapp=" + app[1], "classes": "True", "libraries": "/my/libraries", "variable": "a b;$HOME", "secret": "s3cret",
		"uri": "fetched", "file": "shipped", "archive": "archived", "module": "imported",
		"gpu": ".*spark.mesos.coarse=true.*", "barrier": ".*spark.mesos.coarse=true.*", "home": ".*Spark was not found there: set .*", "constraint": ".*cancelled.*",
	} {
		if !strings.HasPrefix(want, ".*") {
			want = regexp.QuoteMeta(want)
		}
		if !regexp.MustCompile(`(?m)^` + name + " " + want + "$").MatchString(output) {
			t.Errorf("no line is %s %s", name, want)
		}
	}
	var state struct {
		Tasks []struct {
			Framework string `json:"framework_id"`
			Labels    []struct{ Key, Value string }
		}
	}
	if err := newUser(t).get(t.Context(), m.URL()+"/tasks", &state); err != nil {
		t.Fatal(err)
	}
	labelled := 0
	for _, task := range state.Tasks {
		if task.Framework == app[1] && len(task.Labels) == 1 && task.Labels[0].Value == "red" {
			labelled++
		}
	}
	if labelled != 6 {
		t.Errorf("%d tasks have the label", labelled)
	}
}

// Each fault strikes in a stream of short jobs, and while both agents have long ones, which end before it is repaired.
// The example repeats a job whose result is lost, so the jobs also record their runs in files.
func TestRealBatchExampleKeepsEveryResultOnceThroughKills(t *testing.T) {
	t.Parallel()
	const cores, long, short = 8, 9, 150
	program := batchfixture.Build(t, batchfixture.Example)
	dir := t.TempDir()
	mesos := realmesos.Require(t, realmesos.Options{Agents: 2, Separate: true, Resources: fmt.Sprintf("cpus:%d.5;mem:1024", cores)})
	c := batchfixture.Start(t, program, mesos.Addr())
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var names []string
	add := func(prefix string, n int, work string) {
		scripts := map[string]string{}
		for i := range n {
			name := fmt.Sprint(prefix, i)
			names = append(names, name)
			scripts[name] = fmt.Sprintf("cd '%s'; echo %[2]s $$ | tee -a %[2]s.runs; %s; : >%[2]s.ended", dir, name, work)
		}
		c.Add(scripts)
	}
	await := func(n int, pattern string) {
		t.Helper()
		eventually(t, pattern, func() string {
			if files, _ := filepath.Glob(filepath.Join(dir, pattern)); len(files) < n {
				return fmt.Sprintf("got %d files, want %d", len(files), n)
			}
			return ""
		})
	}
	finish := func(node int) {
		t.Helper()
		eventually(t, "all results", func() string { return batchfixture.Unfinished(c.Jobs(node)) })
	}
	during := func(fault string, kill func()) {
		t.Helper()
		add(fault+"-long", long, "until [ -e "+fault+" ]; do sleep 0.1; done")
		await(long, fault+"-long*.runs")
		add(fault+"-short", short, "true")
		await(short/5, fault+"-short*.runs")
		t.Log("killing:", fault)
		kill()
		check(os.WriteFile(filepath.Join(dir, fault), nil, 0o644))
		await(long, fault+"-long*.ended")
	}

	var leader int
	during("leader", func() { leader = c.Leader(); c.Kill(leader) })
	finish((leader + 1) % 3)
	c.Restart()

	during("agent", func() { check(mesos.KillAgent(0)) })
	check(mesos.RestartAgent(t.Context(), 0))
	finish(0)

	during("nodes", func() { c.Kill(0, 1, 2) })
	c.Restart()
	finish(0)

	for node := range 3 {
		jobs := c.Jobs(node)
		if len(jobs) != len(names) {
			t.Errorf("node %d has %d jobs, want %d", node, len(jobs), len(names))
		}
		for _, name := range names {
			runs, err := os.ReadFile(filepath.Join(dir, name+".runs"))
			check(err)
			if j := jobs[name]; j.Output != string(runs) || strings.Count(j.Output, "\n") != 1 || j.Failures != 0 {
				t.Errorf("node %d has %+v after the runs %q, want a single run, its output and no failures", node, j, runs)
			}
		}
	}
}
