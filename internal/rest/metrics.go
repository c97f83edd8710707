package rest

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/internal/httplimit"
)

// metrics has the server's Prometheus metrics. Requests are labeled by route and not by path, so that clients can't
// create time series.
type metrics struct {
	requests *prometheus.CounterVec
	latency  map[string]prometheus.Observer // by route name; streaming routes have none
}

// newMetrics creates the metrics of s, whose routes and limiters must be set, and registers them with reg unless it is
// nil.
func newMetrics(s *Server, reg prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "ha_dispatcher_rest_requests_total",
			Help: "HTTP requests handled on the REST port and on --spark-port.",
		}, []string{"route", "method", "code"}),
		latency: make(map[string]prometheus.Observer),
	}
	latency := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name:    "ha_dispatcher_rest_request_duration_seconds",
		Help:    "Time from the request header to the complete response, without streams of events or output.",
		Buckets: []float64{.00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10},
	}, []string{"route"})
	for _, r := range s.routes {
		if !r.stream {
			m.latency[r.name] = latency.WithLabelValues(r.name)
		}
	}
	gauge := func(name, help string, l *httplimit.Limiter) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(l.InUse()) })
	}
	collectors := []prometheus.Collector{
		m.requests, latency,
		gauge("ha_dispatcher_rest_in_flight_requests", "Requests being processed.", s.inFlight),
		gauge("ha_dispatcher_rest_event_streams", "Open connections that follow the cluster's events.", s.eventStreams),
		gauge("ha_dispatcher_rest_app_streams", "Open connections that follow the events of a single application.", s.appStreams),
		gauge("ha_dispatcher_rest_log_streams", "Open connections that read the output of a driver or an executor.", s.logStreams),
		gauge("ha_dispatcher_rest_live_pages", "Open pages of the web UI that receive live updates.", s.livePages),
	}
	if reg == nil {
		return m, nil
	}
	for _, c := range collectors {
		if err := reg.Register(c); err != nil {
			return nil, fmt.Errorf("rest: metrics: %w", err)
		}
	}
	return m, nil
}

// end counts a finished request, and observes its latency unless the route is a stream.
func (m *metrics) end(x *exchange, begin time.Time) {
	m.requests.WithLabelValues(x.route.name, methodLabel(x.r.Method), codeLabel(x.status)).Inc()
	if o := m.latency[x.route.name]; o != nil {
		o.Observe(time.Since(begin).Seconds())
	}
}

// methodLabel returns the label for an HTTP method. A client can send any word as the method, so unusual ones share the
// label "other".
func methodLabel(method string) string {
	switch method {
	case "GET", "HEAD", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE":
		return method
	}
	return "other"
}

// codeLabel returns the label for an HTTP status. The most common one needs no allocation.
func codeLabel(code int) string {
	if code == http.StatusOK {
		return "200"
	}
	return strconv.Itoa(code)
}
