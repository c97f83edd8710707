package outbox

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore/internal/typed"
)

// scrapeTimeout is how long a scrape waits to read the state. After that, it reports the backlog that it saw last.
const scrapeTimeout = time.Second

// metrics is the prometheus.Collector of a worker. The scheduler updates failing and the counters as deliveries end.
// The backlog is read from the state during each scrape, so followers report it too.
type metrics struct {
	worker                    *worker
	messages, oldest, failing prometheus.Gauge
	held, stuck               prometheus.Gauge
	delivered, failures       prometheus.Counter
}

// newMetrics returns the metrics of w. They have labels for the node and the outbox, so that several workers can share
// a registry.
func newMetrics(w *worker) *metrics {
	opts := func(name, help string) prometheus.Opts {
		labels := prometheus.Labels{"node": w.node.ID, "outbox": w.kind.Name}
		return prometheus.Opts{Name: "ha_dispatcher_raftstore_outbox_" + name, Help: help, ConstLabels: labels}
	}
	gauge := func(n, help string) prometheus.Gauge { return prometheus.NewGauge(prometheus.GaugeOpts(opts(n, help))) }
	counter := func(n, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts(opts(n, help)))
	}
	return &metrics{
		worker:    w,
		messages:  gauge("messages", "Messages that have yet to be delivered."),
		oldest:    gauge("oldest_age_seconds", "Log time since the oldest of them was added; 0 without messages."),
		failing:   gauge("failing_keys", "Keys that are blocked by a message whose delivery has failed; 0 unless this node leads."),
		held:      gauge("held_messages", "Messages that are not tried again until an operator resumes."),
		stuck:     gauge("stuck_deliveries", "Deliveries on this node that ignore the end of their context."),
		delivered: counter("delivered_total", "Deliveries that this node has made and committed."),
		failures:  counter("failures_total", "Deliveries that have failed on this node."),
	}
}

// all lists the metrics for Describe and Collect.
func (m *metrics) all() []prometheus.Metric {
	return []prometheus.Metric{m.messages, m.oldest, m.failing, m.held, m.stuck, m.delivered, m.failures}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(to chan<- *prometheus.Desc) {
	for _, metric := range m.all() {
		to <- metric.Desc()
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(to chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	_ = m.worker.readStale(ctx, func(v view) { // after an error, the gauges keep their values
		count, oldest := v.backlog()
		age := 0.0
		if count > 0 {
			age = max(0, m.worker.now().Sub(oldest).Seconds())
		}
		m.messages.Set(float64(count))
		m.oldest.Set(age)
	})
	if held, err := m.worker.node.Machine.HeldMessages(ctx); err == nil {
		m.held.Set(float64(len(slices.DeleteFunc(held, func(a typed.Attempts) bool { return a.Outbox != m.worker.kind.Name }))))
	}
	for _, metric := range m.all() {
		to <- metric
	}
}
