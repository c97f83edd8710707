package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/localmesos"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/node"
	"github.com/ha-dispatcher/ha-dispatcher/internal/sparkconf"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// single returns the configuration of a single-node cluster without a reachable
// Mesos.
func single(t *testing.T) node.Config {
	return node.Config{
		ID: "n1", DataDir: filepath.Join(t.TempDir(), "n1"), RaftAddr: "n1", Peers: []node.Peer{{ID: "n1", Raft: "n1"}},
		Transport: &raftstore.MemNetwork{}, RESTAddr: "127.0.0.1:0", WebUIAddr: "127.0.0.1:0", Master: netutil.ReserveAddr(t),
		Spark: sparkconf.New(nil), Env: env(nil),
		Logger: slog.New(slog.DiscardHandler), Version: "test",
	}
}

func env(variables map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) { v, set := variables[name]; return v, set }
}

// refused returns the error with which a node does not start.
func refused(t *testing.T, cfg node.Config) error {
	t.Helper()
	n, err := node.Start(t.Context(), cfg)
	if err == nil {
		n.Crash()
		t.Fatalf("the node started with %+v, want an error", cfg)
	}
	return err
}

func start(t *testing.T, cfg node.Config) *node.Node {
	t.Helper()
	n, err := node.Start(t.Context(), cfg)
	assert.NoError(t, err)
	t.Cleanup(func() {
		if err := n.Close(context.Background()); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return n
}

func get(t *testing.T, url string) (int, string) {
	t.Helper()
	return do(t, http.MethodGet, url, "")
}

func do(t *testing.T, method, url, body string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	assert.NoError(t, err)
	req.Close = true // no connection outlives the test
	resp, err := http.DefaultClient.Do(req)
	assert.NoError(t, err)
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	assert.NoError(t, err)
	return resp.StatusCode, string(raw)
}

const create = `{"action":"CreateSubmissionRequest","appArgs":[],"appResource":"","clientSparkVersion":"3.5.1","environmentVariables":{},` +
	`"sparkProperties":{"spark.app.name":"d","spark.mesos.dispatcher.command":"true"}}`

// TestWithoutMesosANodeIsHealthyButNotReady checks that the node serves, and reports what is missing
// in terms that Spark's clients know.
func TestWithoutMesosANodeIsHealthyButNotReady(t *testing.T) {
	cfg := single(t)
	n := start(t, cfg)
	var body string
	testutil.WaitUntil(t, "readyz to tell why", func() bool {
		var status int
		status, body = get(t, n.WebURL()+"/readyz")
		if status != http.StatusServiceUnavailable {
			t.Fatalf("readyz: got %d %s, want 503", status, body)
		}
		return strings.Contains(body, "connection refused")
	})
	if !strings.Contains(body, "not subscribed to mesos at "+cfg.Master) {
		t.Errorf("readyz: got %s, want it to contain %q", body, "not subscribed to mesos at "+cfg.Master)
	}
	if status, body := get(t, n.WebURL()+"/healthz"); status != http.StatusOK {
		t.Errorf("healthz: got %d %s, want 200", status, body)
	}
	testutil.WaitUntil(t, "readiness apart from Mesos", func() bool {
		var status int
		status, body = get(t, n.WebURL()+"/readyz?exclude=mesos")
		return status == http.StatusOK
	})
	if !strings.Contains(body, "up to date") {
		t.Errorf("readyz without Mesos: got %s, want a check of the state", body)
	}
	for path, method := range map[string]string{
		"/v1/submissions/create": http.MethodPost, "/v1/submissions/kill/driver-1": http.MethodPost, "/v1/submissions/status/driver-1": http.MethodGet,
	} {
		text := ""
		if strings.HasSuffix(path, "create") {
			text = create
		}
		status, body := do(t, method, n.RESTURL()+path, text)
		var answer api.SubmissionResponse
		if err := json.Unmarshal([]byte(body), &answer); err != nil {
			t.Fatalf("%s: %v in %s", path, err, body)
		}
		if status != http.StatusOK || answer.Success || answer.Message != "Scheduler is not ready to take requests" {
			t.Errorf("%s: got %d %s, want 200 and a refusal because the scheduler is not ready", path, status, body)
		}
	}
}

// Clients of any port use the memory and the open files of the whole node.
func TestAllPortsHaveTheLimitsOfTheRESTPort(t *testing.T) {
	cfg := single(t)
	cfg.PprofAddr = "127.0.0.1:0"
	n := start(t, cfg)
	for _, url := range []string{n.RESTURL() + "/v1/drivers", n.WebURL(), n.PprofURL() + "/"} {
		if status, _ := get(t, url+"?"+strings.Repeat("x", 100<<10)); status != http.StatusRequestHeaderFieldsTooLarge {
			t.Errorf("%s: status %d for a request of 100 KiB", url, status)
		}
	}
}

// TestANodeBecomesReadyWhenMesosStarts starts Mesos on the configured port after a while.
func TestANodeBecomesReadyWhenMesosStarts(t *testing.T) {
	cfg := single(t)
	n := start(t, cfg)
	testutil.WaitUntil(t, "the first failure", func() bool { return n.LeaderStatus().Err != nil })
	localmesos.ForTest(t, localmesos.Options{Addr: cfg.Master})
	testutil.WaitUntil(t, "ready", func() bool {
		status, _ := get(t, n.WebURL()+"/readyz")
		return status == http.StatusOK
	})
	if status, body := do(t, http.MethodPost, n.RESTURL()+"/v1/submissions/create", create); status != 200 || !strings.Contains(body, `"success" : true`) {
		t.Errorf("got %d %s, want 200 with %q", status, body, `"success" : true`)
	}
	n.Crash()
}

func TestStartFailsIfAPortIsInUse(t *testing.T) {
	for _, which := range []string{"REST", "web"} {
		t.Run(which, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			assert.NoError(t, err)
			defer ln.Close()
			cfg := single(t)
			if which == "REST" {
				cfg.RESTAddr = ln.Addr().String()
			} else {
				cfg.WebUIAddr = ln.Addr().String()
			}
			err = refused(t, cfg)
			if !errors.Is(err, node.ErrPortInUse) || !strings.Contains(err.Error(), ln.Addr().String()) {
				t.Errorf("got %v, want ErrPortInUse with %q", err, ln.Addr().String())
			}
			if _, err := os.Stat(cfg.DataDir); err == nil {
				t.Error("a node that could not start left data behind")
			}
		})
	}
}

// TestStartRefusesAnInvalidConfiguration checks that all errors are reported at once.
func TestStartRefusesAnInvalidConfiguration(t *testing.T) {
	cfg := single(t)
	cfg.Spark = sparkconf.New(map[string]string{
		"spark.mesos.maxDrivers": "many", "spark.mesos.cluster.retry.wait.max": "-3", "spark.mesos.rejectOfferDuration": "soon",
		"spark.mesos.dispatcher.queue.fast": "very",
	})
	err := refused(t, cfg)
	for _, key := range []string{"spark.mesos.maxDrivers", "spark.mesos.cluster.retry.wait.max", "spark.mesos.rejectOfferDuration", "spark.mesos.dispatcher.queue.fast"} {
		if !strings.Contains(err.Error(), key) {
			t.Errorf("got %v, want an error that names %s", err, key)
		}
	}
	for name, spoil := range map[string]func(*node.Config){
		"no master":             func(c *node.Config) { c.Master = "" },
		"master without a host": func(c *node.Config) { c.Master = "zk://" },
		"REST without a port":   func(c *node.Config) { c.RESTAddr = "127.0.0.1" },
		"REST open to all":      func(c *node.Config) { c.RESTAddr = "0.0.0.0:0" },
		"pages in the clear":    func(c *node.Config) { c.WebUIAddr = "0.0.0.0:0" },
		"profiles for everyone": func(c *node.Config) { c.PprofAddr = ":0" },
		"profiles, no port":     func(c *node.Config) { c.PprofAddr = "127.0.0.1" },
		"not among the peers":   func(c *node.Config) { c.Peers = []node.Peer{{ID: "n2", Raft: "n2"}} },
		"a peer twice":          func(c *node.Config) { c.Peers = append(c.Peers, c.Peers[0]) },
		"strange id":            func(c *node.Config) { c.ID = "n 1"; c.Peers[0].ID = "n 1" },
		"secret, no principal":  func(c *node.Config) { c.Spark = sparkconf.New(map[string]string{"spark.mesos.secret": "x"}) },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := single(t)
			spoil(&cfg)
			t.Log(refused(t, cfg))
		})
	}
}

// TestWithoutALeaderReadyzSaysWhatItWaitsFor starts only one of two nodes. It serves, and reports what it
// is waiting for.
func TestWithoutALeaderReadyzSaysWhatItWaitsFor(t *testing.T) {
	cfg := single(t)
	cfg.Peers = append(cfg.Peers, node.Peer{ID: "n2", Raft: "n2"})
	n := start(t, cfg)
	testutil.WaitUntil(t, "what it waits for", func() bool {
		status, body := get(t, n.WebURL()+"/readyz")
		return status == http.StatusServiceUnavailable && strings.Contains(body, "n2 does not answer")
	})
}

func TestCloseAndCrashAreSafeAfterClose(t *testing.T) {
	n, err := node.Start(t.Context(), single(t))
	assert.NoError(t, err)
	for range 2 {
		if err := n.Close(context.Background()); err != nil {
			t.Errorf("close: %v", err)
		}
	}
	n.Crash()
	select {
	case <-n.Done():
	default:
		t.Error("Done is open after Close")
	}
}
