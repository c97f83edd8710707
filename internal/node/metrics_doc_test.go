package node_test

import (
	"io"
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/logging"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/metricsdoc"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
)

//go:generate go test -run ^TestTheReferenceOfMetricsIsUpToDate$ . -update

func TestTheReferenceOfMetricsIsUpToDate(t *testing.T) {
	cfg := single(t)
	cfg.Registry, cfg.Backends = prometheus.NewRegistry(), true
	cfg.Logger = slog.New(logging.NewHandler(io.Discard, slog.LevelInfo, false))
	n := start(t, cfg)
	testutil.WaitUntil(t, "the node to lead and try Mesos", func() bool { return n.LeaderStatus().Err != nil })
	_, err := framework.NewMetrics(cfg.Registry, "backend") // as the first application does
	assert.NoError(t, err)
	metricsdoc.Check(t, "../../docs/reference/metrics.md", metricsdoc.Part{
		Name: "node", Subjects: metricSubjects,
		Types: map[string]string{
			"ha_dispatcher_guarantee_longest_wait_seconds": "gauge",
			"ha_dispatcher_mesos_call_duration_seconds":    "histogram",
		},
		Omit: []string{"ha_dispatcher_raft"},
	}, cfg.Registry)
}

var metricSubjects = []metricsdoc.Subject{
	{
		Title: "Cluster health", Prefixes: []string{"cluster_", "certificate_", "tokens_", "log_"},
		Intro: "These metrics report what [`cluster health`](../operations.md#health) shows.",
	},
	{
		Title: "Drivers", Intro: "Every node knows about all drivers, so use `max` across the nodes.",
		Prefixes: []string{
			"waiting_", "launched_", "retry_", "finished_", "impossible_", "paused", "unplaced_", "deadlocked_", "queue_room", "agent_failed_",
			"agents_out_of_service",
		},
	},
	{
		Title: "Usage and limits", Prefixes: []string{"quota_"},
		Intro: "`kind` is `queue` or `user`. All nodes report the same values, so use `max`.\n" +
			"The 100 busiest queues and the 100 busiest users have their own series. " +
			"The others are added up in a series whose `name` is empty.",
	},
	{
		Title: "Costs", Prefixes: []string{"queue_", "user_"},
		Intro: "Only the leader increments these counters, so use `sum`. They miss periods without a leader, " +
			"which [`usage`](../operations.md#what-queues-and-users-cost) includes.",
	},
	{
		Title: "Guarantees and preemption", Prefixes: []string{"guarantee_", "preemption_", "claims"},
		Intro: "Every node reports the `guarantee_` gauges, so use `max`. Only the leader counts preemptions, so use `sum` for those.\n\n" +
			"- The gauges cover the 100 guaranteed queues with the longest waits. " +
			"The others are combined in a series whose `queue` is empty.\n" +
			"- `longest_wait_seconds` ignores a job if enough resources are already free for it, its driver is still starting, " +
			"or it needs more than the whole guarantee.\n" +
			"- `blocked_jobs` includes jobs that have not claimed any resources.\n" +
			"- In `executors_lost_total`, an empty `queue` stands for applications outside the declared queues.\n" +
			"- The `stage` of a [claim](../sharing.md#who-waits-for-whom) is `guaranteed`, `running`, `queued` or `growing`.",
	},
	{
		Title: "Schedules", Prefixes: []string{"schedule_"},
		Intro: "All nodes report the same values, so use `max`. A timestamp has no series until its event has happened.\n" +
			"With more than 1,000 schedules, series whose value is 0 are left out, except for the counters of missed and skipped runs.",
	},
	{
		Title: "Applications", Prefixes: []string{"host_", "backend_"},
		Intro: "These metrics cover the [applications](../applications.md) that get their executors from the nodes.\n" +
			"The `backend_` metrics appear once the node has run an application as the leader.",
	},
	{
		Title: "Mesos", Intro: "Only the leader subscribes to Mesos. In this table, metrics without `mesos_` in their name count only\n" +
			"drivers; for executors, see [Applications](#applications).",
		Prefixes: []string{"mesos_", "offers_", "kills_", "reconciled_", "statuses_", "status_", "launches_", "intent_"},
	},
	{
		Title: "Uploaded files and backups", Prefixes: []string{"uploaded_", "backup_"},
		Intro: "See [Uploaded files](../operations.md#uploaded-files) and [Back up](../runbooks.md#back-up).",
	},
	{Title: "HTTP requests", Prefixes: []string{"rest_"}, Intro: "Each node counts the requests that it handles itself."},
	{Title: "Replication", Prefixes: []string{"raftstore_"}, Intro: "`node` is the node that reports the metric."},
}
