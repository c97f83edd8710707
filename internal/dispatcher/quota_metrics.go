package dispatcher

import (
	"cmp"
	"slices"
	"sort"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// maxAccountsInMetrics is how many queues, and how many users, have series of their own; see busiestAndRest.
const maxAccountsInMetrics = 100

// quotaMetrics is the prometheus.Collector for the usage and the limits of queues and users. It also reports how many
// more drivers the cluster accepts, because drivers that a limit holds back don't count toward the maximum. The values
// are read from the replicated state at each scrape, so all nodes report the same.
type quotaMetrics struct {
	state       *fsm.State
	driversLeft *prometheus.Desc // how many more drivers the cluster accepts
	gauges      []quotaGauge
}

// quotaGauge is one metric, with a series for each queue and user.
type quotaGauge struct {
	desc  *prometheus.Desc
	value func(*api.Usage) float64 // the argument's Quota is never nil
}

// newQuotaMetrics returns the collector for the queues and users in state, with all of its gauges defined.
func newQuotaMetrics(state *fsm.State) *quotaMetrics {
	const mib = 1 << 20
	m := &quotaMetrics{state: state, driversLeft: prometheus.NewDesc("ha_dispatcher_queue_room",
		"How many more drivers the cluster accepts before it reaches spark.mesos.maxDrivers. "+
			"Drivers that are held back by a limit or a pause do not use up this room. "+
			"With fair shares, each queue has its own room, and this is the smallest.", nil, nil)}
	add := func(name, help string, value func(*api.Usage) float64) {
		desc := prometheus.NewDesc("ha_dispatcher_quota_"+name, help, []string{"kind", "name"}, nil)
		m.gauges = append(m.gauges, quotaGauge{desc, value})
	}
	add("used_drivers", "Launched drivers of the queue or user.", func(u *api.Usage) float64 { return float64(u.Running) })
	add("used_driver_cores", "Cores of the launched drivers of the queue or user.", func(u *api.Usage) float64 { return u.Cores })
	add("used_cores", "Cores of the drivers, executors and tasks of the queue or user.",
		func(u *api.Usage) float64 { return u.TotalCores })
	add("used_memory_bytes", "Memory of the drivers, executors and tasks of the queue or user.",
		func(u *api.Usage) float64 { return float64(u.TotalMemoryMiB) * mib })
	add("limit_drivers", "The --running limit of the queue or user; 0 if there is none.",
		func(u *api.Usage) float64 { return float64(u.Quota.Running) })
	add("limit_driver_cores", "The --cores limit of the queue or user; 0 if there is none.",
		func(u *api.Usage) float64 { return u.Quota.Cores })
	add("limit_cores", "The --total-cores limit of the queue or user; 0 if there is none.",
		func(u *api.Usage) float64 { return u.Quota.TotalCores })
	add("limit_memory_bytes", "The --total-memory limit of the queue or user; 0 if there is none.",
		func(u *api.Usage) float64 { return float64(u.Quota.TotalMemoryMiB) * mib })
	add("waiting_drivers", "Queued drivers of the queue or user.", func(u *api.Usage) float64 { return float64(u.Waiting) })
	add("held_drivers", "Queued drivers that are held back because the queue or user is at a limit or is paused.",
		func(u *api.Usage) float64 { return float64(u.Held) })
	add("paused", "1 if the queue or user is paused.", func(u *api.Usage) float64 { return oneIf(u.Quota.Paused) })
	return m
}

// Describe implements prometheus.Collector.
func (m *quotaMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- m.driversLeft
	for _, g := range m.gauges {
		out <- g.desc
	}
}

// Collect implements prometheus.Collector. All series of a scrape come from one view of the state.
func (m *quotaMetrics) Collect(out chan<- prometheus.Metric) {
	v := m.state.View()
	driversLeft := max(int(v.Policy().MaxDrivers)-query.CountTowardMaxDrivers(v), 0)
	out <- prometheus.MustNewConstMetric(m.driversLeft, prometheus.GaugeValue, float64(driversLeft))
	usage := query.Usage(v)
	// Usage lists the queues before the users, and each entry has either a Queue or a User.
	firstUser := sort.Search(len(usage), func(i int) bool { return usage[i].User != "" })
	for kind, all := range map[string][]api.Usage{"queue": usage[:firstUser], "user": usage[firstUser:]} {
		for _, u := range busiestAndRest(all) {
			if u.Quota == nil {
				u.Quota = new(api.Quota)
			}
			for _, g := range m.gauges {
				out <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, g.value(&u), kind, cmp.Or(u.Queue, u.User))
			}
		}
	}
}

// busiestAndRest bounds the number of series. It keeps the maxAccountsInMetrics busiest queues or users, and the
// default limit for users. It adds up the others under the empty name, so that sums stay correct. It may reorder all.
func busiestAndRest(all []api.Usage) []api.Usage {
	if len(all) <= maxAccountsInMetrics {
		return all
	}
	slices.SortFunc(all, query.CompareBusiest)
	kept := slices.Clip(all[:maxAccountsInMetrics])
	var rest api.Usage
	for _, u := range all[maxAccountsInMetrics:] {
		if u.User == fsm.AnyUser {
			kept = append(kept, u)
			continue
		}
		rest.Running += u.Running
		rest.Cores += u.Cores
		rest.TotalCores += u.TotalCores
		rest.TotalMemoryMiB += u.TotalMemoryMiB
		rest.Waiting += u.Waiting
		rest.Held += u.Held
	}
	return append(kept, rest)
}
