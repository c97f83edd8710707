//go:build linux

package e2e_test

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/base/port"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/dev/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

// lastMissed exists only once a schedule has missed or skipped a run.
const lastMissed = "ha_dispatcher_schedule_last_missed_timestamp_seconds"

func requirePrometheus(t *testing.T, program string) string {
	t.Helper()
	return fixture.Require(t, func() (string, error) {
		path, err := exec.LookPath(program)
		if err != nil {
			return "", &fixture.UnavailableError{Name: "promtool", Missing: "no " + program, Remedy: "apt-get install prometheus"}
		}
		return path, nil
	})
}

// monitor starts a Prometheus as the manual describes, but with shorter intervals. It returns the address.
func (c *cluster) monitor(t *testing.T, program string) string {
	t.Helper()
	const manual = "../../../docs/operations.md"
	c.shell(t, block(t, manual, "test -s prometheus.token")+"cp certs/ca.pem .", true)
	conf := strings.ReplaceAll(block(t, manual, "global:"), "15s", "1s")
	for i, n := range c.Info().Nodes {
		conf = strings.Replace(conf, fmt.Sprintf("h%d:8081", i+1), strings.TrimPrefix(n.WebUI, "https://"), 1)
	}
	for name, text := range map[string]string{"prometheus.yml": conf, "alerts.yml": monitoringFile(t, "alerts.yml")} {
		if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	addr := port.Addr(t)
	cmd := fixture.Command(t.Context(), program, "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", "--log.level=warn", "--web.listen-address="+addr)
	cmd.Dir, cmd.Stderr = c.dir, t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	return addr
}

func TestRealPrometheusAlertsOnlyWhenSomethingIsWrong(t *testing.T) {
	t.Parallel()
	program := requirePrometheus(t, "prometheus")
	// The fixture has no token, so it cannot tell when these nodes are ready.
	c := start(t, byTheDocuments(t, devcluster.Options{DataDir: shortDir(t), NodeArgs: []string{"--auth-reads"}, Awaiting: true}, "127.0.0.0/8"))
	c.shell(t, "until ha-dispatcher cluster health; do sleep 0.1; done", true)
	addr, u := c.monitor(t, program), c.user(t)
	reader := newUser(t)
	await := func(series int, query string) {
		t.Helper()
		eventually(t, query, func() string {
			var reply struct{ Data struct{ Result []any } }
			err := reader.get(t.Context(), "http://"+addr+"/api/v1/query?query="+url.QueryEscape(query), &reply)
			if err != nil || len(reply.Data.Result) != series {
				return fmt.Sprintf("got %v, error %v, want %d series", reply.Data.Result, err, series)
			}
			return ""
		})
	}
	await(3, "ha_dispatcher_cluster_can_lose_nodes == 1")
	await(3, "instance:ha_dispatcher_entries_behind")
	await(0, "ALERTS")
	began := time.Now()

	c.shell(t, "ha-dispatcher schedule set often --cron '@every 5s' --overlap allow -- --command true", true)
	for _, id := range []string{"ends", "stays"} {
		body := fmt.Sprintf(`{"id": %q, "name": "notebook", "sparkVersion": "3.5.1", "sparkHome": %q,
			"driverUrl": "spark://CoarseGrainedScheduler@%s", "properties": {"spark.executor.instances": "0"}}`, id, c.dir, port.Addr(t))
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, c.rest(0)+"/v1/apps", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/json")
		r, err := u.do(req)
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
	}
	await(3, `ha_dispatcher_host_applications{state="RUNNING"} == 2`)
	c.shell(t, "ha-dispatcher apps stop ends; for i in 1 2 3 4 5; do ha-dispatcher submit --wait --command true; done", true)
	await(3, "ha_dispatcher_schedule_last_success_timestamp_seconds")
	await(3, `ha_dispatcher_host_applications{state="STOPPED"} offset 3s == 1`) // the rules have seen it too
	now := time.Now()
	since := fmt.Sprintf("[%dms] @ %.3f", now.Sub(began).Milliseconds(), float64(now.UnixMilli())/1000)
	// These alerts depend on the machine's speed. TestRealPromtoolFindsNoAlertUntilANodeDies checks them in virtual time.
	const ofStalls = "HaDispatcher(Node.*|NoLeader|NoRedundancy|NotSubscribed|NothingCommitted|DiskStalls|RunsMissed)"
	await(0, fmt.Sprintf("count_over_time(ALERTS{alertname!~%q}%s)", ofStalls, since))
	c.shell(t, "ha-dispatcher schedule set slow --cron '@every 1s' --overlap forbid -- --command 'sleep 5'", true)
	await(1, `ALERTS{alertname="HaDispatcherRunsMissed", schedule="slow"}`)
	var leader int
	health := c.shell(t, "ha-dispatcher cluster health", true)
	for i, n := range c.Info().Nodes {
		if strings.Contains(health, "leader "+n.ID) {
			leader = i
		}
	}
	dead, other := c.Info().Nodes[leader].ID, c.Info().Nodes[(leader+1)%3].ID
	c.shell(t, "echo damaged > certs/"+other+"/node.pem", true)
	if err := c.Kill(leader); err != nil {
		t.Fatal(err)
	}
	await(1, `ALERTS{alertname="HaDispatcherNodeWarning", member="`+other+`"}`)
	await(1, `ALERTS{alertname="HaDispatcherNodeUnhealthy", member="`+dead+`"}`)
	await(1, `ALERTS{alertname="HaDispatcherNoRedundancy"}`)
	await(0, `ALERTS{severity="critical"}`)
}
