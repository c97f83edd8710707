package dispatcher

import (
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/internal/schedulequery"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
)

// scheduleMetrics is the prometheus.Collector for the metrics that have a series per schedule. The values are read from
// the replicated state at each scrape, so all nodes report the same.
//
// A cluster may have thousands of schedules, so the collector reuses the series that have not changed since the last
// scrape. It is also a prometheus.Gatherer, because passing this many series through a registry would be the largest
// cost of a scrape.
type scheduleMetrics struct {
	state    *fsm.State
	mu       sync.Mutex // held during a scrape; protects succeeded and each family's latest
	families []scheduleFamily
	// succeeded remembers the records for which schedulequery.Succeeded is true, which saves looking up their runs.
	// Records are immutable, so a schedule that changes gets a new key.
	succeeded map[*fsm.Schedule]bool
}

// scheduleFamily is one metric, with a series for each schedule.
type scheduleFamily struct {
	name, help    string
	desc          *prometheus.Desc
	kind          prometheus.ValueType
	keepZerosUpTo int // series with the value 0 are omitted if there are more schedules than this
	value         func(*fsm.View, *fsm.Schedule) float64
	// latest has the series of the latest scrape, sorted by the schedule's name. Few change between scrapes, and
	// creating one costs more than sending it.
	latest []scheduleSeries
}

// scheduleSeries is the series of one schedule in a family.
type scheduleSeries struct {
	name     string // the schedule's name
	value    float64
	metric   prometheus.Metric
	gathered *dto.Metric // nil until Gather needs it
}

// maxSchedulesWithZeros is the number of schedules above which the metrics about problems omit series with the value 0, to
// keep a scrape small.
const maxSchedulesWithZeros = 1000

// newScheduleMetrics returns the collector for the schedules in state, with all of its families defined.
func newScheduleMetrics(state *fsm.State) *scheduleMetrics {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	const omitZeros, keepZeros = 0, math.MaxInt // values of scheduleFamily.keepZerosUpTo
	m := &scheduleMetrics{state: state, succeeded: make(map[*fsm.Schedule]bool)}
	add := func(name, help string, kind prometheus.ValueType, zerosUpTo int, value func(*fsm.View, *fsm.Schedule) float64) {
		name = "ha_dispatcher_schedule_" + name
		desc := prometheus.NewDesc(name, help, []string{"schedule"}, nil)
		family := scheduleFamily{name: name, help: help, desc: desc, kind: kind, keepZerosUpTo: zerosUpTo, value: value}
		m.families = append(m.families, family)
	}
	add("last_success_timestamp_seconds", "When the latest successful run of the schedule finished.", gauge, omitZeros,
		func(_ *fsm.View, s *fsm.Schedule) float64 { return float64(s.SuccessMs) / 1000 })
	add("last_missed_timestamp_seconds", "The latest scheduled time whose run was missed or skipped.", gauge, omitZeros,
		func(_ *fsm.View, s *fsm.Schedule) float64 { return float64(s.MissedMs) / 1000 })
	add("missed_runs_total", "Runs missed because no node could start them.", counter, keepZeros,
		func(_ *fsm.View, s *fsm.Schedule) float64 { return float64(s.Missed) })
	add("skipped_runs_total", "Runs skipped because an earlier run was in progress, or because their queue refused them.",
		counter, keepZeros,
		func(_ *fsm.View, s *fsm.Schedule) float64 { return float64(s.Skipped) })
	add("failed_runs_total", "Runs that failed, were lost or reached a time limit.", counter, maxSchedulesWithZeros,
		func(_ *fsm.View, s *fsm.Schedule) float64 { return float64(s.Failures) })
	add("failing", "1 while a run is being retried, or after a run outside a backfill has failed. "+
		"A failure is cleared when a later regular run succeeds, or when every failed time has been repeated successfully.",
		gauge, maxSchedulesWithZeros,
		func(v *fsm.View, s *fsm.Schedule) float64 { return oneIf(m.isFailing(v, s)) })
	add("backfill_failed_times", "Scheduled times whose backfill run failed and has not been repeated.", gauge, maxSchedulesWithZeros,
		func(_ *fsm.View, s *fsm.Schedule) float64 { return float64(len(schedulequery.FailedInBackfill(s))) })
	add("uncertain_times", "Scheduled times that may or may not have run, because a restore or a recovery lost recent history.",
		gauge, maxSchedulesWithZeros,
		func(_ *fsm.View, s *fsm.Schedule) float64 { return float64(len(schedulequery.Uncertain(s))) })
	add("owner_revoked", "1 if the schedule keeps running although its owner's last token was revoked.", gauge, maxSchedulesWithZeros,
		func(_ *fsm.View, s *fsm.Schedule) float64 { return oneIf(schedulequery.Orphaned(s)) })
	return m
}

// beginScrape returns the current state and its schedules, sorted by name. It also keeps m.succeeded from growing
// without bound. m.mu must be held.
func (m *scheduleMetrics) beginScrape() (*fsm.View, []*fsm.Schedule) {
	v := m.state.View()
	all := slices.Collect(v.Schedules)
	if len(m.succeeded) > 2*len(all) { // most entries are of records that have been replaced
		clear(m.succeeded)
	}
	return v, all
}

// isFailing is schedulequery.Failing with a cache for the usual case. m.mu must be held.
func (m *scheduleMetrics) isFailing(v *fsm.View, s *fsm.Schedule) bool {
	if !m.succeeded[s] && schedulequery.Succeeded(v, s) {
		m.succeeded[s] = true
	}
	return !m.succeeded[s] && schedulequery.Failing(v, s)
}

// Describe implements prometheus.Collector.
func (m *scheduleMetrics) Describe(out chan<- *prometheus.Desc) {
	for i := range m.families {
		out <- m.families[i].desc
	}
}

// Collect implements prometheus.Collector.
func (m *scheduleMetrics) Collect(out chan<- prometheus.Metric) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, all := m.beginScrape()
	for i := range m.families {
		f := &m.families[i]
		f.update(v, all)
		for _, s := range f.latest {
			out <- s.metric
		}
	}
}

// Gather implements prometheus.Gatherer, and returns the same series as Collect. They are shared with later scrapes,
// and must not be modified.
func (m *scheduleMetrics) Gather() (families []*dto.MetricFamily, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, all := m.beginScrape()
	for i := range m.families {
		f := &m.families[i]
		f.update(v, all)
		if len(f.latest) == 0 {
			continue
		}
		out := &dto.MetricFamily{Name: &f.name, Help: &f.help, Type: f.kind.ToDTO(), Metric: make([]*dto.Metric, len(f.latest))}
		for j := range f.latest {
			s := &f.latest[j]
			if s.gathered == nil {
				s.gathered = new(dto.Metric)
				err = errors.Join(err, s.metric.Write(s.gathered))
			}
			out.Metric[j] = s.gathered
		}
		families = append(families, out)
	}
	return families, err
}

// update recomputes f.latest for the schedules in all. Both lists are sorted by name, so one pass finds the old series
// that still have the right value.
func (f *scheduleFamily) update(v *fsm.View, all []*fsm.Schedule) {
	old := f.latest
	f.latest = make([]scheduleSeries, 0, len(old))
	for _, s := range all {
		value := f.value(v, s)
		if value == 0 && len(all) > f.keepZerosUpTo {
			continue
		}
		for len(old) > 0 && old[0].name < s.Name {
			old = old[1:]
		}
		if len(old) > 0 && old[0].name == s.Name && old[0].value == value {
			f.latest = append(f.latest, old[0])
		} else {
			metric := prometheus.MustNewConstMetric(f.desc, f.kind, value, s.Name)
			f.latest = append(f.latest, scheduleSeries{name: s.Name, value: value, metric: metric})
		}
	}
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
