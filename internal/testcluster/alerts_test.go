package testcluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fixture"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// scrapeEvery is the interval that the manual recommends.
const scrapeEvery = 15 * time.Second

// recording has the metrics of all nodes, as input for `promtool test rules`.
type recording struct {
	rules   string // only the metrics that they name are kept
	began   time.Time
	scrapes int
	series  map[string][]string
}

var sample = regexp.MustCompile(`(?m)^(\w+)(?:\{(.*)\})? (\S+)$`)

// scrape adds the current metrics, and waits for the next time to do so.
func (r *recording) scrape(c *testcluster.Cluster) {
	for _, n := range c.Nodes() {
		text := "up 0"
		if n.Up() {
			_, body, err := n.Get(c.Ctx(), "/metrics", true)
			c.Must(err)
			text = body + "\nup 1"
		}
		for _, parts := range sample.FindAllStringSubmatch(text, -1) {
			value, err := strconv.ParseFloat(parts[3], 64)
			c.Must(err)
			r.add(parts[1], fmt.Sprintf(`{job="ha-dispatcher",instance=%q,%s}`, n.ID, parts[2]), value)
		}
	}
	r.scrapes++
	for name, values := range r.series {
		if len(values) < r.scrapes {
			r.series[name] = append(values, "stale")
		}
	}
	time.Sleep(time.Until(r.began.Add(time.Duration(r.scrapes) * scrapeEvery)))
}

func (r *recording) add(name, labels string, value float64) {
	switch { // promtool's time starts at 0
	case !strings.Contains(r.rules, name):
		return
	case name == "process_start_time_seconds":
		value = 0
	case strings.HasSuffix(name, "_timestamp_seconds") && value > 0:
		value -= float64(r.began.Unix())
	}
	values := r.series[name+labels]
	for len(values) < r.scrapes {
		values = append(values, "_")
	}
	r.series[name+labels] = append(values, strconv.FormatFloat(value, 'f', -1, 64))
}

// expect returns the test that exactly these alerts have been pending or firing so far.
func (r *recording) expect(alerts ...string) map[string]any {
	samples := []any{}
	for _, alert := range alerts {
		samples = append(samples, map[string]any{"labels": fmt.Sprintf(`{alertname="HaDispatcher%s"}`, alert), "value": 1})
	}
	at := time.Duration(r.scrapes-1) * scrapeEvery
	return map[string]any{"expr": "group by (alertname) (count_over_time(ALERTS[1d]))", "eval_time": at.String(), "exp_samples": samples}
}

// In virtual time no machine stalls, so a healthy cluster must not raise a single alert.
func TestRealPromtoolFindsNoAlertUntilANodeDies(t *testing.T) {
	promtool := fixture.Require(t, func() (string, error) {
		path, err := exec.LookPath("promtool")
		if err != nil {
			err = &fixture.UnavailableError{Name: "promtool", Missing: "no promtool", Remedy: "apt-get install prometheus"}
		}
		return path, err
	})
	dir := t.TempDir()
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		rules, err := os.ReadFile("../../docs/monitoring/alerts.yml")
		h.Must(err)
		leader := h.WaitReady()
		_, err = clientOf(t, h.Cluster).SetSchedule(h.Ctx(), "often", scheduled("@every 5s"), "")
		h.Must(err)
		time.Sleep(scrapeEvery)
		r := &recording{rules: string(rules), began: time.Now(), series: make(map[string][]string)}
		for i := range 10 {
			app := fmt.Sprint("app", i)
			h.register(application(app))
			h.scale(app, 1)
			r.scrape(h.Cluster)
			h.ok("DELETE", "/v1/apps/"+app, nil, nil)
			h.WaitDriverState(h.Submit(leader, testcluster.Submission{Key: fmt.Sprint("d", i), Command: "true"}), fsm.DriverFinished)
			r.scrape(h.Cluster)
		}
		healthy := r.expect()
		h.Others(leader)[0].Crash()
		for range 4 {
			r.scrape(h.Cluster)
		}
		h.Must(r.write(dir, healthy, r.expect("NodeDown", "NodeUnhealthy", "NoRedundancy")))
	})
	if out, err := exec.Command(promtool, "test", "rules", filepath.Join(dir, "test.yml")).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

func (r *recording) write(dir string, tests ...any) error {
	var input []any
	for series, values := range r.series {
		input = append(input, map[string]string{"series": series, "values": strings.Join(values, " ")})
	}
	test, err := json.Marshal(map[string]any{
		"rule_files": []string{"alerts.yml"}, "evaluation_interval": scrapeEvery.String(),
		"tests": []any{map[string]any{"interval": scrapeEvery.String(), "input_series": input, "promql_expr_test": tests}},
	})
	return errors.Join(err,
		os.WriteFile(filepath.Join(dir, "alerts.yml"), []byte(r.rules), 0o600), os.WriteFile(filepath.Join(dir, "test.yml"), test, 0o600))
}
