package scheduler

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// metrics holds the collectors of a Client. All clients with the same Registerer share them, because a node creates a
// new client each time it becomes the leader, and one for each application. A client must therefore only add to a gauge
// and subtract from it, and never set it.
type metrics struct {
	subscribed    *anyGauge
	subscriptions *prometheus.CounterVec
	events        *prometheus.CounterVec
	calls         *prometheus.CounterVec
	callSeconds   *prometheus.HistogramVec
	offersHeld    prometheus.Gauge
}

// newMetrics returns the collectors for a client, and registers those that reg does not have yet. If reg is nil, the
// collectors work, but are not exported.
func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		subscribed: newAnyGauge(prometheus.GaugeOpts{
			Name: "ha_dispatcher_mesos_subscribed", Help: "1 while the scheduler is subscribed to a Mesos master.",
		}),
		subscriptions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "ha_dispatcher_mesos_subscriptions_total", Help: "Attempts to subscribe, by outcome.",
		}, []string{"outcome"}),
		events: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "ha_dispatcher_mesos_events_total", Help: "Events received from the Mesos master, by type.",
		}, []string{"type"}),
		calls: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "ha_dispatcher_mesos_calls_total", Help: "Calls to the Mesos master, by type and outcome.",
		}, []string{"type", "outcome"}),
		callSeconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "ha_dispatcher_mesos_call_duration_seconds", Help: "Response time of the Mesos master to a call.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2.5, 12),
		}, []string{"type"}),
		offersHeld: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "ha_dispatcher_mesos_offers_held", Help: "Offers held and not yet accepted, declined or rescinded.",
		}),
	}
	if reg == nil {
		return m, nil
	}
	return m, errors.Join(
		registerOrReuse(reg, &m.subscribed), registerOrReuse(reg, &m.subscriptions), registerOrReuse(reg, &m.events),
		registerOrReuse(reg, &m.calls), registerOrReuse(reg, &m.callSeconds), registerOrReuse(reg, &m.offersHeld))
}

// registerOrReuse registers *collector. If an equivalent collector is already registered, it replaces *collector with
// that one.
func registerOrReuse[C prometheus.Collector](reg prometheus.Registerer, collector *C) error {
	err := reg.Register(*collector)
	if already, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); ok {
		if existing, ok := already.ExistingCollector.(C); ok {
			*collector = existing
			return nil
		}
	}
	return err
}

// observeCall records the duration and outcome of a call that started at began.
func (m *metrics) observeCall(callType string, began time.Time, err error) {
	m.callSeconds.WithLabelValues(callType).Observe(time.Since(began).Seconds())
	m.calls.WithLabelValues(callType, callOutcome(err)).Inc()
}

// callOutcome returns the value of the "outcome" label for a call that returned err.
func callOutcome(err error) string {
	outcomes := []struct {
		kind error
		name string
	}{
		{mesosutil.ErrNotSubscribed, "not_subscribed"},
		{mesosutil.ErrStaleOffer, "stale_offer"},
		{mesosutil.ErrStaleStream, "stale_stream"},
		{mesosutil.ErrMasterGone, "master_gone"},
		{mesosutil.ErrCallRejected, "rejected"},
		{mesosutil.ErrUnauthorized, "unauthorized"},
		{mesosutil.ErrCallOutcomeUnknown, "unknown"},
	}
	for _, o := range outcomes {
		if errors.Is(err, o.kind) {
			return o.name
		}
	}
	if err != nil {
		return "error"
	}
	return "accepted"
}

// anyGauge is a gauge that reports 1 while its count is positive, and 0 otherwise.
type anyGauge struct {
	prometheus.GaugeFunc
	count atomic.Int64
}

func newAnyGauge(opts prometheus.GaugeOpts) *anyGauge {
	g := new(anyGauge)
	g.GaugeFunc = prometheus.NewGaugeFunc(opts, func() float64 { return float64(min(g.count.Load(), 1)) })
	return g
}

// gaugeShare is what one client has added to the gauges.
type gaugeShare struct{ subscribed, offers int }

// updateGauges recomputes the client's share of the gauges, and adds the difference from its previous share to them.
// The caller must hold c.mu.
func (c *Client) updateGauges() {
	var share gaugeShare
	if c.current != nil {
		share.offers = len(c.current.offers)
		if !c.cfg.Secondary {
			share.subscribed = 1
		}
	}
	c.metrics.subscribed.count.Add(int64(share.subscribed - c.gauges.subscribed))
	c.metrics.offersHeld.Add(float64(share.offers - c.gauges.offers))
	c.gauges = share
}
