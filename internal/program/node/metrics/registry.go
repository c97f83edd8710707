// Package metrics has the Prometheus registry of a dispatcher node, and the collectors for what only the assembled
// node can measure. The store, the dispatcher and the other parts of a node register their own metrics.
//
// Most collectors compute their values during a scrape. [Costs] and [Preemptions] count instead, and only while their
// Lead method runs, so the counters of all nodes can be added up. docs/metrics.md lists every metric.
package metrics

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

// Registry is a Prometheus registry with a shortcut for collectors that can gather their own series.
type Registry struct {
	*prometheus.Registry
	private bool // only /metrics reads the Registry, so it need not have all series
	direct  []prometheus.Gatherer
}

// NewRegistry wraps the registry of the program that embeds the node. If shared is nil, NewRegistry creates a private
// registry, with the metrics of the Go runtime and of the process.
func NewRegistry(shared *prometheus.Registry) *Registry {
	if shared != nil {
		return &Registry{Registry: shared}
	}
	own := prometheus.NewRegistry()
	own.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return &Registry{Registry: own, private: true}
}

// Register must not be called concurrently with Gather.
func (r *Registry) Register(c prometheus.Collector) error {
	if g, gathers := c.(prometheus.Gatherer); gathers && r.private {
		r.direct = append(r.direct, g)
		return nil
	}
	return r.Registry.Register(c)
}

// Gather returns all metrics, sorted by name.
func (r *Registry) Gather() ([]*dto.MetricFamily, error) {
	all, err := r.Registry.Gather()
	for _, g := range r.direct {
		more, failure := g.Gather()
		all, err = append(all, more...), errors.Join(err, failure)
	}
	slices.SortFunc(all, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
	return all, err
}

// Handler serves /metrics. For scrapers that ask for gzip as Prometheus does, it uses a faster level than promhttp.
func (r *Registry) Handler() http.Handler {
	metrics := promhttp.HandlerFor(r, promhttp.HandlerOpts{Registry: r.Registry})
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Accept-Encoding") == "gzip" {
			req = req.Clone(req.Context())
			req.Header.Del("Accept-Encoding")
			compressed := &fastGzip{ResponseWriter: w}
			defer compressed.close()
			w = compressed
		}
		metrics.ServeHTTP(w, req)
	})
}

// fastGzip compresses a response, unless it is an error.
type fastGzip struct {
	http.ResponseWriter
	plain bool
	z     *gzip.Writer
}

func (w *fastGzip) WriteHeader(status int) {
	w.plain = w.z == nil
	w.ResponseWriter.WriteHeader(status)
}

func (w *fastGzip) Write(p []byte) (int, error) {
	if w.plain {
		return w.ResponseWriter.Write(p)
	}
	if w.z == nil {
		w.Header().Set("Content-Encoding", "gzip")
		w.z, _ = gzip.NewWriterLevel(w.ResponseWriter, gzip.BestSpeed) // the level is valid
	}
	return w.z.Write(p)
}

func (w *fastGzip) close() {
	if w.z != nil {
		_ = w.z.Close() // an error means that the scraper is gone
	}
}
