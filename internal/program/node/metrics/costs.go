package metrics

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/base/retry"
)

// costResolution is how closely the counters follow a busy cluster.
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

// Costs adds up what each queue and user holds over time.
type Costs struct {
	state *fsm.State

	mu    sync.Mutex
	held  *fsm.View // what has been held since then; nil on a follower
	since time.Time
	sums  map[fsm.Account]spent
}

type spent struct{ coreSeconds, byteSeconds float64 }

// NewCosts returns counters that start at zero.
func NewCosts(state *fsm.State) *Costs {
	return &Costs{state: state, sums: make(map[fsm.Account]spent)}
}

// Lead counts until ctx ends.
func (m *Costs) Lead(ctx context.Context, _ uint64) error {
	defer m.follow(nil)
	feed := m.state.Feed()
	for {
		_, _, changed := feed.Since(feed.Next(), 1)
		m.follow(m.state.View())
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

// follow counts the time up to now, and continues with what is held in v.
func (m *Costs) follow(v *fsm.View) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.count()
	m.held = v
}

func (m *Costs) count() {
	now := time.Now()
	seconds := now.Sub(m.since).Seconds()
	m.since = now
	if m.held == nil {
		return
	}
	m.held.Usages(func(a fsm.Account, u fsm.Usage) bool {
		sum := m.sums[a]
		m.sums[a] = spent{sum.coreSeconds + u.TotalCores*seconds, sum.byteSeconds + float64(u.TotalMemMiB)*(1<<20)*seconds}
		return true
	})
}

func (*Costs) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{queueCoreSeconds, queueByteSeconds, userCoreSeconds, userByteSeconds} {
		out <- d
	}
}

func (m *Costs) Collect(out chan<- prometheus.Metric) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.count()
	for a, sum := range m.sums {
		cores, memory := queueCoreSeconds, queueByteSeconds
		if a.User != "" {
			cores, memory = userCoreSeconds, userByteSeconds
		}
		out <- prometheus.MustNewConstMetric(cores, prometheus.CounterValue, sum.coreSeconds, a.Queue+a.User)
		out <- prometheus.MustNewConstMetric(memory, prometheus.CounterValue, sum.byteSeconds, a.Queue+a.User)
	}
}
