package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

// airflowInstallation is a running Airflow with our operator, and the DAGs in testdata/airflow.
type airflowInstallation struct {
	home, python, url string
	token             string // for the cluster
	env               []string
	http              *http.Client
	database          airflowDatabase
	requesting        sync.Mutex // Airflow sets up its models on first use, which fails if two requests do it at once
}

// airflowWithPostgreSQL returns a Python with Airflow and its drivers for the database.
func airflowWithPostgreSQL(ctx context.Context) (string, error) {
	return pythonWith(ctx, "airflow", airflow[0], slices.Concat(airflow, []string{"psycopg2-binary==2.9.13", "asyncpg==0.32.0"}))
}

// startAirflow starts an API server and a scheduler, but no triggerer.
func startAirflow(t *testing.T, python string, c *cluster) *airflowInstallation {
	t.Helper()
	address := netutil.ReserveAddr(t)
	a := &airflowInstallation{home: shortDir(t), python: python, url: "http://" + address, database: startAirflowDatabase(t)}
	a.http = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: waitTimeout}
	t.Cleanup(func() { a.killTasks(t) })
	a.env = append(os.Environ(),
		"PATH="+filepath.Dir(binary(t))+":"+filepath.Dir(python)+":"+os.Getenv("PATH"),
		"PYTHONPATH="+filepath.Join(a.home, "packages"),
		"PYTHONDONTWRITEBYTECODE=",
		"SPT_NOENV=1", // or Airflow's process titles overwrite the environment, by which killTasks finds them
		"AIRFLOW_HOME="+a.home,
		"AIRFLOW__API__BASE_URL="+a.url,
		"AIRFLOW__CORE__LOAD_EXAMPLES=false",
		"AIRFLOW__CORE__PARALLELISM=16",
		"AIRFLOW__CORE__DAGBAG_IMPORT_TIMEOUT=180",
		"AIRFLOW__CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS=true",
		"AIRFLOW__DATABASE__SQL_ALCHEMY_CONN="+a.database.url(),
		"AIRFLOW__DATABASE__SQL_ALCHEMY_MAX_OVERFLOW=-1",  // the API server deadlocks if its requests use up the pool
		"AIRFLOW__SCHEDULER__USE_ROW_LEVEL_LOCKING=false", // or the scheduler drops a worker's exit while the task's row is locked
		"AIRFLOW__CORE__FERNET_KEY=",                      // so that a stored token would be visible
		"AIRFLOW__SCHEDULER__ALLOWED_RUN_ID_PATTERN=.*",
		"AIRFLOW__SCHEDULER__TASK_INSTANCE_HEARTBEAT_TIMEOUT=60",
		"AIRFLOW__SCHEDULER__TRIGGER_TIMEOUT_CHECK_INTERVAL=3",
		"AIRFLOW__TRIGGERER__TRIGGERER_HEALTH_CHECK_THRESHOLD=15",
		"AIRFLOW__WORKERS__EXECUTION_API_TIMEOUT=60",
	)
	a.connect(t, c)
	a.writeDAGs(t)
	a.run(t, "-m", "pip", "install", "--no-deps", "--target", filepath.Join(a.home, "packages"), "../../../tools/airflow")
	a.run(t, "-m", "airflow", "db", "migrate")
	host, number, _ := strings.Cut(address, ":")
	a.start(t, "api-server", "--host", host, "--port", number)
	a.run(t, "-m", "airflow", "dags", "reserialize")
	a.start(t, "scheduler", "--skip-serve-logs")
	eventuallyInAirflow(t, "Airflow to know the manual's DAG", func() string {
		if err := a.request(t.Context(), http.MethodGet, "/dags/reports", nil, nil); err != nil {
			return err.Error()
		}
		return ""
	})
	return a
}

// connect gives Airflow a token: in a Connection for the operator, and in variables for the plain command.
func (a *airflowInstallation) connect(t *testing.T, c *cluster) {
	t.Helper()
	c.shell(t, "ha-dispatcher token create airflow --role submit > airflow.token", true)
	a.token = strings.TrimSpace(c.shell(t, "cat airflow.token", true))
	servers := c.rest(0) + "," + c.rest(1) + "," + c.rest(2)
	connection, err := json.Marshal(map[string]any{
		"conn_type": "ha_dispatcher",
		"host":      strings.ReplaceAll(servers, "https://", ""),
		"password":  a.token,
		"extra":     map[string]string{"ca": c.ca},
	})
	assert.NoError(t, err)
	a.env = append(a.env,
		"AIRFLOW_CONN_HA_DISPATCHER_DEFAULT="+string(connection),
		"HA_DISPATCHER_SERVERS="+servers,
		"HA_DISPATCHER_CA="+c.ca,
		"HA_DISPATCHER_TOKEN_FILE="+filepath.Join(c.dir, "airflow.token"),
	)
}

func (a *airflowInstallation) writeDAGs(t *testing.T) {
	t.Helper()
	assert.NoError(t, os.CopyFS(filepath.Join(a.home, "dags"), os.DirFS("testdata/airflow")))
	page, err := os.ReadFile("../../../docs/workflows.md")
	assert.NoError(t, err)
	examples := regexp.MustCompile("(?s)```python\n(.*?)```").FindAllSubmatch(page, -1)
	if len(examples) != 2 {
		t.Fatalf("the manual has %d examples in Python, want one with the operator and one with the command", len(examples))
	}
	assert.NoError(t, os.WriteFile(filepath.Join(a.home, "dags", "reports.py"), examples[0][1], 0o600))
	assert.NoError(t, os.WriteFile(filepath.Join(a.home, "bash_example.py"), examples[1][1], 0o600))
}

// run runs Python to its end.
func (a *airflowInstallation) run(t *testing.T, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := fixture.Command(ctx, a.python, args...)
	cmd.Env = a.env
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("python %s has failed: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// start starts a component of Airflow in a process group of its own, and returns the group.
func (a *airflowInstallation) start(t *testing.T, args ...string) (group int) {
	t.Helper()
	log, err := os.OpenFile(filepath.Join(a.home, args[0]+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	assert.NoError(t, err)
	defer log.Close()
	cmd := fixture.Command(t.Context(), a.python, append([]string{"-m", "airflow"}, args...)...)
	cmd.Dir = a.home
	cmd.Env = a.env
	cmd.Stdout = log
	cmd.Stderr = log
	assert.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return cmd.Process.Pid
}

// killTasks kills what a failed test leaves of this Airflow's tasks, which have their own process groups.
func (a *airflowInstallation) killTasks(t *testing.T) {
	t.Helper()
	all, err := testutil.Processes()
	assert.NoError(t, err)
	for _, p := range all {
		if strings.Contains(p.Env, "AIRFLOW_HOME="+a.home) {
			_ = syscall.Kill(p.PID, syscall.SIGKILL)
		}
	}
}

// request calls Airflow's REST API.
func (a *airflowInstallation) request(ctx context.Context, method, path string, body map[string]any, into any) error {
	raw, err := json.Marshal(body)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, method, a.url+"/api/v2"+path, bytes.NewReader(raw))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	a.requesting.Lock()
	defer a.requesting.Unlock()
	resp, err := a.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	raw, err = io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s: HTTP %d: %s", method, path, resp.StatusCode, raw)
	}
	if err != nil || into == nil {
		return err
	}
	return json.Unmarshal(raw, into)
}

// eventuallyInAirflow is eventually with longer pauses, because requests are expensive for Airflow.
func eventuallyInAirflow(t *testing.T, what string, problem func() string) {
	t.Helper()
	eventually(t, what, func() string {
		p := problem()
		if p != "" {
			pause(t.Context(), 2*time.Second)
		}
		return p
	})
}

// airflowDatabase is a PostgreSQL that listens only on a socket in dir. With SQLite, concurrent writes deadlock Airflow's API server.
type airflowDatabase struct{ bin, dir string }

// nobody runs the database if the test runs as root, which PostgreSQL refuses.
const nobody = 65534

func findPostgreSQL() (string, error) {
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if err != nil || len(found) == 0 {
		return "", &fixture.UnavailableError{Name: "airflow", Missing: "PostgreSQL", Remedy: "install Debian's package postgresql"}
	}
	return filepath.Dir(found[0]), nil
}

func startAirflowDatabase(t *testing.T) airflowDatabase {
	t.Helper()
	d := airflowDatabase{bin: fixture.Require(t, findPostgreSQL), dir: shortDir(t)}
	if os.Getuid() == 0 {
		assert.NoError(t, os.Chown(d.dir, nobody, nobody))
	}
	if out, err := d.command(t, "initdb", "--no-sync", "--username=airflow", "--encoding=UTF8", "--locale=C").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	server := d.command(t, "postgres", "--fsync=off", "--listen_addresses=", "--unix_socket_directories="+d.dir)
	server.Cancel = func() error { return server.Process.Signal(syscall.SIGQUIT) } // so that it ends its children
	assert.NoError(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	eventually(t, "PostgreSQL", func() string {
		if out, err := d.command(t, "pg_isready").CombinedOutput(); err != nil {
			return fmt.Sprintf("%v: %s", err, out)
		}
		return ""
	})
	return d
}

func (d airflowDatabase) url() string { return "postgresql+psycopg2://airflow@/postgres?host=" + d.dir }

func (d airflowDatabase) command(t *testing.T, program string, args ...string) *exec.Cmd {
	cmd := fixture.Command(t.Context(), filepath.Join(d.bin, program), args...)
	cmd.Dir = d.dir
	cmd.Env = append(os.Environ(), "PGDATA="+d.dir, "PGHOST="+d.dir, "PGUSER=airflow", "PGDATABASE=postgres")
	if os.Getuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	return cmd
}

// airflowRunID breaks any command that lets a shell interpret it.
const airflowRunID = `it's "run $(exit 1); ü +1`

// airflowTask is the task "report" of a DAG in testdata/airflow/dags.py, with its job.
type airflowTask struct {
	airflow  *airflowInstallation
	way, dag string
}

func (a *airflowInstallation) task(way, scenario string) airflowTask {
	return airflowTask{airflow: a, way: way, dag: way + "_" + scenario}
}

func (k airflowTask) file(name string) string {
	return filepath.Join(k.airflow.home, "jobs", k.dag, name)
}

func (k airflowTask) runPath() string { return "/dagRuns/" + url.PathEscape(airflowRunID) }

func (k airflowTask) path() string { return k.runPath() + "/taskInstances/report" }

func (k airflowTask) call(t *testing.T, method, path string, body map[string]any, into any) {
	t.Helper()
	assert.NoError(t, k.airflow.request(t.Context(), method, "/dags/"+k.dag+path, body, into))
}

func (k airflowTask) trigger(t *testing.T) {
	t.Helper()
	assert.NoError(t, os.MkdirAll(k.file(""), 0o755))
	k.call(t, http.MethodPost, "/dagRuns", map[string]any{"dag_run_id": airflowRunID, "logical_date": nil}, nil)
}

func (k airflowTask) clear(t *testing.T) {
	t.Helper()
	body := map[string]any{"dag_run_id": airflowRunID, "task_ids": []string{"report"}, "dry_run": false, "only_failed": false}
	k.call(t, http.MethodPost, "/clearTaskInstances", body, nil)
}

// exit lets the job's nth start end with a code.
func (k airflowTask) exit(t *testing.T, n, code int) {
	t.Helper()
	if k.way == "deferred" {
		k.awaitDeferrals(t, n)
	}
	assert.NoError(t, os.WriteFile(k.file(fmt.Sprint("exit-", n)), []byte(strconv.Itoa(code)), 0o600))
}

// pids reads a file of process ids, if it exists.
func (k airflowTask) pids(t *testing.T, name string) (pids []int) {
	t.Helper()
	raw, err := os.ReadFile(k.file(name))
	if !errors.Is(err, fs.ErrNotExist) {
		assert.NoError(t, err)
	}
	for word := range strings.FieldsSeq(string(raw)) {
		pid, err := strconv.Atoi(word)
		assert.NoError(t, err)
		pids = append(pids, pid)
	}
	return pids
}

// awaitState waits for a state of the task or its DAG run. The latter has no tries.
func (k airflowTask) awaitState(t *testing.T, path, state string, try int) {
	t.Helper()
	eventuallyInAirflow(t, fmt.Sprintf("%s to be %s in try %d", k.dag, state, try), func() string {
		var got struct {
			State string `json:"state"`
			Try   int    `json:"try_number"`
		}
		k.call(t, http.MethodGet, path, nil, &got)
		if got.State == state && got.Try == try {
			return ""
		}
		if got.State == "failed" || got.State == "success" {
			t.Fatalf("%s ended as %s in try %d, want %s in try %d", k.dag, got.State, got.Try, state, try)
		}
		return fmt.Sprintf("it is %q in try %d", got.State, got.Try)
	})
}

// awaitLogs waits until n of a try's logs have a text. The worker writes one log, and each triggerer another.
func (k airflowTask) awaitLogs(t *testing.T, try, n int, text string) {
	t.Helper()
	pattern := fmt.Sprintf("%s/logs/dag_id=%s/*/*/attempt=%d.log*", k.airflow.home, k.dag, try)
	eventuallyInAirflow(t, fmt.Sprintf("%q in %s", text, pattern), func() string {
		logs, err := filepath.Glob(pattern)
		assert.NoError(t, err)
		found := 0
		for _, path := range logs {
			raw, err := os.ReadFile(path)
			assert.NoError(t, err)
			if strings.Contains(string(raw), text) {
				found++
			}
		}
		if found < n {
			return fmt.Sprintf("%d logs have it, want %d", found, n)
		}
		return ""
	})
}

// awaitDeferrals waits until the scheduler has seen n workers exit after deferring the task. If a trigger fires before that,
// Airflow can mistake the exit for that of the resumed task, and fail it.
func (k airflowTask) awaitDeferrals(t *testing.T, n int) {
	t.Helper()
	deferral := regexp.MustCompile("TaskInstance Finished: dag_id=" + k.dag + ", .* state=deferred,")
	eventuallyInAirflow(t, fmt.Sprintf("deferral %d of %s", n, k.dag), func() string {
		log, err := os.ReadFile(filepath.Join(k.airflow.home, "scheduler.log"))
		assert.NoError(t, err)
		if len(deferral.FindAll(log, n)) < n {
			return "the scheduler has not seen it"
		}
		return ""
	})
}

// awaitWatching waits until a try watches the job's nth start.
func (k airflowTask) awaitWatching(t *testing.T, try, n int) {
	t.Helper()
	if k.way != "deferred" {
		k.awaitLogs(t, try, 1, fmt.Sprint("standard output of start ", n))
		return
	}
	k.awaitDeferrals(t, n)
	k.awaitLogs(t, try, 1, "Waiting for driver-")
	eventuallyInAirflow(t, "the job of "+k.dag, func() string {
		if len(k.pids(t, "starts")) < n {
			return "it has not started"
		}
		return ""
	})
}

// succeeds checks that the task succeeds in a try, and how often its job has started by then.
func (k airflowTask) succeeds(t *testing.T, try, starts int) {
	t.Helper()
	k.awaitState(t, k.path(), "success", try)
	k.ran(t, starts)
}

// ran checks how often the job has started, that no two copies ran at once, and that all have ended.
func (k airflowTask) ran(t *testing.T, want int) {
	t.Helper()
	starts := k.pids(t, "starts")
	if len(starts) != want {
		t.Fatalf("the job of %s started %d times, want %d", k.dag, len(starts), want)
	}
	if _, err := os.Stat(k.file("overlapped")); err == nil {
		t.Fatalf("two copies of the job of %s ran at once", k.dag)
	}
	eventuallyInAirflow(t, "the end of the job of "+k.dag, func() string {
		if testutil.IsAlive(starts[want-1]) {
			return "it is running"
		}
		return ""
	})
}

// airflow are the packages for Airflow's operator for Spark, without those for notebooks.
var airflow = []string{"apache-airflow-core==3.3.2", "apache-airflow-task-sdk==1.3.2", "apache-airflow-providers-common-compat==1.23.1", "tenacity"}
