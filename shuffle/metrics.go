package shuffle

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

const (
	metricsNamespace = "ha_dispatcher"
	metricsSubsystem = "shuffle"
)

// metrics holds the collectors that the service updates as it works. The help texts in newMetrics say what each one
// measures.
type metrics struct {
	registry    *prometheus.Registry
	blocks      prometheus.Counter
	bytes       prometheus.Counter
	requests    *prometheus.CounterVec
	latency     *prometheus.HistogramVec
	failures    *prometheus.CounterVec
	refused     *prometheus.CounterVec
	auth        *prometheus.CounterVec
	transports  *prometheus.CounterVec
	cleanups    *prometheus.CounterVec
	heartbeats  prometheus.Counter
	expired     prometheus.Counter
	openStreams prometheus.Gauge
}

// newMetrics creates the metrics of s in a registry of their own. Besides the fields of metrics, it registers
// collectors that read their values from s, its registry and its store at each scrape.
func newMetrics(s *Service) *metrics {
	opts := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Namespace: metricsNamespace, Subsystem: metricsSubsystem, Name: name, Help: help}
	}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts(opts(name, help)))
	}
	counterVec := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts(opts(name, help)), labels)
	}
	m := &metrics{
		registry:    prometheus.NewRegistry(),
		blocks:      counter("blocks_served_total", "Blocks sent to clients."),
		bytes:       counter("block_bytes_total", "Bytes of blocks sent to clients."),
		requests:    counterVec("requests_total", "RPCs by message and outcome.", "message", "outcome"),
		failures:    counterVec("failures_total", "Requests that failed, by kind.", "kind"),
		refused:     counterVec("refused_total", "Requests and connections refused to protect the service, by reason.", "reason"),
		auth:        counterVec("auth_total", "Authentication attempts, by mechanism and outcome.", "mechanism", "outcome"),
		transports:  counterVec("transports_total", "Connections accepted while TLS is enabled, by transport: tls or plain.", "transport"),
		cleanups:    counterVec("cleanup_dirs_total", "Attempts to delete a local directory of a removed application, by outcome.", "outcome"),
		heartbeats:  counter("heartbeats_total", "Heartbeats received from known drivers."),
		expired:     counter("expired_apps_total", "Applications removed because they stopped sending heartbeats."),
		openStreams: prometheus.NewGauge(prometheus.GaugeOpts(opts("open_streams", "Streams not completely fetched yet."))),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: metricsNamespace, Subsystem: metricsSubsystem,
			Name: "request_seconds", Help: "Time to handle an RPC.", Buckets: prometheus.ExponentialBuckets(50e-6, 4, 9),
		}, []string{"message"}),
	}
	m.registry.MustRegister(m.blocks, m.bytes, m.requests, m.latency, m.failures, m.refused, m.auth, m.transports, m.cleanups, m.heartbeats,
		m.expired, m.openStreams, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	registerGauge := func(name, help string, read func() int64) {
		value := func() float64 { return float64(read()) }
		m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts(opts(name, help)), value))
	}
	registerGauge("connections", "Open connections.", func() int64 { return int64(s.connCount()) })
	registerGauge("registered_apps", "Known applications.", func() int64 { n, _ := s.registry.Counts(); return int64(n) })
	registerGauge("registered_executors", "Known executors.", func() int64 { _, n := s.registry.Counts(); return int64(n) })
	registerGauge("pending_removals", "Directories waiting to be deleted.", func() int64 { return int64(len(s.registry.Pending())) })
	registerGauge("chunks_in_flight", "Blocks being sent.", s.chunksInFlight.Load)
	registerGauge("request_memory_bytes", "Memory of large requests and open streams.", func() int64 {
		return s.frameBudget.inUse() + s.streamBudget.inUse()
	})
	registerGauge("index_cache_bytes", "Size of the index cache.", func() int64 { return s.store.Stats().IndexBytes })
	registerCounter := func(name, help string, read func() int64) {
		value := func() float64 { return float64(read()) }
		m.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts(opts(name, help)), value))
	}
	registerCounter("index_cache_hits_total", "Lookups answered by the index cache.", func() int64 { return s.store.Stats().IndexHits })
	registerCounter("index_cache_misses_total", "Lookups that read an index file.", func() int64 { return s.store.Stats().IndexMisses })
	registerGauge("open_files", "Shuffle files kept open.", func() int64 { return s.store.Stats().OpenFiles })
	return m
}

// observeBlock records that a block of n bytes was sent.
func (m *metrics) observeBlock(n int64) {
	m.blocks.Inc()
	m.bytes.Add(float64(n))
}

// observeRPC records the outcome and duration of an RPC. message is Spark's name for the type of the request.
func (m *metrics) observeRPC(message string, took time.Duration, err error) {
	outcome := "ok"
	if err != nil {
		outcome = "failed"
	}
	m.requests.WithLabelValues(message, outcome).Inc()
	m.latency.WithLabelValues(message).Observe(took.Seconds())
}
