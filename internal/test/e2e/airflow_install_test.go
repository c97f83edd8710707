package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/procs"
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
	address := port.Addr(t)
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
	all, err := procs.List()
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
