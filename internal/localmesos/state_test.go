package localmesos_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	assert.NoError(t, err)
	resp, err := do(r)
	assert.NoError(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	assert.NoError(t, err)
	return resp.StatusCode, string(b)
}

func getJSON(t *testing.T, url string, into any) {
	t.Helper()
	status, body := get(t, url)
	if status != http.StatusOK {
		t.Fatalf("GET %s = %d %s, want 200", url, status, body)
	}
	if err := json.Unmarshal([]byte(body), into); err != nil {
		t.Fatalf("%s: %v in %s", url, err, body)
	}
}

func TestStateEndpointsDescribeAgentsFrameworksAndTasks(t *testing.T) {
	m, f := start(t, localmesos.Options{Agents: 2, Attributes: "rack:a;level:2;span:[1-5]", Resources: "cpus:4;mem:1000;cpus(eng):1;ports:[1-5]"})
	f.run(shell("t", "echo hello; "+forever))
	f.launch(shell("past", "true"))
	f.until("past", mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FINISHED)
	v := viewOf(t, m, "t")

	type task struct {
		ID, Name, State string
		SlaveID         string `json:"slave_id"`
		Statuses        []struct{ State string }
	}
	var state struct {
		Version string
		Slaves  []struct {
			ID, PID, Hostname string
			Active            bool
			Resources         map[string]any
			Used              map[string]any `json:"used_resources"`
			Reserved          map[string]any `json:"reserved_resources"`
			Attributes        map[string]any
		}
		Frameworks []struct {
			ID, Name  string
			Active    bool
			Tasks     []task
			Completed []task `json:"completed_tasks"`
		}
	}
	for _, path := range []string{"/state", "/master/state", "/master/state.json"} {
		getJSON(t, m.URL()+path, &state)
		if state.Version != "1.11.0" || len(state.Slaves) != 2 || len(state.Frameworks) != 1 {
			t.Fatalf("GET %s = %+v, want version 1.11.0, 2 agents and 1 framework", path, state)
		}
	}
	fw := state.Frameworks[0]
	if fw.ID != f.id || !fw.Active {
		t.Errorf("framework = %+v, want %s to be active", fw, f.id)
	}
	if len(fw.Tasks) != 1 || fw.Tasks[0].State != "TASK_RUNNING" || len(fw.Tasks[0].Statuses) != 2 {
		t.Errorf("tasks = %+v, want one in TASK_RUNNING with 2 statuses", fw.Tasks)
	}
	if len(fw.Completed) != 1 || fw.Completed[0].State != "TASK_FINISHED" {
		t.Errorf("completed tasks = %+v, want one in TASK_FINISHED", fw.Completed)
	}
	directories := map[string]string{}
	for _, s := range state.Slaves {
		if !s.Active {
			t.Errorf("agent = %+v, want it active", s)
		}
		if s.Attributes["rack"] != "a" || s.Attributes["level"] != 2.0 || s.Attributes["span"] != "[1-5]" {
			t.Errorf("attributes = %v, want rack a, level 2 and span [1-5]", s.Attributes)
		}
		if s.Resources["ports"] != "[1-5]" || s.Resources["cpus"] != 5.0 {
			t.Errorf("resources = %v, want ports [1-5] and 5 cpus", s.Resources)
		}
		if fmt.Sprint(s.Reserved["eng"]) != "map[cpus:1 disk:0 gpus:0 mem:0]" {
			t.Errorf("reserved for eng = %v, want 1 cpu and zeros for disk, gpus and mem", s.Reserved["eng"])
		}
		if s.ID == v.AgentID && s.Used["cpus"] != 0.1 {
			t.Errorf("used: %v", s.Used)
		}
		// Find a task's output like Mesos' own CLI.
		type frameworks []struct {
			Executors []struct{ ID, Directory string }
			Past      []struct{ ID, Directory string } `json:"completed_executors"`
		}
		var agent struct {
			Frameworks frameworks
			Past       frameworks `json:"completed_frameworks"`
		}
		getJSON(t, m.URL()+"/"+strings.TrimSuffix(s.PID, "@"+m.Addr())+"/state", &agent)
		for _, f := range slices.Concat(agent.Frameworks, agent.Past) {
			for _, e := range slices.Concat(f.Executors, f.Past) {
				directories[e.ID] = e.Directory
			}
		}
	}
	for _, task := range []string{"t", "past"} {
		if dir := viewOf(t, m, task).Sandbox; dir == "" || directories[task] != dir {
			t.Errorf("directory of %s: %q, want %q", task, directories[task], dir)
		}
	}
	var doc map[string]any
	for _, path := range []string{"/slaves", "/master/slaves", "/tasks", "/master/tasks", "/frameworks", "/master/frameworks", "/version", "/metrics/snapshot"} {
		getJSON(t, m.URL()+path, &doc)
	}
	assert.Equal(t, "the metric master/elected", doc["master/elected"], 1.0)
	assert.Equal(t, "the metric master/slaves_active", doc["master/slaves_active"], 2.0)
	for _, path := range []string{"/health", "/master/health"} {
		if status, _ := get(t, m.URL()+path); status != http.StatusOK {
			t.Errorf("GET %s = %d, want 200", path, status)
		}
	}
	for _, path := range []string{"/slave(9)/state", "/other/state", "/nothing"} {
		if status, _ := get(t, m.URL()+path); status != http.StatusNotFound {
			t.Errorf("GET %s = %d, want 404", path, status)
		}
	}
}

func TestSandboxFilesCanBeReadAndListed(t *testing.T) {
	dir := t.TempDir()
	m, f := start(t, localmesos.Options{WorkDir: dir})
	outside := filepath.Join(t.TempDir(), "outside")
	assert.NoError(t, os.WriteFile(outside, []byte("secret"), 0o644))
	f.launch(shell("t", "printf 0123456789; ln -s "+outside+" link"))
	f.until("t", mesos.TASK_STARTING, mesos.TASK_RUNNING, mesos.TASK_FINISHED)
	v := viewOf(t, m, "t")
	latest := filepath.Join(filepath.Dir(v.Sandbox), "latest", "stdout")
	virtual := "/frameworks/" + f.id + "/executors/t/runs/latest/stdout"
	for _, c := range []struct {
		path, query string
		status      int
		data        string
		offset      int
	}{
		{v.Sandbox + "/stdout", "&offset=0", 200, "0123456789", 0},
		{latest, "&offset=3&length=4", 200, "3456", 3},
		{virtual, "&offset=8", 200, "89", 8},
		{latest, "", 200, "", 10},
		{latest, "&offset=-1", 200, "", 10},
		{latest, "&offset=99", 200, "", 99},
		{latest, "&offset=x", 400, "", 0},
		{latest, "&length=-7", 400, "", 0},
		{v.Sandbox, "&offset=0", 400, "", 0},
		{"", "", 400, "", 0},
		{v.Sandbox + "/nothing", "", 404, "", 0},
		{"/etc/passwd", "&offset=0", 404, "", 0},
		{v.Sandbox + "/../../../../../../../../../../etc/passwd", "&offset=0", 404, "", 0},
		{"/frameworks/../../../etc/passwd", "&offset=0", 404, "", 0},
		{v.Sandbox + "/link", "&offset=0", 400, "", 0},
	} {
		status, body := get(t, m.URL()+"/files/read?path="+url.QueryEscape(c.path)+c.query)
		if status != c.status {
			t.Errorf("read %s%s = %d %s, want status %d", c.path, c.query, status, body, c.status)
			continue
		}
		var got struct {
			Data   string
			Offset int
		}
		if status == 200 && (json.Unmarshal([]byte(body), &got) != nil || got.Data != c.data || got.Offset != c.offset) {
			t.Errorf("read %s%s = %s, want %q at offset %d", c.path, c.query, body, c.data, c.offset)
		}
	}
	var list []struct {
		Path string
		Size int
	}
	getJSON(t, m.URL()+"/files/browse?path="+url.QueryEscape(v.Sandbox), &list)
	if len(list) != 3 || list[2].Path != v.Sandbox+"/stdout" || list[2].Size != 10 {
		t.Errorf("files in the sandbox = %+v, want 3, the last one stdout with 10 bytes", list)
	}
	if status, body := get(t, m.URL()+"/files/download?path="+url.QueryEscape(latest)); status != 200 {
		t.Errorf("the status of the download: got %d (%q), want 200", status, body)
	} else if body != "0123456789" {
		t.Errorf("the downloaded file: got %q, want 0123456789", body)
	}
	for call, want := range map[string]string{
		`{"type":"READ_FILE","read_file":{"path":"` + virtual + `","offset":3,"length":4}}`:        `{"read_file":{"data":"MzQ1Ng==","size":10},"type":"READ_FILE"}`,
		`{"type":"READ_FILE","read_file":{"path":"` + virtual + `","offset":9223372036854775807}}`: `{"read_file":{"data":"","size":10},"type":"READ_FILE"}`,
		`{"type":"READ_FILE","read_file":{"path":"/etc/passwd","offset":0}}`:                       "",
	} {
		r, err := http.Post(m.URL()+"/slave(1)/api/v1", "application/json", strings.NewReader(call))
		assert.NoError(t, err)
		body, _ := io.ReadAll(r.Body)
		r.Body.Close()
		if got := strings.TrimSpace(string(body)); got != want {
			t.Errorf("call %s = %d %s, want %s", call, r.StatusCode, got, want)
		}
	}
}
