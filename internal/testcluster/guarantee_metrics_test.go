package testcluster_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// metric returns the value of a series on a node, or 0 if the node doesn't have it.
func (b *burst) metric(n *testcluster.Node, series string) float64 {
	_, body, _ := n.Get(b.Ctx(), "/metrics", true)
	_, rest, _ := strings.Cut(body, "\nha_dispatcher_"+series+" ")
	text, _, _ := strings.Cut(rest, "\n")
	value, _ := strconv.ParseFloat(text, 64)
	return value
}

func TestTheMetricsOfAGuaranteeSurviveARestartOfTheLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const (
			taken = `preemption_executors_taken_total{queue="default"}`
			lost  = `preemption_executors_lost_total{queue="notebooks"}`
			wait  = `guarantee_longest_wait_seconds{queue="default"}`
		)
		b := newBurst(t, map[string]string{
			"spark.mesos.dispatcher.preemptAfter": "0s", "spark.mesos.dispatcher.preemptGrace": "0s",
			"spark.mesos.dispatcher.queue.notebooks": "0", "spark.mesos.dispatcher.app.queue": "notebooks",
		})
		sum := func(series string) (total float64) {
			for _, n := range b.Running() {
				total += b.metric(n, series)
			}
			return total
		}
		b.ok("POST", "/v1/quotas", api.QuotaChange{Queue: "default", GuaranteedCores: new(8.0)}, nil)
		b.register(application("notebook", "spark.executor.cores", "4"))
		b.scale("notebook", 2)
		b.has("notebook", 2)
		b.register(application("report", "spark.mesos.dispatcher.app.queue", "default", "spark.executor.cores", "4"))
		b.scale("report", 1)
		b.has("report", 1)
		b.Until("one preemption to be counted", func() bool { return sum(taken) == 1 && sum(lost) == 1 })

		b.scale("report", 2) // the notebook keeps its last executor
		leader, waited := b.WaitReady(), 0.0
		b.Until("a wait", func() bool {
			waited = b.metric(leader, wait)
			return waited > 0
		})
		leader.Crash()
		b.WaitReady()
		leader.Start()
		for _, n := range b.Running() {
			b.Until(n.ID+" to report the blocked job", func() bool {
				return b.metric(n, wait) > waited && b.metric(n, `guarantee_blocked_jobs{queue="default"}`) == 1
			})
		}
		if got := b.metric(leader, taken); got != 0 {
			t.Errorf("the restarted node has counted %g preemptions, want none", got)
		}
	})
}
