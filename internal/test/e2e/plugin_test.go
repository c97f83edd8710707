package e2e_test

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/logbuffer"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/realmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
)

// pySpark is a driver in client mode, usually testdata/sumjob.py.
type pySpark struct {
	t   *testing.T
	dir string // of its notes
	cmd *exec.Cmd
	out logbuffer.Streams
	end chan struct{}
}

func runPySpark(t *testing.T, c *cluster, spark *sparkfixture.Spark, tasks int, conf ...string) *pySpark {
	t.Helper()
	dir := t.TempDir()
	return runSpark(t, c, spark, dir, conf, "testdata/sumjob.py", dir, strconv.Itoa(tasks))
}

// runSpark is runPySpark for any application, with its arguments.
func runSpark(t *testing.T, c *cluster, spark *sparkfixture.Spark, dir string, conf []string, app ...string) *pySpark {
	t.Helper()
	p := &pySpark{t: t, dir: dir, end: make(chan struct{})}
	var nodes []string
	for i := range c.nodes() {
		if c.Running(i) {
			nodes = append(nodes, cmp.Or(c.uplinks[i], address(c.rest(i))))
		}
	}
	if c.ca != "" {
		conf = append(conf, "spark.mesos.dispatcher.client.ca="+c.ca, "spark.mesos.dispatcher.client.tokenFile="+c.tokens())
	}
	args := []string{"--master", "spark+mesos://" + strings.Join(nodes, ",")}
	for _, pair := range append([]string{
		"spark.jars=" + c.plugin(), "spark.ui.enabled=false", "spark.driver.host=127.0.0.1", "spark.executor.memory=600m",
		"spark.executor.extraJavaOptions=-XX:TieredStopAtLevel=1", "spark.executorEnv.JAVA_HOME=" + spark.JavaHome(),
		"spark.executorEnv.SPARK_LOCAL_IP=127.0.0.1", "spark.driver.extraJavaOptions=-Djava.io.tmpdir=" + t.TempDir(),
		"spark.executorEnv.TEST_CLUSTER=" + c.dir, // by which they are found, whatever Mesos they are on
	}, conf...) {
		args = append(args, "--conf", pair)
	}
	p.cmd = spark.Command(t.Context(), append(args, app...)...)
	p.out.Capture(p.cmd)
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { _ = p.cmd.Wait(); close(p.end) }()
	t.Cleanup(func() {
		p.kill()
		if t.Failed() {
			t.Logf("the driver said:\n%s", &p.out)
		}
	})
	return p
}

// plugin returns where Spark finds the plug-in. It cannot fetch it from nodes with a CA of their own.
func (c *cluster) plugin() string {
	if c.ca != "" {
		return "../../../backend/sparkplugin/ha-dispatcher-spark.jar"
	}
	return c.up() + "/spark/ha-dispatcher-spark.jar"
}

// kill ends the driver by kill -9.
func (p *pySpark) kill() {
	_ = p.cmd.Cancel()
	<-p.end
}

// note leaves a file for the driver.
func (p *pySpark) note(name string) {
	p.t.Helper()
	if err := os.WriteFile(filepath.Join(p.dir, name), nil, 0o600); err != nil {
		p.t.Fatal(err)
	}
}

// done waits until so many tasks are.
func (p *pySpark) done(n int) {
	p.t.Helper()
	eventually(p.t, fmt.Sprint(n, " tasks"), func() string {
		notes, err := filepath.Glob(filepath.Join(p.dir, "done-*"))
		if err != nil || len(notes) < n {
			return fmt.Sprint(len(notes), " are done", err)
		}
		return ""
	})
}

// ended waits for the end of the driver, and returns its exit code and what it printed.
func (p *pySpark) ended() (code int, output string) {
	p.t.Helper()
	eventually(p.t, "the driver to end", func() string {
		select {
		case <-p.end:
			return ""
		default:
			return "it runs"
		}
	})
	return p.cmd.ProcessState.ExitCode(), p.out.String()
}

// executors returns the processes of Spark's executors, by executor id.
func (c *cluster) executors(t *testing.T) map[string]int {
	t.Helper()
	pids := make(map[string]int)
	for _, p := range processesOf(t, c.dir) {
		words := strings.Fields(p)
		for i, w := range words {
			if w == "--executor-id" {
				pids[words[i+1]], _ = strconv.Atoi(words[0])
			}
		}
	}
	return pids
}

// application waits until the latest application is as it should be.
func (c *cluster) application(t *testing.T, what string, as func(*api.AppStatus) bool) (app api.AppStatus) {
	t.Helper()
	u := c.user(t)
	eventually(t, what, func() string {
		var list api.AppList
		err := errors.New("no node answers")
		for i := 0; i < c.nodes() && err != nil; i++ {
			err = u.get(t.Context(), c.rest(i)+"/v1/apps", &list)
		}
		if err != nil || len(list.Applications) == 0 {
			return fmt.Sprint("no application: ", err)
		}
		if app = list.Applications[len(list.Applications)-1]; !as(&app) {
			return fmt.Sprintf("%+v", app)
		}
		return ""
	})
	return app
}

func (c *cluster) noExecutors(t *testing.T) {
	t.Helper()
	eventually(t, "all executors to end", func() string {
		if left := c.executors(t); len(left) > 0 {
			return fmt.Sprint(left)
		}
		return ""
	})
}

// maintain announces that all agents go down in half an hour, waits until no executor is
// left, and calls it off.
func (c *cluster) maintain(t *testing.T) {
	t.Helper()
	schedule := func(begin time.Time) {
		if err := realmesos.ScheduleMaintenance(t.Context(), c.Info().Mesos.URL, begin); err != nil {
			t.Fatal(err)
		}
	}
	schedule(time.Now().Add(30 * time.Minute))
	c.noExecutors(t)
	schedule(time.Time{})
}

// logs waits for two executors on the executors page of Spark's UI, and reads what it links to.
func (p *pySpark) logs(ui string) {
	p.t.Helper()
	u := newUser(p.t)
	var apps []struct{ ID string }
	if err := u.get(p.t.Context(), ui+"/api/v1/applications", &apps); err != nil {
		p.t.Fatal(err)
	}
	var executors []struct {
		ID           string
		ExecutorLogs map[string]string
	}
	eventually(p.t, "the driver and two executors in Spark's UI", func() string {
		executors = nil
		if err := u.get(p.t.Context(), ui+"/api/v1/applications/"+apps[0].ID+"/executors", &executors); err != nil || len(executors) != 3 {
			return fmt.Sprintf("got %+v, error %v", executors, err)
		}
		return ""
	})
	for _, e := range executors {
		for file, want := range map[string]string{"stdout": "", "stderr": "CoarseGrainedExecutorBackend"} {
			if e.ID == "driver" {
				continue
			}
			answer, err := http.Get(e.ExecutorLogs[file])
			if err != nil {
				p.t.Fatalf("%s of executor %s: %v", file, e.ID, err)
			}
			text, err := io.ReadAll(answer.Body)
			answer.Body.Close()
			if err != nil || answer.StatusCode != http.StatusOK || !strings.Contains(string(text), want) {
				p.t.Errorf("%s of executor %s: %s %v\n%s", file, e.ID, answer.Status, err, text)
			}
		}
	}
}

// A job of PySpark 3.5 loses all executors to a maintenance, the leader of the cluster,
// whose jar it was started with, and an executor, and its user does not notice. Where the agents have no Spark, it says so.
func TestRealPySpark3OutlivesTheLeaderAndAnExecutorOnEachMesos(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	onEachMesos(t, func(t *testing.T, opts devcluster.Options) {
		c := start(t, opts)
		c.ready(t)
		lost := runPySpark(t, c, spark, 4, "spark.mesos.executor.home=/no/spark")
		if code, output := lost.ended(); code == 0 || !strings.Contains(output, "Spark was not found there") {
			t.Errorf("without Spark on the agents the driver ended with %d:\n%s", code, output)
		}

		ui := port.Addr(t)
		job := runPySpark(t, c, spark, 80, "spark.ui.enabled=true", "spark.ui.port="+ui[strings.LastIndex(ui, ":")+1:])
		job.note("enough")
		job.note("hold") // Spark's UI ends with the job
		job.done(10)
		job.logs("http://" + ui)
		if n := len(c.executors(t)); n != 2 {
			t.Errorf("%d executors; without a wish there are 2", n)
		}
		if err := os.Remove(filepath.Join(job.dir, "hold")); err != nil {
			t.Fatal(err)
		}
		c.maintain(t)
		job.done(40)
		leader := c.ready(t)
		if err := c.Signal(leader, syscall.SIGKILL, true); err != nil {
			t.Fatal(err)
		}
		for id, pid := range c.executors(t) {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
				t.Errorf("executor %s: %v", id, err)
			}
			break
		}
		code, output := job.ended()
		if want := fmt.Sprintln("sum", 80*79/2); code != 0 || strings.Count(output, want) != 1 {
			t.Errorf("exit code %d; wanted %q:\n%s", code, want, output)
		}
		c.application(t, "the end of the application", (*api.AppStatus).Over)
		c.noExecutors(t)
	})
}

// PySpark 4 asks for executors when it has work, and lets them go. When its driver dies,
// its application ends.
func TestRealPySpark4ScalesItsExecutorsAndEndsWithItsDriver(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require4(t)
	c := start(t, devcluster.Options{})
	c.ready(t)
	job := runPySpark(t, c, spark, 30, "spark.dynamicAllocation.enabled=true", "spark.dynamicAllocation.shuffleTracking.enabled=true",
		"spark.dynamicAllocation.maxExecutors=2", "spark.dynamicAllocation.executorIdleTimeout=2s", "spark.mesos.driver.failoverTimeout=15")
	job.done(30)
	c.application(t, "the idle executors to be let go", func(a *api.AppStatus) bool { return a.Live == 0 })
	if err := os.Remove(filepath.Join(job.dir, "done-0")); err != nil {
		t.Fatal(err)
	}
	job.note("again")
	job.done(30)
	killed := time.Now()
	job.kill()
	if output := job.out.String(); !strings.Contains(output, fmt.Sprintln("sum", 30*29/2)) {
		t.Errorf("the sum is missing:\n%s", output)
	}
	app := c.application(t, "the end of the application", (*api.AppStatus).Over)
	c.noExecutors(t)
	var list api.AppExecutors
	if err := newUser(t).get(t.Context(), c.rest(0)+"/v1/apps/"+app.ID+"/executors", &list); err != nil {
		t.Fatal(err)
	}
	for _, e := range list.Executors {
		if e.LaunchedAt.After(killed) {
			t.Errorf("executor %s was launched for a dead driver", e.ID)
		}
	}
}
