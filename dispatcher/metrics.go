package dispatcher

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
)

// metrics combines the framework's metrics with the number of drivers by state.
type metrics struct {
	*framework.Metrics
	unplaced prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer, state *fsm.State, impossible func() int) (*metrics, error) {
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
		{"impossible_drivers", "Queued drivers that no known agent could ever run, or that are larger than a limit. " +
			"Of a very long queue, only a sample is checked. Followers report 0.", func(*fsm.View) int { return impossible() }},
	} {
		all = append(all, prometheus.NewGaugeFunc(opts(g.name, g.help), func() float64 { return float64(g.value(state.View())) }))
	}
	for _, c := range all {
		var twice prometheus.AlreadyRegisteredError
		if err := reg.Register(c); err != nil && !errors.As(err, &twice) {
			return nil, err
		}
	}
	return m, nil
}
