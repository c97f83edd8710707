package lint

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// libraryMetrics has the prefix of each file's metrics. Nodes don't have them, so docs/reference/metrics.md does not list them.
var libraryMetrics = map[string]string{
	"raftstore/internal/typed/metrics.go": "ha_dispatcher_raftstore_",
	"raftstore/internal/typed/usage.go":   "ha_dispatcher_raftstore_",
	"raftstore/outbox/metrics.go":         "ha_dispatcher_raftstore_outbox_",
}

// notMetrics only look like metrics.
var notMetrics = strings.Fields(`
	not_executed refused_download rejected_token max_grace_period run_tasks tcp_diag
	proxy_http_version client_max_body_size
	driver_failed driver_stuck application_failed application_stuck schedule_missed schedule_skipped
	ha_dispatcher ha_dispatcher_airflow ha_dispatcher_default ha_dispatcher_raft_*
	application_args bash_command conn_id default_deferrable driver_id driver_url env_vars execution_timeout java_class max_tries
	dagrun_timeout job_count kill_on_sigterm render_template_as_native_obj token_file ui_url`)

var (
	metricRow      = regexp.MustCompile("\\| `(ha_dispatcher_\\w+)` \\| (\\w+) \\|")
	declaredMetric = regexp.MustCompile(`(?:gauge|counter|histogram)\("(\w+)"`)
	fullMetric     = regexp.MustCompile(`ha_dispatcher_[\w*]+`)
	// shortMetric matches a code span that has a name without its prefix.
	shortMetric = regexp.MustCompile(`^([a-z]+(?:_[a-z]+)+)(?:$|[{ ])`)
)

func TestMetricsThatTheManualNamesExist(t *testing.T) {
	r := openRepository(t)
	known := newKnownMetrics(t, r)
	r.checkPages(t, "if it is not a metric of ours, add it to notMetrics", known.missing)
	checkPlanted(t, known.missing, map[string]string{
		"ha_dispatcher_quota_*, ha_dispatcher_status_commit_seconds_sum, `queue_room`, `failing_keys`": "",

		"```\nrate(ha_dispatcher_gone_total[5m])\n```": "ha_dispatcher_gone_total",
		"ha_dispatcher_queue_room_sum":                 "ha_dispatcher_queue_room_sum",
		"ha_dispatcher_gone_*":                         "ha_dispatcher_gone_*",
		"`queue_rooms{a=1}`":                           "queue_rooms",
	})
}

type knownMetrics []string

func newKnownMetrics(t *testing.T, r repository) (k knownMetrics) {
	t.Helper()
	for _, row := range metricRow.FindAllStringSubmatch(r.read(t, "docs/reference/metrics.md"), -1) {
		name := row[1]
		k = append(k, name)
		if row[2] == "histogram" {
			k = append(k, name+"_bucket", name+"_sum", name+"_count")
		}
	}
	for file, prefix := range libraryMetrics {
		for _, name := range captures(declaredMetric, r.read(t, file)) {
			k = append(k, prefix+name)
		}
	}
	return k
}

func (k knownMetrics) missing(text string) []string {
	names := fullMetric.FindAllString(text, -1)
	for _, span := range codeSpans(text) {
		names = append(names, captures(shortMetric, span)...)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), k.has)
}

func (k knownMetrics) has(name string) bool {
	pattern := name
	if strings.HasSuffix(name, "_") {
		pattern += "*"
	}
	return slices.Contains(notMetrics, name) || slices.ContainsFunc(k, func(metric string) bool {
		matches, _ := path.Match(pattern, metric)
		return matches || strings.HasSuffix(metric, "_"+name)
	})
}
