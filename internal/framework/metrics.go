package framework

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the Prometheus metrics of an engine and its policy. All engines with the same subsystem share them, so
// the number of series does not grow with the number of applications.
type Metrics struct {
	// The engine updates these.
	offers, revives, kills, reconciled prometheus.Counter
	statuses                           *prometheus.CounterVec // by Mesos state and outcome
	statusSeconds                      prometheus.Histogram

	// Policies update these.
	Launches      prometheus.Counter     // committed intents
	Declines      *prometheus.CounterVec // declined offers, by reason
	IntentSeconds prometheus.Histogram   // time to commit a batch of intents
}

// NewMetrics registers a subsystem's metrics with reg, which may be nil. It reuses any that are already
// registered.
func NewMetrics(reg prometheus.Registerer, subsystem string) (*Metrics, error) {
	counterOpts := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Namespace: "ha_dispatcher", Subsystem: subsystem, Name: name, Help: help}
	}
	newLatencyHistogram := func(name, help string) prometheus.Histogram {
		// The buckets double from 250 µs to about 2 s.
		return prometheus.NewHistogram(prometheus.HistogramOpts{
			Namespace: "ha_dispatcher", Subsystem: subsystem, Name: name, Help: help,
			Buckets: prometheus.ExponentialBuckets(0.00025, 2, 14),
		})
	}
	m := &Metrics{
		offers:     prometheus.NewCounter(counterOpts("offers_received_total", "Offers received from Mesos.")),
		revives:    prometheus.NewCounter(counterOpts("offers_revived_total", "Requests to Mesos to resume its offers (REVIVE calls).")),
		kills:      prometheus.NewCounter(counterOpts("kills_sent_total", "Requests to Mesos to kill a task (KILL calls), including repeats.")),
		reconciled: prometheus.NewCounter(counterOpts("reconciled_tasks_total", "Tasks whose current state was requested from Mesos.")),
		statuses: prometheus.NewCounterVec(counterOpts("statuses_total",
			"Task status updates committed to the Raft log, by Mesos state and by the outcome of applying them, such as ok or duplicate."),
			[]string{"state", "outcome"}),
		Launches: prometheus.NewCounter(counterOpts("launches_total", "Decisions to launch a task that were committed to the Raft log.")),
		Declines: prometheus.NewCounterVec(counterOpts("offers_declined_total", "Offers declined, by reason."), []string{"reason"}),

		statusSeconds: newLatencyHistogram("status_commit_seconds", "Time to commit a batch of task status updates to the Raft log."),
		IntentSeconds: newLatencyHistogram("intent_commit_seconds",
			"Time to commit a batch of launches to the Raft log, before they are sent to Mesos."),
	}
	if reg == nil {
		return m, nil
	}
	return m, errors.Join(
		register(reg, &m.offers), register(reg, &m.revives), register(reg, &m.kills), register(reg, &m.reconciled),
		register(reg, &m.statuses), register(reg, &m.Launches), register(reg, &m.Declines),
		register(reg, &m.statusSeconds), register(reg, &m.IntentSeconds))
}

// register registers *c with reg. If an equal collector is already registered, register stores that one in *c instead.
func register[C prometheus.Collector](reg prometheus.Registerer, c *C) error {
	err := reg.Register(*c)
	if registeredErr, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); ok {
		*c, err = registeredErr.ExistingCollector.(C), nil
	}
	return err
}
