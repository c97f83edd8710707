package dispatcher

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
)

func TestQuotaMetricsAreBounded(t *testing.T) {
	s, log := serviceWithQueue()
	log.Clocked.Store(true)
	changes := []api.QuotaChange{
		{Queue: "urgent", Paused: new(true), Running: new(uint32(3)), Cores: new(4.0)},
		{User: "*", TotalCores: new(8.0), TotalMemoryMiB: new(int64(2))},
	}
	for i := range 2 * maxAccountsInMetrics { // paused users rank above the default
		changes = append(changes, api.QuotaChange{User: fmt.Sprint("user", i), Paused: new(true)})
	}
	for _, c := range changes {
		if err := s.SetQuota(t.Context(), c, Request{}); err != nil {
			t.Fatal(err)
		}
	}
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(newQuotaMetrics(log.State))
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]float64{}
	for _, f := range families {
		if f.GetName() == "ha_dispatcher_queue_room" {
			continue
		}
		if want := maxAccountsInMetrics + 4; len(f.Metric) != want { // two queues, the default and the other users
			t.Errorf("%s has %d series, want %d", f.GetName(), len(f.Metric), want)
		}
		for _, m := range f.Metric {
			got[strings.TrimPrefix(f.GetName(), "ha_dispatcher_quota_")+" "+m.Label[0].GetValue()+" "+m.Label[1].GetValue()] = m.GetGauge().GetValue()
		}
	}
	for series, want := range map[string]float64{
		"paused queue urgent": 1, "paused queue default": 0, "limit_drivers queue urgent": 3, "limit_driver_cores queue urgent": 4,
		"limit_cores user *": 8, "limit_memory_bytes user user0": 2 << 20, "held_drivers user ": 0,
	} {
		if n, found := got[series]; !found || n != want {
			t.Errorf("%s is %g, want %g; found: %t", series, n, want, found)
		}
	}
}

func TestMetricsAddUpTheLeastBusyUsers(t *testing.T) {
	var all []api.Usage
	for i := range maxAccountsInMetrics + 2 {
		all = append(all, api.Usage{User: fmt.Sprint(i), Running: 1, Cores: 2, TotalCores: 3, TotalMemoryMiB: 4, Waiting: 500, Held: i})
	}
	got := busiestAndRest(all)
	if want := (api.Usage{Running: 2, Cores: 4, TotalCores: 6, TotalMemoryMiB: 8, Waiting: 1000, Held: 1}); got[maxAccountsInMetrics] != want {
		t.Errorf("usage of the remaining users = %+v, want %+v", got[maxAccountsInMetrics:], want)
	}
}

func TestEachQuotaGaugeShowsItsOwnAmount(t *testing.T) {
	u := &api.Usage{Running: 1, Cores: 2, TotalCores: 3, TotalMemoryMiB: 4, Waiting: 5, Held: 6}
	u.Quota = &api.Quota{Running: 7, Cores: 8, TotalCores: 9, TotalMemoryMiB: 10}
	want := map[string]float64{
		"used_drivers": 1, "used_driver_cores": 2, "used_cores": 3, "used_memory_bytes": 4 << 20, "waiting_drivers": 5, "held_drivers": 6,
		"limit_drivers": 7, "limit_driver_cores": 8, "limit_cores": 9, "limit_memory_bytes": 10 << 20,
	}
	for _, g := range newQuotaMetrics(fsm.New()).gauges {
		_, name, _ := strings.Cut(g.desc.String(), "ha_dispatcher_quota_")
		name, _, _ = strings.Cut(name, `"`)
		assert.Equal(t, name, g.value(u), want[name])
		delete(want, name)
	}
	assert.Equal(t, "missing gauges", len(want), 0)
}
