package e2e_test

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/sparkfixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

const airflowProvider = "apache-airflow-providers-apache-spark==6.3.4"

// Airflow must see the failure of a driver, and its polling must end.
func TestRealAirflowReportsTheOutcomesOfItsDrivers(t *testing.T) {
	t.Parallel()
	spark := sparkfixture.Require(t)
	python := fixture.Require(t, func() (string, error) { return airflowEnvironment(t.Context()) })
	home := t.TempDir()
	if err := os.Mkdir(filepath.Join(home, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	// The drivers need no JVM: their last argument is how they end.
	if err := os.WriteFile(filepath.Join(home, "bin", "spark-submit"), []byte("#!/bin/bash\nexit ${!#}\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	c := start(t, devcluster.Options{Conf: []string{"spark.home=" + home}})
	// Without this, spark-submit does not show the state of a driver.
	const deploy = "logger.deploy.name = org.apache.spark.deploy\nlogger.deploy.level = info\n"
	if err := os.WriteFile(filepath.Join(home, "log4j2.properties"), []byte(clientLog+deploy), 0o600); err != nil {
		t.Fatal(err)
	}
	node, err := url.Parse(c.rest(c.ready(t)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*waitTimeout)
	defer cancel()
	cmd := fixture.Command(ctx, python, "testdata/airflowtask.py", node.Port(), spark.AppJar())
	cmd.Env = append(spark.Env(), "AIRFLOW_HOME="+t.TempDir(), "SPARK_CONF_DIR="+home,
		"PATH="+filepath.Dir(spark.SubmitPath())+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	var got []string
	for _, line := range regexp.MustCompile(`(?m)^(succeeds|fails|forgotten|queued|killed).*`).FindAllString(string(out), -1) {
		got = append(got, regexp.MustCompile(`driver-[\d-]+`).ReplaceAllString(line, "ID"))
	}
	want := []string{
		"succeeds: success", "fails: Driver ID exited with status FAILED", "fails, two masters: Driver ID exited with status FAILED",
		"forgotten, one: Driver ID exited with status UNKNOWN", "forgotten, two: Driver ID exited with status UNKNOWN",
		"queued: active True", "killed: Driver ID exited with status KILLED",
	}
	diff := cmp.Diff(want, got)
	if diff != "" {
		t.Errorf("what Airflow reported (-want +got):\n%s\noutput:\n%s", diff, out)
	}
	if err != nil {
		t.Errorf("the Airflow script failed: %v\n%s", err, out)
	}
}

// airflowEnvironment returns a Python with Airflow's operator, installed once in half a minute.
func airflowEnvironment(ctx context.Context) (string, error) {
	return pythonWith(ctx, "airflow", airflowProvider, airflow, []string{"--no-deps", airflowProvider})
}

// airflowWays are the command of docs/workflows.md, and the operator without and with deferral.
var airflowWays = []string{"bash", "plain", "deferred"}

// airflowScenarios affect only their own task, so they run side by side. Each begins after its DAG was triggered.
var airflowScenarios = []struct {
	name string
	ways []string
	play func(airflowTask, *testing.T)
}{
	{"retry", airflowWays, airflowTask.failAndRetry},
	{"clear", airflowWays, airflowTask.clearRunningAndFinished},
	{"mark", airflowWays, airflowTask.markFailed},
	{"timeout", airflowWays, airflowTask.timeOut},
	{"worker", airflowWays, airflowTask.loseWorker},
	{"success", airflowWays, airflowTask.loseWorkerAfterSuccess},
	{"mapped", []string{"plain", "deferred"}, airflowTask.runMapped},
	{"sigterm", []string{"plain"}, airflowTask.leaveOnSIGTERM},
	{"several", []string{"plain", "deferred"}, airflowTask.runSeveralJobs},
}

// Airflow's own scheduler runs jobs on a cluster with TLS and tokens. The jobs count their starts.
func TestRealAirflowRunsEachJobOnce(t *testing.T) {
	python := fixture.Require(t, func() (string, error) { return airflowWithPostgreSQL(t.Context()) })
	c := start(t, byTheDocuments(t, devcluster.Options{DataDir: shortDir(t)}, "127.0.0.0/8"))
	c.ready(t)
	a := startAirflow(t, python, c)
	triggerer := a.start(t, "triggerer", "--skip-serve-logs")

	var playing sync.WaitGroup
	for _, scenario := range airflowScenarios {
		for _, way := range scenario.ways {
			k := a.task(way, scenario.name)
			playing.Go(func() {
				t.Run(k.dag, func(t *testing.T) {
					k.trigger(t)
					scenario.play(k, t)
				})
			})
		}
	}
	playing.Wait()
	t.Run("labels", func(t *testing.T) { a.task("plain", "retry").checkLabels(t, c, 2) })
	t.Run("leader", func(t *testing.T) { a.loseLeader(t, c) })
	t.Run("triggerer", func(t *testing.T) { a.loseTriggerers(t, triggerer) })
	a.checkTokenIsHidden(t)
}

func (k airflowTask) failAndRetry(t *testing.T) {
	k.exit(t, 1, 7)
	k.exit(t, 2, 0)
	k.succeeds(t, 2, 2)
	k.awaitLogs(t, 1, 1, "ended as FAILED")
	k.awaitLogs(t, 1, 1, "IllegalStateException: no input")
	k.awaitLogs(t, 2, 1, "standard output of start 2")
	k.awaitLogs(t, 2, 1, "standard error of start 2")
}

func (k airflowTask) clearRunningAndFinished(t *testing.T) {
	k.awaitWatching(t, 1, 1)
	k.clear(t)
	k.exit(t, 2, 0)
	k.succeeds(t, 2, 2)

	k.clear(t)
	k.exit(t, 3, 0)
	k.succeeds(t, 3, 3)
}

func (k airflowTask) markFailed(t *testing.T) {
	k.awaitWatching(t, 1, 1)
	k.call(t, http.MethodPatch, k.path(), map[string]any{"new_state": "failed"}, nil)
	k.ran(t, 1)
}

func (k airflowTask) timeOut(t *testing.T) {
	k.exit(t, 2, 0)
	k.succeeds(t, 2, 2)
}

// loseWorker kills the task's process and its supervisor, so that Airflow only notices the missing heartbeats.
// A deferrable task instead kills itself, just before it would defer.
func (k airflowTask) loseWorker(t *testing.T) {
	if k.way != "deferred" {
		k.awaitWatching(t, 1, 1)
		for _, pid := range k.pids(t, "worker") {
			assert.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	k.awaitWatching(t, 2, 1)
	k.exit(t, 1, 0)
	k.succeeds(t, 2, 1)
}

// The first try kills itself after the job has succeeded. That success counts for the retry, but not for a new DAG run with the same id.
func (k airflowTask) loseWorkerAfterSuccess(t *testing.T) {
	k.exit(t, 1, 0)
	k.succeeds(t, 2, 1)

	k.awaitState(t, k.runPath(), "success", 0)
	k.call(t, http.MethodDelete, k.runPath(), nil, nil)
	k.trigger(t)
	k.exit(t, 2, 0)
	k.succeeds(t, 2, 2)
}

func (k airflowTask) runMapped(t *testing.T) {
	k.exit(t, 2, 0) // first, because it waits for both deferrals
	k.exit(t, 1, 0)
	k.awaitState(t, k.runPath(), "success", 0)
	k.ran(t, 2)
}

// leaveOnSIGTERM signals the task's supervisor, as a deployment does. The retry attaches, and a clear still replaces the driver.
func (k airflowTask) leaveOnSIGTERM(t *testing.T) {
	k.awaitWatching(t, 1, 1)
	assert.NoError(t, syscall.Kill(k.pids(t, "worker")[0], syscall.SIGTERM))
	k.awaitWatching(t, 2, 1)
	k.awaitLogs(t, 2, 1, "attached to driver-")
	k.clear(t)
	k.exit(t, 2, 0)
	k.succeeds(t, 3, 2)
}

// runSeveralJobs has one task execute the operator several times: in a loop, or again after each deferral.
func (k airflowTask) runSeveralJobs(t *testing.T) {
	k.exit(t, 1, 0)
	k.exit(t, 2, 0)
	if k.way == "deferred" {
		k.succeeds(t, 1, 2)
		return
	}
	k.exit(t, 3, 0)
	k.succeeds(t, 3, 3)
	k.awaitLogs(t, 2, 1, "Job 2 of this task has not run")
}

func (a *airflowInstallation) loseLeader(t *testing.T, c *cluster) {
	for _, way := range airflowWays {
		a.task(way, "leader").trigger(t)
	}
	for _, way := range airflowWays {
		a.task(way, "leader").awaitWatching(t, 1, 1)
	}
	a.task("plain", "leader").checkLink(t, c)
	a.task("deferred", "leader").checkLink(t, c)
	a.checkTokenIsHidden(t)
	assert.NoError(t, c.Kill(c.ready(t)))
	for _, way := range airflowWays {
		a.task(way, "leader").exit(t, 1, 0)
	}
	for _, way := range airflowWays {
		a.task(way, "leader").succeeds(t, 1, 1)
	}
}

// The first triggerer stalls until a second has taken over. Then the second is killed.
func (a *airflowInstallation) loseTriggerers(t *testing.T, first int) {
	k := a.task("deferred", "triggerer")
	k.trigger(t)
	k.awaitWatching(t, 1, 1)
	assert.NoError(t, syscall.Kill(-first, syscall.SIGSTOP))
	second := a.start(t, "triggerer", "--skip-serve-logs")
	k.awaitLogs(t, 1, 2, "Waiting for driver-")
	assert.NoError(t, syscall.Kill(-first, syscall.SIGCONT))
	k.awaitLogs(t, 1, 1, "its task is still deferred")
	assert.NoError(t, syscall.Kill(-second, syscall.SIGKILL))
	k.exit(t, 1, 0)
	k.succeeds(t, 1, 1)
}

func (k airflowTask) checkLabels(t *testing.T, c *cluster, drivers int) {
	t.Helper()
	run := strings.NewReplacer(`"`, `""`, "'", `'\''`).Replace(airflowRunID) // a field of CSV, in the shell's single quotes
	out := c.shell(t, `ha-dispatcher list --quiet --label 'airflow.dag:`+k.dag+`,airflow.task:report,"airflow.run:`+run+`"'`, true)
	assert.Equal(t, "drivers with the labels of "+k.dag, strings.Count(out, "driver-"), drivers)
}

func (k airflowTask) checkLink(t *testing.T, c *cluster) {
	t.Helper()
	var got struct {
		Links map[string]string `json:"extra_links"`
	}
	k.call(t, http.MethodGet, k.path()+"/links", nil, &got)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, got.Links["Driver"], nil)
	assert.NoError(t, err)
	resp, err := c.user(t).do(req)
	assert.NoError(t, err)
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	assert.NoError(t, err)
	if !bytes.Contains(page, []byte(k.dag)) {
		t.Errorf("the link of %s, %s, does not lead to its driver:\n%s", k.dag, req.URL, page)
	}
}

// checkTokenIsHidden searches command lines, and Airflow's logs and database.
func (a *airflowInstallation) checkTokenIsHidden(t *testing.T) {
	t.Helper()
	all, err := testutil.Processes()
	assert.NoError(t, err)
	for _, p := range all {
		if strings.Contains(p.Command, a.token) {
			t.Error("the token is in the command line", p.Command)
		}
	}
	dump, err := a.database.command(t, "pg_dump", "--data-only").Output()
	assert.NoError(t, err)
	if bytes.Contains(dump, []byte(a.token)) {
		t.Error("the token is in Airflow's database")
	}
	assert.NoError(t, filepath.WalkDir(a.home, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		raw, err := os.ReadFile(path)
		if bytes.Contains(raw, []byte(a.token)) {
			t.Error("the token is in", path)
		}
		return err
	}))
}
