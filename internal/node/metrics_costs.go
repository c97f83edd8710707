package node

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/retry"
)

// costResolution is the minimum time between two samples of the state. It bounds the work of following a busy cluster.
const costResolution = 250 * time.Millisecond

var (
	queueCoreSeconds = prometheus.NewDesc("ha_dispatcher_queue_core_seconds_total",
		"Core-seconds held by a queue's drivers and executors while this node was the leader.", []string{"queue"}, nil)
	queueByteSeconds = prometheus.NewDesc("ha_dispatcher_queue_memory_byte_seconds_total",
		"Byte-seconds of memory held by a queue's drivers and executors while this node was the leader.", []string{"queue"}, nil)
	userCoreSeconds = prometheus.NewDesc("ha_dispatcher_user_core_seconds_total",
		"Core-seconds held by a user's drivers and executors while this node was the leader.", []string{"user"}, nil)
	userByteSeconds = prometheus.NewDesc("ha_dispatcher_user_memory_byte_seconds_total",
		"Byte-seconds of memory held by a user's drivers and executors while this node was the leader.", []string{"user"}, nil)
)

// costMetrics is a collector that integrates the cores and memory that each queue and user holds over time. It counts only
// while lead runs. It is safe for concurrent use.
type costMetrics struct {
	state *fsm.State

	mu     sync.Mutex // guards the fields below
	sample *fsm.View  // the latest sample; nil on a follower
	since  time.Time  // the time up to which totals is complete
	totals map[fsm.Account]cost
}

// cost is what one account has held, integrated over time.
type cost struct{ coreSeconds, byteSeconds float64 }

// newCostMetrics returns counters that start at zero.
func newCostMetrics(state *fsm.State) *costMetrics {
	return &costMetrics{state: state, totals: make(map[fsm.Account]cost)}
}

// lead samples the state whenever it changes, until ctx ends. Pass it to raftstore.Store.RunWhileLeader.
func (m *costMetrics) lead(ctx context.Context, _ uint64) error {
	defer m.advance(nil)
	feed := m.state.Feed()
	for {
		// Get the channel before the view, so that no change is missed.
		_, _, changed := feed.Since(feed.Next(), 1)
		m.advance(m.state.View())
		if !retry.Sleep(ctx, costResolution) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// advance charges the time up to now to the previous sample, and continues with v. If v is nil, counting stops.
func (m *costMetrics) advance(v *fsm.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.accumulate()
	m.sample = v
}

// accumulate adds the cost of m.sample since m.since to the totals. The caller must hold m.mu.
func (m *costMetrics) accumulate() {
	now := time.Now()
	seconds := now.Sub(m.since).Seconds()
	m.since = now
	if m.sample == nil {
		return
	}
	for a, u := range m.sample.Usages {
		sum := m.totals[a]
		m.totals[a] = cost{sum.coreSeconds + u.TotalCores*seconds, sum.byteSeconds + float64(u.TotalMemMiB)*(1<<20)*seconds}
	}
}

// Describe implements prometheus.Collector.
func (*costMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{queueCoreSeconds, queueByteSeconds, userCoreSeconds, userByteSeconds} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (m *costMetrics) Collect(out chan<- prometheus.Metric) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.accumulate()
	for a, sum := range m.totals {
		// An account is either a queue or a user, so a.Queue+a.User is its name.
		cores, memory := queueCoreSeconds, queueByteSeconds
		if a.User != "" {
			cores, memory = userCoreSeconds, userByteSeconds
		}
		out <- prometheus.MustNewConstMetric(cores, prometheus.CounterValue, sum.coreSeconds, a.Queue+a.User)
		out <- prometheus.MustNewConstMetric(memory, prometheus.CounterValue, sum.byteSeconds, a.Queue+a.User)
	}
}
