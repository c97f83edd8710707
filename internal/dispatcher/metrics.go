package dispatcher

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

// metrics are the metrics that the leader updates itself: those of the engine, and the number of unplaced drivers. All
// others are computed from the state when they are scraped.
type metrics struct {
	*framework.Metrics
	unplaced prometheus.Gauge
}

// newMetrics creates the dispatcher's metrics, including those of schedules and quotas, and registers them with reg
// unless that is nil. A metric that is already registered is not an error. countImpossible is called for every scrape.
func newMetrics(reg prometheus.Registerer, state *fsm.State, countImpossible func() int) (*metrics, error) {
	common, err := framework.NewMetrics(reg, "")
	if err != nil {
		return nil, err
	}
	opts := func(name, help string) prometheus.GaugeOpts {
		return prometheus.GaugeOpts{Namespace: "ha_dispatcher", Name: name, Help: help}
	}
	m := &metrics{common, prometheus.NewGauge(opts("unplaced_drivers",
		"Drivers that were ready to launch but got no room when this leader last tried to place them."))}
	if reg == nil {
		return m, nil
	}
	all := []prometheus.Collector{m.unplaced, newScheduleMetrics(state), newQuotaMetrics(state)}
	for _, g := range []struct { // the first three are Spark's metrics, renamed
		name, help string
		value      func(*fsm.View) int
	}{
		{"waiting_drivers", "Drivers in the queue.", func(v *fsm.View) int { return v.Counts().Waiting }},
		{"launched_drivers", "Drivers launched and not finished.", func(v *fsm.View) int { return v.Counts().Active }},
		{"retry_drivers", "Supervised drivers waiting for their next attempt.", func(v *fsm.View) int { return v.Counts().Retrying }},
		{"finished_drivers", "Drivers that have ended and are still retained.", func(v *fsm.View) int { return v.Counts().Finished }},
		{"paused", "1 while the cluster is paused, after a restore or by an operator, and otherwise 0.", func(v *fsm.View) int {
			if v.Pause() == nil {
				return 0
			}
			return 1
		}},
		{"impossible_drivers", "Drivers that no known agent could ever run or give an executor, or that are larger than a limit. " +
			"Of a very long queue, only a sample is checked. Followers report 0.", func(*fsm.View) int { return countImpossible() }},
	} {
		all = append(all, prometheus.NewGaugeFunc(opts(g.name, g.help), func() float64 { return float64(g.value(state.View())) }))
	}
	for _, c := range all {
		if err := reg.Register(c); err != nil && !errors.As(err, new(prometheus.AlreadyRegisteredError)) {
			return nil, err
		}
	}
	return m, nil
}
