package node

import (
	"compress/gzip"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// The files metrics_*.go have the Prometheus registry of a node, and the collectors for what only the assembled node can
// measure. The store, the dispatcher and the other parts of a node register their own metrics.
//
// Most collectors compute their values during a scrape. costMetrics and preemptionMetrics count instead, and only while
// the node leads, so the counters of all nodes can be added up.

// metricsRegistry is a Prometheus registry with a shortcut for collectors that are also a prometheus.Gatherer. Such a
// collector builds its own metric families, which saves the registry's work for each of its series.
type metricsRegistry struct {
	*prometheus.Registry
	// private means that only handler reads the embedded Registry. The shortcut bypasses that Registry, so it is not
	// taken if the program that embeds the node may gather from it.
	private bool
	direct  []prometheus.Gatherer // the collectors that take the shortcut
}

// newMetricsRegistry wraps the registry of the program that embeds the node. If shared is nil, it creates a
// private registry, with the metrics of the Go runtime and of the process.
func newMetricsRegistry(shared *prometheus.Registry) *metricsRegistry {
	if shared != nil {
		return &metricsRegistry{Registry: shared}
	}
	private := prometheus.NewRegistry()
	private.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return &metricsRegistry{Registry: private, private: true}
}

// Register registers a collector. It must not be called concurrently with Gather.
func (r *metricsRegistry) Register(c prometheus.Collector) error {
	if g, gathers := c.(prometheus.Gatherer); gathers && r.private {
		r.direct = append(r.direct, g)
		return nil
	}
	return r.Registry.Register(c)
}

// Gather returns the metrics of all collectors, sorted by name.
func (r *metricsRegistry) Gather() ([]*dto.MetricFamily, error) {
	all, err := r.Registry.Gather()
	for _, g := range r.direct {
		more, gatherErr := g.Gather()
		all, err = append(all, more...), errors.Join(err, gatherErr)
	}
	slices.SortFunc(all, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
	return all, err
}

// handler returns the handler of /metrics. If a scraper accepts exactly gzip, as Prometheus does, the handler
// compresses the response itself, at a faster level than promhttp would.
func (r *metricsRegistry) handler() http.Handler {
	metrics := promhttp.HandlerFor(r, promhttp.HandlerOpts{Registry: r.Registry})
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Accept-Encoding") == "gzip" {
			req = req.Clone(req.Context())
			req.Header.Del("Accept-Encoding")
			compressed := &gzipResponseWriter{ResponseWriter: w}
			defer compressed.close()
			w = compressed
		}
		metrics.ServeHTTP(w, req)
	})
}

// gzipResponseWriter compresses a response, unless it is an error. promhttp calls WriteHeader only for errors, so a
// call before the first Write turns compression off.
type gzipResponseWriter struct {
	http.ResponseWriter
	plain bool         // the response is not compressed
	gz    *gzip.Writer // nil until the first compressed Write
}

func (w *gzipResponseWriter) WriteHeader(status int) {
	w.plain = w.gz == nil
	w.ResponseWriter.WriteHeader(status)
}

func (w *gzipResponseWriter) Write(p []byte) (int, error) {
	if w.plain {
		return w.ResponseWriter.Write(p)
	}
	if w.gz == nil {
		w.Header().Set("Content-Encoding", "gzip")
		w.gz, _ = gzip.NewWriterLevel(w.ResponseWriter, gzip.BestSpeed) // the level is valid
	}
	return w.gz.Write(p)
}

// close flushes the compressed stream, if there is one.
func (w *gzipResponseWriter) close() {
	if w.gz != nil {
		_ = w.gz.Close() // an error means that the scraper is gone
	}
}
