package node_test

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
)

// registration returns the configuration with which a node with these
// properties would register.
func registration(t *testing.T, props map[string]string, change func(*node.Config)) (scheduler.Config, *node.Node) {
	t.Helper()
	cfg := single(t)
	cfg.Spark = sparkconf.New(props)
	seen := make(chan scheduler.Config, 100)
	cfg.TuneMesos = func(c *scheduler.Config) {
		if c.Gate != nil { // not the client with which the node checks its settings
			seen <- *c
		}
	}
	if change != nil {
		change(&cfg)
	}
	n := start(t, cfg)
	return <-seen, n
}

// The registration of Spark's dispatcher.
func TestTheFrameworkRegistersWithSparksSettings(t *testing.T) {
	t.Run("as upstream registers", func(t *testing.T) {
		got, n := registration(t, nil, func(c *node.Config) { c.User = "spark"; c.PublicHost = "public.example" })
		f := got.Framework
		assert.Equal(t, "Name", f.GetName(), "Spark Cluster")
		assert.Equal(t, "User", f.GetUser(), "spark")
		assert.Equal(t, "Checkpoint", f.GetCheckpoint(), true)
		assert.Equal(t, "FailoverTimeout", f.GetFailoverTimeout(), 2147483647.0)
		assert.Equal(t, "it has the ID that the cluster has committed", f.GetID().GetValue() != "", true)
		if url := f.GetWebUiURL(); url != n.WebURL() || !strings.HasPrefix(url, "http://public.example:") || strings.HasSuffix(url, ":0") {
			t.Errorf("got web UI %s, want %s, on public.example and with a real port", url, n.WebURL())
		}
		if diff := cmp.Diff([]string{"*"}, f.Roles); diff != "" {
			t.Errorf("mismatch (-want +got):\n%s", diff)
		}
		if got.Credentials.Principal() != "" {
			t.Errorf("got principal %q, want none", got.Credentials.Principal())
		}
	})
	t.Run("properties", func(t *testing.T) {
		got, _ := registration(t, map[string]string{
			"spark.mesos.dispatcher.webui.url": "https://ui.example/spark", "spark.mesos.role": "batch", "spark.mesos.gpus.max": "2",
			"spark.mesos.dispatcher.failoverTimeout": "7d", "spark.mesos.principal": "p", "spark.mesos.secret": "s",
		}, func(c *node.Config) { c.Name = "mine" })
		f := got.Framework
		gpus := false
		for _, c := range f.Capabilities {
			gpus = gpus || c.Type == mesos.FrameworkInfo_Capability_GPU_RESOURCES
		}
		assert.Equal(t, "WebUiURL", f.GetWebUiURL(), "https://ui.example/spark")
		assert.Equal(t, "Name", f.GetName(), "mine")
		assert.Equal(t, "GPU capability", gpus, true)
		assert.Equal(t, "FailoverTimeout", f.GetFailoverTimeout(), (7 * 24 * time.Hour).Seconds())
		if !cmp.Equal(f.Roles, []string{"batch"}) {
			t.Errorf("Roles = %q, want only batch", f.Roles)
		}
		assert.Equal(t, "Credentials.Principal", got.Credentials.Principal(), "p")
	})
	t.Run("principal of the environment", func(t *testing.T) {
		got, _ := registration(t, nil, func(c *node.Config) {
			c.Env = env(map[string]string{"SPARK_MESOS_PRINCIPAL": "env", "SPARK_MESOS_SECRET": "s"})
		})
		if got.Credentials.Principal() != "env" {
			t.Errorf("got %v, want the principal env", got.Credentials)
		}
	})
}

func TestTheRegistrationIsLogged(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	cfg := single(t)
	cfg.Master = m.Addr()
	var log testutil.LogBuffer
	cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	n := start(t, cfg)
	testutil.WaitUntil(t, "the registration", func() bool {
		id := n.State().Framework().ID
		return id != "" && strings.Contains(log.String(), `msg="subscribed to mesos"`) && strings.Contains(log.String(), "framework="+id)
	})
}

func TestAnOutageOfMesosIsLoggedOnce(t *testing.T) {
	cfg := single(t)
	var log testutil.LogBuffer
	cfg.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	start(t, cfg)
	for _, msg := range []string{`msg="not subscribed to Mesos, retrying"`, `msg="no node can reach mesos; this one remains the leader"`} {
		testutil.WaitUntil(t, "a second attempt", func() bool { return log.Contains("level=DEBUG " + msg) })
		if n := strings.Count(log.String(), "level=WARN "+msg); n != 1 {
			t.Errorf("got %d warnings with %s, want 1", n, msg)
		}
	}
}

// Invalid values are refused at the start, with the key, the value and what is
// allowed; each key once.
func TestPropertiesAreChecked(t *testing.T) {
	for key, c := range map[string]struct{ value, want string }{
		"spark.authenticate.secret": {"hunter2", "The MesosClusterDispatcher does not support authentication via spark.authenticate.secret.  " +
			"It is not currently possible to run jobs in cluster mode with authentication on."},
		"spark.deploy.recoveryMode":                                      {"FILESYSTEM", "NONE or ZOOKEEPER"},
		"spark.mesos.dispatcher.queue.A":                                 {"abc", "a number"},
		"spark.mesos.dispatcher.queue.default":                           {"1", "cannot be declared"},
		"spark.mesos.dispatcher.preemptGrace":                            {"31s", "between 0s and"},
		"spark.mesos.dispatcher.app.failoverTimeout":                     {"31d", "must be between"},
		"spark.mesos.maxDrivers":                                         {"0", "1 or more"},
		"spark.mesos.retainedDrivers":                                    {"2.5", "a whole number"},
		"spark.mesos.cluster.retry.wait.max":                             {"1m", "a whole number"},
		"spark.mesos.rejectOfferDuration":                                {"-1s", "ms, s, m"},
		"spark.mesos.fetcherCache.enable":                                {"yes", "true"},
		"spark.mesos.gpus.max":                                           {"-1", "0 or more"},
		"spark.mesos.role":                                               {"a b", "contains backspace or whitespace"},
		"spark.mesos.dispatcher.historyServer.url":                       {"javascript:1", "http://"},
		"spark.mesos.proxy.baseURL":                                      {"ftp://h", "http://"},
		"spark.mesos.principal.file":                                     {"/no/such/file", "/no/such/file"},
		"spark.mesos.dispatcher.driverDefault.spark.mesos.containerizer": {"rkt", "docker, mesos"},
		"spark.redaction.regex":                                          {"(", "a regular expression"},
	} {
		t.Run(key, func(t *testing.T) {
			cfg := single(t)
			cfg.Spark, cfg.Backends = sparkconf.New(map[string]string{key: c.value}), true
			assert.ErrorContains(t, cfg.Check(), c.want)
			err := refused(t, cfg)
			if !strings.Contains(err.Error(), key[strings.LastIndex(key, ".")+1:]) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("no %q in: %v", c.want, err)
			}
			if strings.Contains(err.Error(), "hunter2") || strings.Count(err.Error(), "\n") > 0 {
				t.Errorf("got %v, want one line without the secret", err)
			}
		})
	}
	t.Run("keys of submissions do not matter", func(t *testing.T) { // clients may use the same file
		cfg := single(t)
		cfg.Spark = sparkconf.New(map[string]string{"spark.mesos.containerizer": "rkt", "spark.mesos.coarse": "maybe", "spark.deploy.recoveryMode": "zookeeper"})
		start(t, cfg)
	})
}

// The log names keys that are unknown, replaced or without effect.
func TestPropertiesWithoutEffectAreLogged(t *testing.T) {
	cfg := single(t)
	cfg.Spark = sparkconf.New(map[string]string{
		"spark.mesos.maxDriver": "5", "spark.deploy.recoveryMode": "ZOOKEEPER", "spark.deploy.zookeeper.url": "z:2181",
		"spark.mesos.driver.labels": "a:b", "spark.mesos.maxDrivers": "5", "spark.other": "1",
		"spark.mesos.executor.home": "/opt/spark", "spark.mesos.dispatcher.driver.maxRunTime": "2h",
	})
	var log testutil.LogBuffer
	cfg.Logger = slog.New(slog.NewJSONHandler(&log, nil))
	n, err := node.Start(t.Context(), cfg)
	assert.NoError(t, err)
	assert.NoError(t, n.Close(t.Context()))
	got := map[string]string{}
	for _, line := range strings.Split(strings.TrimSpace(log.String()), "\n") {
		var record struct{ Level, Msg, Key, Why string }
		assert.NoError(t, json.Unmarshal([]byte(line), &record))
		if record.Msg == "property without effect" {
			got[record.Key] = record.Level + " " + record.Why
		}
	}
	for key, want := range map[string]string{
		"spark.mesos.maxDriver":     "WARN unknown property; did you mean spark.mesos.maxDrivers?",
		"spark.deploy.recoveryMode": "WARN this has no effect: ", "spark.deploy.zookeeper.url": "WARN this has no effect: ",
		"spark.mesos.driver.labels": "INFO only submissions", "spark.mesos.dispatcher.driver.maxRunTime": "WARN only submissions",
	} {
		if !strings.HasPrefix(got[key], want) {
			t.Errorf("%s: got %q, want %q", key, got[key], want)
		}
		delete(got, key)
	}
	if len(got) != 0 {
		t.Errorf("further keys: got %v, want none", got)
	}
}

const token = "anns-token-0123456789"

func tokens(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tokens")
	assert.NoError(t, os.WriteFile(path, []byte("ann:"+token+"\n"), 0o600))
	return path
}

// requireTokens turns on authentication with a token file. Jobs keep their user.
func requireTokens(cfg *node.Config, file string) {
	properties := maps.Clone(cfg.Spark.Map())
	if properties == nil {
		properties = map[string]string{}
	}
	if !sparkconf.TaskUser.IsSet(cfg.Spark) {
		properties[sparkconf.RunJobsAsNodeUser.Name] = "true"
	}
	cfg.REST.Auth.TokenFile, cfg.Spark = file, sparkconf.New(properties)
}

// It must be visible from outside that a node is running out of files or
// memory.
func TestMetricsIncludeProcessMetrics(t *testing.T) {
	_, body := get(t, start(t, single(t)).WebURL()+"/metrics")
	for _, name := range []string{"go_goroutines", "process_open_fds", "process_max_fds", "process_resident_memory_bytes"} {
		if !strings.Contains(body, "\n"+name+" ") {
			t.Errorf("no %s at /metrics", name)
		}
	}
}

// The port of the web UI shows its data only to those who may read the REST
// port, but anyone may ask for the node's health.
func TestPagesRequireReadAccess(t *testing.T) {
	cfg := single(t)
	requireTokens(&cfg, tokens(t))
	n := start(t, cfg)
	for path, want := range map[string]int{"/": 401, "/metrics": 401, "/driver?id=x": 401, "/cluster": 401, "/healthz": 200, "/readyz": 503} {
		if status, body := get(t, n.WebURL()+path); status != want {
			t.Errorf("%s: got %d %s, want %d", path, status, body, want)
		}
	}
	for path, want := range map[string]int{"/": 200, "/metrics": 200} {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, n.WebURL()+path, http.NoBody)
		req.SetBasicAuth("ann", token)
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		assert.NoError(t, err)
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s with a token: got %d, want %d", path, resp.StatusCode, want)
		}
	}
}

func TestOnlyOperatorsPauseQueuesOnThePages(t *testing.T) {
	cfg := single(t)
	requireTokens(&cfg, tokens(t))
	cfg.REST.Auth.AnonymousReads = true
	n := start(t, cfg)
	_, page := get(t, n.WebURL()+"/queues")
	assert.NotContains(t, page, "v1/quotas")
	assert.Contains(t, page, "Log in")
	status, body := do(t, http.MethodPost, n.WebURL()+"/v1/quotas", `{"queue":"default","paused":true}`)
	if status != http.StatusUnauthorized {
		t.Errorf("a pause without a token: got %d %s, want 401", status, body)
	}
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, n.WebURL()+"/queues", http.NoBody)
	req.SetBasicAuth("ann", token)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	assert.NoError(t, err)
	defer resp.Body.Close()
	if page, _ := io.ReadAll(resp.Body); !strings.Contains(string(page), "v1/quotas") {
		t.Errorf("an operator got no button:\n%s", page)
	}
}

// Profiles have a port of their own, with the same rules for who may read.
func TestProfilesHaveTheirOwnPort(t *testing.T) {
	cfg := single(t)
	requireTokens(&cfg, tokens(t))
	cfg.REST.Auth.AnonymousReads, cfg.PprofAddr = true, "127.0.0.1:0"
	n := start(t, cfg)
	if status, body := get(t, n.PprofURL()+"/goroutine?debug=1"); status != 200 || !strings.HasPrefix(body, "goroutine profile:") {
		t.Errorf("got %d %.100s, want 200 and a goroutine profile", status, body)
	}
	if status, _ := get(t, n.WebURL()+"/debug/pprof/"); status != 404 {
		t.Errorf("the pages' port: status %d", status)
	}
	cfg = single(t)
	requireTokens(&cfg, tokens(t))
	cfg.PprofAddr = "127.0.0.1:0"
	if status, _ := get(t, start(t, cfg).PprofURL()+"/heap"); status != 401 {
		t.Errorf("without the token that reading needs: status %d", status)
	}
}

// These submissions stop Spark's dispatcher, permanently or for half a minute.
// Here, they are refused at once, and the submissions before and after them
// run.
func TestPoisonSubmissionsDoNotBlockOthers(t *testing.T) {
	m := localmesos.ForTest(t, localmesos.Options{})
	cfg := single(t)
	cfg.Master = m.Addr()
	n := start(t, cfg)
	testutil.WaitUntil(t, "ready", func() bool {
		status, _ := get(t, n.WebURL()+"/readyz")
		return status == http.StatusOK
	})
	submit := func(t *testing.T, props map[string]string, args ...string) (int, api.SubmissionResponse) {
		t.Helper()
		all := map[string]string{"spark.app.name": "d", "spark.driver.memory": "32m", "spark.driver.memoryOverhead": "0",
			"spark.driver.cores": "0.1", "spark.mesos.dispatcher.command": "true"}
		maps.Copy(all, props)
		body, err := json.Marshal(map[string]any{"action": "CreateSubmissionRequest", "appArgs": append([]string{}, args...), "appResource": "", "mainClass": "",
			"clientSparkVersion": "3.5.1", "environmentVariables": map[string]string{}, "sparkProperties": all})
		assert.NoError(t, err)
		status, text := do(t, http.MethodPost, n.RESTURL()+"/v1/submissions/create", string(body))
		var answer api.SubmissionResponse
		if err := json.Unmarshal([]byte(text), &answer); err != nil {
			t.Fatalf("got %d %s, want JSON: %v", status, text, err)
		}
		return status, answer
	}
	good := func(t *testing.T) string {
		t.Helper()
		status, answer := submit(t, nil)
		if status != http.StatusOK || !answer.Success {
			t.Fatalf("got %d %+v, want 200 and success", status, answer)
		}
		return answer.SubmissionID
	}
	ids := []string{good(t)}
	for name, poison := range map[string]struct {
		props  map[string]string
		args   []string
		status int
		want   string
	}{
		"unknown queue":            {map[string]string{"spark.mesos.dispatcher.queue": "nosuch"}, nil, 400, "spark.mesos.dispatcher.queue"},
		"malformed constraint":     {map[string]string{"spark.mesos.driver.constraints": "os;zone:a"}, nil, 400, "spark.mesos.driver.constraints"},
		"argument of 900 kB":       {nil, []string{strings.Repeat("x", 900_000)}, 400, "at most"},
		"argument of 2 MB":         {nil, []string{strings.Repeat("x", 2_000_000)}, 400, "at most"},
		"argument of 12 MB":        {nil, []string{strings.Repeat("x", 12_000_000)}, 413, "exceeds"},
		"endless cores":            {map[string]string{"spark.driver.cores": "1e308"}, nil, 400, "spark.driver.cores"},
		"no memory":                {map[string]string{"spark.driver.memory": "0"}, nil, 400, "spark.driver.memory"},
		"overhead of another kind": {map[string]string{"spark.driver.memoryOverhead": "much"}, nil, 400, "spark.driver.memoryOverhead"},
		"malformed label":          {map[string]string{"spark.mesos.driver.labels": "a"}, nil, 400, "spark.mesos.driver.labels"},
		"secrets without places":   {map[string]string{"spark.mesos.driver.secret.names": "/a,/b", "spark.mesos.driver.secret.envkeys": "A"}, nil, 400, "spark.mesos.driver.secret"},
	} {
		t.Run(name, func(t *testing.T) {
			status, answer := submit(t, poison.props, poison.args...)
			if status != poison.status || answer.Success || !strings.Contains(answer.Message, poison.want) {
				t.Errorf("got %d %+v, want %d and a refusal with %q", status, answer, poison.status, poison.want)
			}
			ids = append(ids, good(t))
		})
	}
	for _, id := range ids {
		var state string
		testutil.WaitUntil(t, id+" to finish", func() bool {
			_, body := get(t, n.RESTURL()+"/v1/submissions/status/"+id)
			var answer api.SubmissionResponse
			assert.NoError(t, json.Unmarshal([]byte(body), &answer))
			state = fmt.Sprintf("%+v", answer)
			return answer.DriverState == "FINISHED"
		})
		if !strings.Contains(state, "TASK_FINISHED") {
			t.Errorf("%s: got %s, want it to contain %q", id, state, "TASK_FINISHED")
		}
	}
}
