package scheduler

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil"
)

// metrics are shared by all clients on one Registerer, because a node creates a
// new client each time it becomes the leader, and one for each application. A client must therefore only add to a
// gauge and subtract from it, and never set it.
type metrics struct {
	subscribed    *anyGauge
	subscriptions *prometheus.CounterVec
	events        *prometheus.CounterVec
	calls         *prometheus.CounterVec
	callSeconds   *prometheus.HistogramVec
	offersHeld    prometheus.Gauge
}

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

func registerOrReuse[C prometheus.Collector](reg prometheus.Registerer, collector *C) error {
	err := reg.Register(*collector)
	var already prometheus.AlreadyRegisteredError
	if errors.As(err, &already) {
		if existing, ok := already.ExistingCollector.(C); ok {
			*collector = existing
			return nil
		}
	}
	return err
}

func (m *metrics) observeCall(callType string, began time.Time, err error) {
	m.callSeconds.WithLabelValues(callType).Observe(time.Since(began).Seconds())
	m.calls.WithLabelValues(callType, callOutcome(err)).Inc()
}

// callOutcome maps an error to one of a few label values.
func callOutcome(err error) string {
	outcomes := []struct {
		kind error
		name string
	}{
		{mesosutil.ErrNotSubscribed, "not_subscribed"}, {mesosutil.ErrStaleOffer, "stale_offer"}, {mesosutil.ErrStaleStream, "stale_stream"},
		{mesosutil.ErrMasterGone, "master_gone"}, {mesosutil.ErrCallRejected, "rejected"}, {mesosutil.ErrUnauthorized, "unauthorized"},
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

// anyGauge is 1 while its count is positive, and otherwise 0.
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

// updateGauges brings the client's share up to date. The caller must hold d.mu.
func (d *Client) updateGauges() {
	var now gaugeShare
	if d.current != nil {
		now.offers = len(d.current.offers)
		if !d.cfg.Secondary {
			now.subscribed = 1
		}
	}
	d.metrics.subscribed.count.Add(int64(now.subscribed - d.share.subscribed))
	d.metrics.offersHeld.Add(float64(now.offers - d.share.offers))
	d.share = now
}
