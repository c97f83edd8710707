package node

import (
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

func TestTheShortcutForMetricsServesTheSameText(t *testing.T) {
	scrape := func(r *metricsRegistry, encoding string) *httptest.ResponseRecorder {
		w, req := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/metrics", nil)
		req.Header.Set("Accept-Encoding", encoding)
		r.handler().ServeHTTP(w, req)
		return w
	}
	shared, private := &metricsRegistry{Registry: prometheus.NewRegistry()}, &metricsRegistry{Registry: prometheus.NewRegistry(),
		private: true}
	gatherer := prometheus.NewRegistry()
	gatherer.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "many", Help: "Many."}))
	if err := errors.Join(shared.Register(gatherer), private.Register(gatherer)); err != nil {
		t.Fatal(err)
	}
	if len(shared.direct) != 0 || len(private.direct) != 1 {
		t.Errorf("a caller's registry has %d shortcuts and the node's own has %d, want 0 and 1", len(shared.direct), len(private.direct))
	}
	want, w := scrape(shared, "").Body.String(), scrape(private, "gzip")
	z, err := gzip.NewReader(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(z); err != nil || string(got) != want || !strings.Contains(want, "many 0") || w.Header().Get("Content-Encoding") != "gzip" {
		t.Errorf("got %v, %v and\n%s\nwant\n%s", err, w.Header(), got, want)
	}

	private.direct[0] = prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return nil, errors.New("broken") })
	if w := scrape(private, "gzip"); w.Code != http.StatusInternalServerError || !strings.Contains(w.Body.String(), "broken") {
		t.Errorf("got %d %q, want 500 with the collector's error", w.Code, w.Body)
	}
}
