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
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// pySpark is a driver in client mode, usually testdata/sumjob.py.
type pySpark struct {
	t   *testing.T
	dir string // of its notes
	cmd *exec.Cmd
	out testutil.ProcessStreams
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
			if err != nil {
				p.t.Errorf("%s of executor %s: got the error %v (%s), want none\n%s", file, e.ID, err, answer.Status, text)
			} else if answer.StatusCode != http.StatusOK {
				p.t.Errorf("%s of executor %s: got the status %s, want 200\n%s", file, e.ID, answer.Status, text)
			} else if !strings.Contains(string(text), want) {
				p.t.Errorf("%s of executor %s: want %q in this text:\n%s", file, e.ID, want, text)
			}
		}
	}
}

// notebook is testdata/notebook.py, whose jobs give up after one failure of a task.
type notebook struct {
	*pySpark
	cells int
}

func openNotebook(t *testing.T, c *cluster, spark *sparkfixture.Spark, conf ...string) *notebook {
	t.Helper()
	dir := t.TempDir()
	conf = append(conf, "spark.executor.instances=1", "spark.task.maxFailures=1", "spark.driver.extraJavaOptions=-XX:TieredStopAtLevel=1",
		"spark.jars="+c.plugin()+","+spark.AppJar())
	return &notebook{pySpark: runSpark(t, c, spark, dir, conf, "testdata/notebook.py", dir)}
}

// begin evaluates an expression. The function that it returns waits for the result.
func (n *notebook) begin(expression string) func() string {
	n.t.Helper()
	n.cells++
	cell, answer := filepath.Join(n.dir, fmt.Sprint("cell-", n.cells)), filepath.Join(n.dir, fmt.Sprint("answer-", n.cells))
	if err := os.WriteFile(cell+".new", []byte(expression), 0o600); err != nil {
		n.t.Fatal(err)
	}
	if err := os.Rename(cell+".new", cell); err != nil {
		n.t.Fatal(err)
	}
	return func() string {
		n.t.Helper()
		var text []byte
		eventually(n.t, expression, func() string {
			var err error
			if text, err = os.ReadFile(answer); err != nil {
				return err.Error()
			}
			return ""
		})
		return string(text)
	}
}

func (n *notebook) want(expression, part string) {
	n.t.Helper()
	if got := n.begin(expression)(); !strings.Contains(got, part) {
		n.t.Errorf("%s: %s\nwant %q", expression, got, part)
	}
}

// works runs a job.
func (n *notebook) works(after string) {
	n.t.Helper()
	if got := n.begin("sc.parallelize(range(10), 2).sum()")(); got != "45" {
		n.t.Errorf("after %s: %s", after, got)
	}
}

// blamed runs two jobs whose tasks end their executor.
func (n *notebook) blamed() {
	n.t.Helper()
	const blamed = "exited caused by one of the running tasks"
	n.want("sc.parallelize([0], 1)._jrdd.foreach(sc._jvm.hadispatcher.SparkPi.Exit())", blamed)
	n.want("sc.parallelize([0], 1).foreach(kill_jvm)", blamed)
}

// losesItsApplication checks that a session goes on when the cluster has ended or lost its application, and ends
// when an operator stops it. The cluster restores before.snap.
func (n *notebook) losesItsApplication(c *cluster) {
	t := n.t
	t.Helper()
	app := c.application(t, "the application", func(*api.AppStatus) bool { return true })
	sleeps(t, n.cmd.Process.Pid, func() {
		for i := range c.nodes() { // otherwise, the connection to the driver still works
			c.ready(t)
			if err := c.Signal(i, syscall.SIGTERM, true); err != nil {
				t.Fatal(err)
			}
			c.restart(t, i)
		}
		c.application(t, "the sleeping driver to be given up", func(a *api.AppStatus) bool { return a.ID == app.ID && a.Over() })
	})
	n.works("a long sleep")

	c.shell(t, "ha-dispatcher cluster snapshot restore before.snap --yes", true)
	c.application(t, "the driver to register again", func(a *api.AppStatus) bool { return a.ID != app.ID && a.State == api.AppRunning })
	n.works("the restore of a backup without it")

	app = c.application(t, "the application", func(*api.AppStatus) bool { return true })
	c.shell(t, "ha-dispatcher apps stop "+app.ID, true)
	n.want("stopped()", "stopped")
	n.want("spark.stop()", "None")
	n.works("an operator has stopped it")
}

// sleeps stops the processes of a group until something has happened.
func sleeps(t *testing.T, group int, happens func()) {
	t.Helper()
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGCONT} {
		if err := syscall.Kill(-group, signal); err != nil {
			t.Fatal(err)
		}
		if signal == syscall.SIGSTOP {
			happens()
		}
	}
}

func missing(path string) string {
	if _, err := os.Stat(path); err != nil {
		return err.Error()
	}
	return ""
}

// shuffleService is the external shuffle service on the host of the agents.
type shuffleService struct {
	t     *testing.T
	port  string
	pages string
}

func startShuffleService(t *testing.T, conf ...string) *shuffleService {
	t.Helper()
	addr, pages := netutil.ReserveAddr(t), netutil.ReserveAddr(t)
	s := &shuffleService{t: t, port: addr[strings.LastIndex(addr, ":")+1:], pages: "http://" + pages}
	args := []string{"shuffle-service", "--host", "127.0.0.1", "--port", s.port, "--webui-port", pages[strings.LastIndex(pages, ":")+1:], "--data-dir", t.TempDir()}
	for _, pair := range append([]string{"spark.shuffle.cleaner.interval=1s"}, conf...) {
		args = append(args, "--conf", pair)
	}
	cmd := fixture.Command(t.Context(), binary(t), args...)
	log, err := os.Create(filepath.Join(shortDir(t), "shuffle.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Cancel()
		_ = cmd.Wait()
	})
	eventually(t, "the shuffle service", func() string { return s.has("registered_apps", "0") })
	return s
}

// has returns "" if a metric of the service has a value, which is a regular expression.
func (s *shuffleService) has(metric, value string) string {
	r, err := http.Get(s.pages + "/metrics")
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	all, err := io.ReadAll(r.Body)
	if err != nil {
		return err.Error()
	}
	line := "ha_dispatcher_shuffle_" + metric + " "
	if regexp.MustCompile(`(?m)^` + line + value + `$`).Match(all) {
		return ""
	}
	return "no line " + line + value
}
