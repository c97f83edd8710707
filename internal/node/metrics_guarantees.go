package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner"
	"github.com/ha-dispatcher/ha-dispatcher/internal/planner/board"
)

// This file has the collectors for jobs that claim room: guaranteeMetrics reports on them by queue, and
// claimMetrics by stage.

// maxGuaranteedQueues is the maximum number of guaranteed queues that have series of their own.
const maxGuaranteedQueues = 100

func guaranteeDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("ha_dispatcher_guarantee_"+name, help, labels, nil)
}

var (
	guaranteedCores  = guaranteeDesc("cores", "The --guaranteed-cores of the queue; 0 if only memory is guaranteed.", "queue")
	guaranteedMemory = guaranteeDesc("memory_bytes", "The --guaranteed-memory of the queue; 0 if only cores are guaranteed.", "queue")
	claimingJobs     = guaranteeDesc("claiming_jobs", "Jobs that claim room under the queue's guarantee.", "queue")
	blockedJobs      = guaranteeDesc("blocked_jobs", "Waiting jobs for which the guarantee cannot free room; 'queue list' says why.", "queue")
	longestWait      = guaranteeDesc("longest_wait_seconds", "The longest current wait of a job for room within the guarantee.", "queue")
	preemptionDelay  = guaranteeDesc("delay_seconds", "How long it takes to free room by preemption: preemptAfter plus preemptGrace.")
)

// guaranteeMetrics is a collector that reports how well the guarantees of queues are kept. It reads the replicated
// state, so all nodes report the same values, and a failover does not reset them.
type guaranteeMetrics struct {
	state   *fsm.State
	logTime func() time.Time // the clock of the claims' timestamps
	delay   time.Duration    // how long it takes to free room by preemption
}

// Describe implements prometheus.Collector.
func (guaranteeMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{guaranteedCores, guaranteedMemory, claimingJobs, blockedJobs, longestWait, preemptionDelay} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (m guaranteeMetrics) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	gauge(preemptionDelay, m.delay.Seconds())
	for _, q := range capQueues(guaranteedQueues(m.state.View(), m.logTime())) {
		gauge(guaranteedCores, q.cores, q.name)
		gauge(guaranteedMemory, float64(q.memMiB)*(1<<20), q.name)
		gauge(claimingJobs, float64(q.claiming), q.name)
		gauge(blockedJobs, float64(q.blocked), q.name)
		gauge(longestWait, q.wait.Seconds(), q.name)
	}
}

// guaranteedQueue is a queue's guarantee, and the jobs that wait under it.
type guaranteedQueue struct {
	name              string
	cores             float64
	memMiB            int64
	claiming, blocked int           // numbers of jobs
	wait              time.Duration // the longest current wait of a job
}

// guaranteedQueues returns the queues that have a guarantee, in order of their names. now is log time.
func guaranteedQueues(v *fsm.View, now time.Time) (all []guaranteedQueue) {
	index := make(map[string]int)
	v.Quotas(func(q *fsm.Quota) bool {
		if q.GuaranteedCores > 0 || q.GuaranteedMemMib > 0 {
			index[q.Queue] = len(all)
			all = append(all, guaranteedQueue{name: q.Queue, cores: q.GuaranteedCores, memMiB: q.GuaranteedMemMib})
		}
		return q.User == "" // the quotas of queues come first, so stop at the first user
	})
	for _, c := range v.Claims() {
		if i, found := index[c.Queue]; found { // a claim can outlast its guarantee for a moment
			d, _ := v.Driver(c.DriverId)
			starting := c.AppId == "" && d != nil && d.State.Active()
			all[i].add(c, now, starting)
		}
	}
	return all
}

// add counts a job's claim. starting means that the job's driver is running, but has not asked for an executor yet.
func (q *guaranteedQueue) add(c *fsm.Claim, now time.Time, starting bool) {
	if len(c.Rooms) > 0 {
		q.claiming++
	}
	if c.Problem != "" {
		q.blocked++
	}
	// The longest wait ignores a job that needs more than the whole guarantee, and one whose room is free. A job that
	// launches one task after another may keep its claim for hours without waiting.
	tooLarge := c.SinceMs == 0
	served := c.FreeMs != 0 && c.Problem == ""
	if !tooLarge && !served && !starting {
		q.wait = max(q.wait, now.Sub(time.UnixMilli(c.SinceMs)))
	}
}

// capQueues bounds the number of series. It keeps the maxGuaranteedQueues queues that have waited longest, so that
// alerts can name them, and combines the others under the empty name. It may modify its argument.
func capQueues(all []guaranteedQueue) []guaranteedQueue {
	if len(all) <= maxGuaranteedQueues {
		return all
	}
	slices.SortStableFunc(all, func(a, b guaranteedQueue) int { return cmp.Compare(b.wait, a.wait) })
	var rest guaranteedQueue
	for _, q := range all[maxGuaranteedQueues:] {
		rest.cores += q.cores
		rest.memMiB += q.memMiB
		rest.claiming += q.claiming
		rest.blocked += q.blocked
		rest.wait = max(rest.wait, q.wait)
	}
	return append(all[:maxGuaranteedQueues], rest)
}

var claimsByStage = prometheus.NewDesc("ha_dispatcher_claims",
	"Jobs for which resources are being set aside: under a guarantee, for the first executor of a running job, or for a queued driver. "+
		"With fair shares, also for additional executors of a running job. Only the leader has claims.",
	[]string{"stage"}, nil)

// claimMetrics is a collector that counts the claims of the board's latest plan, by stage. Only the leader has any.
type claimMetrics struct{ board *board.Board }

// Describe implements prometheus.Collector.
func (claimMetrics) Describe(out chan<- *prometheus.Desc) { out <- claimsByStage }

// Collect implements prometheus.Collector.
func (m claimMetrics) Collect(out chan<- prometheus.Metric) {
	var count [planner.StageGrowing + 1]float64
	for _, c := range m.board.Claims() {
		count[c.Stage]++
	}
	for stage, n := range count {
		out <- prometheus.MustNewConstMetric(claimsByStage, prometheus.GaugeValue, n, planner.Stage(stage).String())
	}
}
