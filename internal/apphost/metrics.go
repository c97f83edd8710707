package apphost

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// metrics holds the metrics that a host updates itself. No metric of a host has a label per application, because
// clients control how many there are.
type metrics struct{ expired prometheus.Counter }

// newMetrics creates a host's metrics, and registers them unless reg is nil.
func newMetrics(reg prometheus.Registerer, state *fsm.State) (*metrics, error) {
	m := &metrics{expired: prometheus.NewCounter(prometheus.CounterOpts{
		Namespace: "ha_dispatcher", Subsystem: "host", Name: "applications_expired_total",
		Help: "Applications that this node ended because their drivers were out of contact for too long.",
	})}
	if reg == nil {
		return m, nil
	}
	return m, errors.Join(reg.Register(m.expired), reg.Register(&gauges{
		state: state,
		apps: prometheus.NewDesc("ha_dispatcher_host_applications",
			"Applications that get their executors from the nodes, by state. Includes ended ones that are still retained.",
			[]string{"state"}, nil),
		executors: prometheus.NewDesc("ha_dispatcher_host_executors",
			"Executors that the nodes run for applications, by state. Executors that have ended are not counted.", []string{"state"}, nil),
	}))
}

// gauges is a prometheus.Collector that counts the hosted applications and their live executors in the state, on each
// scrape.
type gauges struct {
	state           *fsm.State
	apps, executors *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (g *gauges) Describe(out chan<- *prometheus.Desc) {
	out <- g.apps
	out <- g.executors
}

// Collect implements prometheus.Collector. It reports every state, even with a count of 0, so that no series
// disappears.
func (g *gauges) Collect(out chan<- prometheus.Metric) {
	apps := make(map[string]int)
	executors := make(map[fsm.ExecutorState]int)
	v := g.state.View()
	for a := range v.Apps {
		if a.Hosted() {
			apps[stateOf(a)]++
			v.Live(a.ID, func(e *fsm.Executor) bool { executors[e.State]++; return true })
		}
	}
	for _, s := range []string{api.AppStarting, api.AppRunning, api.AppDisconnected, api.AppStopping, api.AppStopped, api.AppRemoved} {
		out <- prometheus.MustNewConstMetric(g.apps, prometheus.GaugeValue, float64(apps[s]), s)
	}
	for _, s := range []fsm.ExecutorState{fsm.ExecutorLaunching, fsm.ExecutorStarting, fsm.ExecutorRunning, fsm.ExecutorDraining} {
		out <- prometheus.MustNewConstMetric(g.executors, prometheus.GaugeValue, float64(executors[s]), string(s))
	}
}
