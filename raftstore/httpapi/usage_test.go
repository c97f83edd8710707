package httpapi_test

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/testutil"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/httpapi"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func scrape(registry *prometheus.Registry) string {
	w := httptest.NewRecorder()
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return strings.ReplaceAll(w.Body.String(), "ha_dispatcher_raftstore_", "")
}

func TestCallsAndRefusalsAreCountedByKindAndByRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewRegistry()
		s := serve(t, 1, func(cfg *raftstore.Config) { cfg.Registerer, cfg.BackgroundSnapshots = registry, true })
		assert.Must(addRoute.Do(s.Ctx(), s.client, addArgs{Name: "ann", N: 1}))
		assert.ErrorIs(t, "a refusal", errOf(addRoute.Do(s.Ctx(), s.client, addArgs{Name: "ann", N: -1})), errNegative)
		assert.Must(sumRoute.Read(s.Ctx(), s.client, "ann"))
		s.backUp() // its replay does not count
		s.revoked.Store(true)
		assert.ErrorContains(t, errOf(sumRoute.Read(s.Ctx(), s.client, "ann")), "revoked")
		assert.Must(s.http.Post(s.urls[0]+"/made-up", "", nil)).Body.Close()
		assert.Contains(t, scrape(registry),
			`kind_seconds_count{kind="add",node="n1"} 2`+"\n", `kind_refusals_total{kind="add",node="n1"} 1`+"\n",
			`kind_seconds_count{kind="own",node="n1"} 0`, `route_seconds_count{node="n1",route="add"} 2`+"\n",
			`route_seconds_count{node="n1",route="sum"} 2`+"\n", `route_refusals_total{code="rejected",node="n1",route="add"} 1`+"\n",
			`route_refusals_total{code="denied",node="n1",route="sum"} 1`+"\n")
		assert.NotContains(t, scrape(registry), "made-up")
	})
}

func TestWhateverHoldsTheStateForLongIsLoggedByName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var kinds raftstore.Kinds[int]
		sleep := func(_ *int, ms int) (int, error) { time.Sleep(time.Duration(ms) * time.Millisecond); return 0, nil }
		nap := raftstore.Register(&kinds, "nap", sleep)
		var log testutil.LogBuffer
		registry := prometheus.NewRegistry()
		c := storetest.Replicate(t, kinds.Apply, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) {
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			cfg.Registerer, cfg.Hooks = registry, raftstore.Hooks{}
		}})
		node := c.Leader().Inside()
		handler := assert.Must(httpapi.NewHandler(node, httpapi.Options{Caller: httpapi.Anyone}, httpapi.Query("report", sleep)))
		query := func(ms string) {
			handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/report", strings.NewReader(ms)))
		}
		assert.Must(nap.DoAll(c.Ctx(), node, []int{0, 100, 0, 100}))
		query("100")
		assert.NotContains(t, log.String(), "held up")

		assert.Must(nap.DoAll(c.Ctx(), node, []int{0, 101, 0}))
		query("2500")
		assert.NoError(t, node.Read(c.Ctx(), func(*int) { time.Sleep(200 * time.Millisecond) }))
		assert.Contains(t, log.String(), "kind=nap", "took=101ms", "route=report took=2.5s", "LoggedByName.func1:", "took=200ms")
		assert.Equal(t, "the lines", strings.Count(log.String(), "held up"), 3)
		assert.Contains(t, scrape(registry), `kind_seconds_sum{kind="nap",node="n1"} 0.301`, `route_seconds_sum{node="n1",route="report"} 2.6`)

		for range 40 {
			query("125")
		}
		assert.Equal(t, "the lines after five more seconds", strings.Count(log.String(), "held up"), 10)
	})
}

func TestEachCommandOfABatchCountsOnlyItsOwnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var kinds raftstore.Kinds[int]
		sleep := func(_ *int, d time.Duration) (int, error) { time.Sleep(d); return 0, nil }
		nap := raftstore.Register(&kinds, "nap", sleep)
		registry := prometheus.NewRegistry()
		c := storetest.Replicate(t, kinds.Apply, storetest.Options{Nodes: 1, Tune: func(cfg *raftstore.Config) {
			cfg.Registerer, cfg.Hooks = registry, raftstore.Hooks{}
		}})
		// The first is so short that the others follow it without releasing the state.
		assert.Must(nap.DoAll(c.Ctx(), c.Leader().Inside(), []time.Duration{500 * time.Microsecond, 0, 0}))
		assert.Contains(t, scrape(registry), `kind_seconds_sum{kind="nap",node="n1"} 0.0005`+"\n")
	})
}

func TestAMetricShowsHowFarAnOutageHasPutTheLogTimeBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewRegistry()
		s := serve(t, 1, func(cfg *raftstore.Config) { cfg.Registerer = registry })
		s.addDirectly("ann", 1)
		assert.Contains(t, scrape(registry), `log_time_lag_seconds{node="n1"} 0`)
		s.Nodes[0].Stop()
		time.Sleep(time.Hour)
		s.Nodes[0].Start()
		assert.Contains(t, scrape(registry), `log_time_lag_seconds{node="n1"} 3600`)
	})
}
