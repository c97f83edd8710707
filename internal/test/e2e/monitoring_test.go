//go:build linux

package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/internal/certs"
	"github.com/ha-dispatcher/ha-dispatcher/internal/devcluster"
	"github.com/ha-dispatcher/ha-dispatcher/internal/netutil"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
)

const monitoring = "../../../docs/monitoring/"

// queries returns the PromQL of the dashboard.
func queries(t *testing.T) (all []string) {
	t.Helper()
	data, err := os.ReadFile(monitoring + "grafana.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal(data, &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			all = append(all, target.Expr)
		}
	}
	return all
}

// A dashboard or an alert for a metric that no node has would be silent for ever.
func TestDashboardAndAlertsUseMetricsThatExist(t *testing.T) {
	t.Parallel()
	c := start(t, byTheDocuments(t, devcluster.Options{DataDir: shortDir(t), Agents: 1}, "127.0.0.0/8"))
	c.ready(t)
	c.onHost(t, 0, "ha-dispatcher schedule set nightly --cron '0 2 * * *' -- --command true") // some metrics are about schedules
	c.onHost(t, 0, "ha-dispatcher queue limit default --guaranteed-cores 1")
	// One metric is about agents whose launches keep failing. Jobs that fail on several agents would be blamed themselves.
	c.onHost(t, 0, `for name in one two three; do
		ha-dispatcher submit --name $name --conf spark.mesos.uris=/no/such/$name --command true
	done
	! ha-dispatcher status --wait one two three`)
	r, err := c.user(t).do(assert.Must(http.NewRequestWithContext(t.Context(), http.MethodGet, c.Info().Nodes[0].WebUI+"/metrics", nil)))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	metrics, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	alerts, err := os.ReadFile(monitoring + "alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	used := regexp.MustCompile(`\b(instance:)?(ha_dispatcher|process)_\w+`).FindAllString(string(alerts)+strings.Join(queries(t), "\n"), -1)
	slices.Sort(used)
	for _, name := range slices.Compact(used) {
		if strings.Contains(string(alerts), "record: "+name+"\n") || name == lastMissed || isOfAService(t, name) {
			continue
		}
		if !strings.Contains(string(metrics), "\n"+name+"{") && !strings.Contains(string(metrics), "\n"+name+" ") {
			t.Errorf("no node has %s", name)
		}
	}
}

// isOfAService reports whether the manual lists a metric among those that only a service on the library has.
func isOfAService(t *testing.T, metric string) bool {
	name := regexp.MustCompile(`^ha_dispatcher_raftstore_(?:outbox_)?(\w+?)(?:_bucket|_count)?$`).FindStringSubmatch(metric)
	tables := monitoringFile(t, "../library/services.md") + monitoringFile(t, "../library/outbox.md")
	return name != nil && regexp.MustCompile("(?m)^\\| [^|]*`"+name[1]+"`").MatchString(tables)
}

func TestEveryAlertFiresInATestOfTheRules(t *testing.T) {
	tests := monitoringFile(t, "alerts_test.yml")
	for _, m := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(monitoringFile(t, "alerts.yml"), -1) {
		if !regexp.MustCompile(`alertname: ` + m[1] + `\s+exp_alerts:\s+- `).MatchString(tests) {
			t.Errorf("no test in alerts_test.yml expects %s to fire", m[1])
		}
	}
}

func TestEveryAlertKeepsClustersApart(t *testing.T) {
	for _, labels := range regexp.MustCompile(`\b(by|on) \([^)]+\)`).FindAllString(monitoringFile(t, "alerts.yml"), -1) {
		if !strings.Contains(labels, "(job, cluster") {
			t.Errorf("alerts.yml has %q, want the labels to begin with job and cluster", labels)
		}
	}
}

func monitoringFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(monitoring + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestRealPrometheusAcceptsDashboardAndAlerts(t *testing.T) {
	t.Parallel()
	promtool := requirePrometheus(t, "promtool")
	var rules strings.Builder
	rules.WriteString("groups: [{name: dashboard, rules: [")
	for i, q := range queries(t) {
		q = strings.NewReplacer("$__rate_interval", "5m", "$job", "j").Replace(q)
		fmt.Fprintf(&rules, "{record: r%d, expr: %q},", i, q)
	}
	rules.WriteString("]}]\n")
	dashboard := filepath.Join(t.TempDir(), "dashboard.yml")
	if err := os.WriteFile(dashboard, []byte(rules.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"check", "rules", monitoring + "alerts.yml", dashboard},
		{"test", "rules", monitoring + "alerts_test.yml"},
	} {
		if out, err := exec.Command(promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %v: %v\n%s", args, err, out)
		}
	}
}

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
	c.shell(t, "cp certs/ca.pem .", true)
	conf := strings.ReplaceAll(block(t, manual, "global:"), "15s", "1s")
	for i, n := range c.Info().Nodes {
		conf = strings.Replace(conf, fmt.Sprintf("h%d:8081", i+1), strings.TrimPrefix(n.WebUI, "https://"), 1)
	}
	for name, text := range map[string]string{"prometheus.yml": conf, "alerts.yml": monitoringFile(t, "alerts.yml")} {
		if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	addr := netutil.ReserveAddr(t)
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
	const manual = "../../../docs/operations.md"
	dir := shortDir(t)
	create := fixture.Command(t.Context(), "bash", "-euc", block(t, manual, "test -s prometheus.token"))
	create.Dir = dir
	assert.NoError(t, create.Run())
	setting := strings.NewReplacer("conf = ", "", "/etc/ha-dispatcher", dir, "\n", "").
		Replace(block(t, manual, "conf = spark.mesos.dispatcher.metricsTokenFile"))
	c := start(t, byTheDocuments(t, devcluster.Options{DataDir: dir, Conf: []string{setting}}, "127.0.0.0/8"))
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
			"driverUrl": "spark://CoarseGrainedScheduler@%s", "properties": {"spark.executor.instances": "0"}}`, id, c.dir, netutil.ReserveAddr(t))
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

// Every node warns of the certificates of all nodes, even of one that is down. The command in a warning
// renews them without a restart.
func TestNodesWarnOfCertificatesThatExpireSoon(t *testing.T) {
	t.Parallel()
	c := start(t, byTheDocuments(t, devcluster.Options{DataDir: shortDir(t)}, "127.0.0.0/8"))
	c.ready(t)
	dir := filepath.Join(c.dir, "certs")
	health := func(warnings int) (out string) {
		t.Helper()
		eventually(t, fmt.Sprintf("%d warnings", warnings), func() string {
			out, _ = c.operate(t.Context(), binary(t), "ha-dispatcher cluster health")
			if strings.Count(out, "\nwarning: ") != warnings {
				return out
			}
			return ""
		})
		return out
	}
	health(0)
	ca := readCA(t, filepath.Join(dir, "ca"))
	var want []string
	for _, n := range c.Info().Nodes {
		u, err := url.Parse(n.REST)
		if err != nil {
			t.Fatal(err)
		}
		soon, err := ca.Issue(n.ID, []string{u.Hostname()}, time.Now().Add(5*time.Minute))
		file := filepath.Join(dir, n.ID, "node")
		if err := errors.Join(err, os.WriteFile(file+".key", soon.Key, 0o600), os.WriteFile(file+".pem", soon.Certificate, 0o600)); err != nil {
			t.Fatal(err)
		}
		want = append(want, "warning: "+n.ID+": "+file+".pem on "+u.Hostname()+" expires on ")
	}
	out := health(len(want))
	for _, w := range want {
		if !strings.Contains(out, w) {
			t.Errorf("no %q in\n%s", w, out)
		}
	}
	if err := c.Kill(2); err != nil {
		t.Fatal(err)
	}
	out = health(len(want))
	for _, renew := range regexp.MustCompile("'(ha-dispatcher tls create .*?)'").FindAllStringSubmatch(out, -1) {
		c.shell(t, renew[1], true)
	}
	health(1) // that of the node that is down
	c.restart(t, 2)
	health(0)
	c.allWell(t)
}

func readCA(t *testing.T, file string) *certs.Authority {
	t.Helper()
	cert, certErr := os.ReadFile(file + ".pem")
	key, keyErr := os.ReadFile(file + ".key")
	ca, err := certs.ReadAuthority(certs.Pair{Certificate: cert, Key: key})
	if err := errors.Join(certErr, keyErr, err); err != nil {
		t.Fatal(err)
	}
	return ca
}
