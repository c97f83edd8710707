package e2e_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/procs"
)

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
		if procs.Alive(starts[want-1]) {
			return "it is running"
		}
		return ""
	})
}
