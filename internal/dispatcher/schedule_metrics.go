package dispatcher

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/launch"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// scheduleMetrics is the prometheus.Collector for the metrics that have a series per schedule. The values are read from
// the replicated state at each scrape, so all nodes report the same.
//
// A cluster may have thousands of schedules, so the collector reuses the series of those that have not changed since the
// last scrape. It is also a prometheus.Gatherer, because passing this many series through a registry would be the
// largest cost of a scrape.
type scheduleMetrics struct {
	state    *fsm.State
	families []scheduleFamily
	mu       sync.Mutex       // protects latest
	latest   []scheduleSeries // of the latest scrape, sorted by the schedule's name
}

// scheduleFamily is one metric, with a series for each schedule.
type scheduleFamily struct {
	name, help    string
	desc          *prometheus.Desc
	kind          prometheus.ValueType
	keepZerosUpTo int // series with the value 0 are omitted if there are more schedules than this
	value         func(*scheduleSeries) float64
}

// scheduleSeries has the series of one schedule. They depend on the record and on failing. Records are immutable, so a
// scrape need not read one that it has seen before.
type scheduleSeries struct {
	*fsm.Schedule
	failing  bool          // the result of query.ScheduleFailing, which also depends on the schedule's runs
	settled  bool          // failing cannot change without a new record, which saves looking up the runs
	byFamily []*dto.Metric // by index in scheduleMetrics.families; nil if the series is omitted
}

// maxSchedulesWithZeros is the number of schedules above which the metrics about problems omit series with the value 0, to
// keep a scrape small.
const maxSchedulesWithZeros = 1000

// The names of the labels. They are variables, so that all series can point to them.
var scheduleLabel, queueLabel = "schedule", "queue"

// newScheduleMetrics returns the collector for the schedules in state, with all of its families defined.
func newScheduleMetrics(state *fsm.State) *scheduleMetrics {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	const omitZeros, keepZeros = 0, math.MaxInt // values of scheduleFamily.keepZerosUpTo
	m := &scheduleMetrics{state: state}
	add := func(name, help string, kind prometheus.ValueType, zerosUpTo int, value func(*scheduleSeries) float64) {
		name = "ha_dispatcher_schedule_" + name
		desc := prometheus.NewDesc(name, help, []string{queueLabel, scheduleLabel}, nil)
		family := scheduleFamily{name: name, help: help, desc: desc, kind: kind, keepZerosUpTo: zerosUpTo, value: value}
		m.families = append(m.families, family)
	}
	add("last_success_timestamp_seconds", "When the latest successful run of the schedule finished.", gauge, omitZeros,
		func(s *scheduleSeries) float64 { return float64(s.SuccessMs) / 1000 })
	add("last_missed_timestamp_seconds", "The latest scheduled time whose run was missed or skipped.", gauge, omitZeros,
		func(s *scheduleSeries) float64 { return float64(s.MissedMs) / 1000 })
	add("missed_runs_total", "Runs missed because no node could start them.", counter, keepZeros,
		func(s *scheduleSeries) float64 { return float64(s.Missed) })
	add("skipped_runs_total", "Runs skipped because an earlier run was in progress, or because their queue refused them.",
		counter, keepZeros,
		func(s *scheduleSeries) float64 { return float64(s.Skipped) })
	add("failed_runs_total", "Runs that failed, were lost or reached a time limit.", counter, maxSchedulesWithZeros,
		func(s *scheduleSeries) float64 { return float64(s.Failures) })
	add("failing", "1 while a run is being retried, or after a run outside a backfill has failed. "+
		"It is cleared when every failed time has been repeated successfully or, except with queue-all, when a later regular run succeeds.",
		gauge, maxSchedulesWithZeros,
		func(s *scheduleSeries) float64 { return oneIf(s.failing) })
	add("backfill_failed_times", "Scheduled times whose backfill run failed and has not been repeated.", gauge, maxSchedulesWithZeros,
		func(s *scheduleSeries) float64 { return float64(len(query.FailedInBackfill(s.Schedule))) })
	add("uncertain_times", "Scheduled times that may or may not have run, because a restore or a recovery lost recent history.",
		gauge, maxSchedulesWithZeros,
		func(s *scheduleSeries) float64 { return float64(len(query.UncertainTimes(s.Schedule))) })
	add("backlog_times", "Regular times that are due, and wait for earlier runs or for room in the queue.", gauge, maxSchedulesWithZeros,
		func(s *scheduleSeries) float64 { return float64(query.ScheduleBacklog(s.Schedule)) })
	add("owner_revoked", "1 if the schedule keeps running although its owner's last token was revoked.", gauge, maxSchedulesWithZeros,
		func(s *scheduleSeries) float64 { return oneIf(query.ScheduleOrphaned(s.Schedule)) })
	return m
}

// Describe implements prometheus.Collector.
func (m *scheduleMetrics) Describe(out chan<- *prometheus.Desc) {
	for i := range m.families {
		out <- m.families[i].desc
	}
}

// Collect implements prometheus.Collector.
func (m *scheduleMetrics) Collect(out chan<- prometheus.Metric) {
	for i, all := range m.currentByFamily() {
		for _, series := range all {
			out <- builtMetric{m.families[i].desc, series}
		}
	}
}

// Gather implements prometheus.Gatherer, and returns the same series as Collect. They are shared with later scrapes,
// and must not be modified.
func (m *scheduleMetrics) Gather() (families []*dto.MetricFamily, _ error) {
	for i, all := range m.currentByFamily() {
		if f := &m.families[i]; len(all) > 0 {
			families = append(families, &dto.MetricFamily{Name: &f.name, Help: &f.help, Type: f.kind.ToDTO(), Metric: all})
		}
	}
	return families, nil
}

// currentByFamily returns the current series of each family, sorted by the schedule's name.
func (m *scheduleMetrics) currentByFamily() [][]*dto.Metric {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.update(m.state.View())
	out := make([][]*dto.Metric, len(m.families))
	for _, s := range m.latest {
		for i, series := range s.byFamily {
			if series == nil {
				continue
			}
			if out[i] == nil {
				out[i] = make([]*dto.Metric, 0, len(m.latest))
			}
			out[i] = append(out[i], series)
		}
	}
	return out
}

// update recomputes m.latest. The old list and the schedules are both sorted by name, so one pass finds the series that
// are still right. m.mu must be held.
func (m *scheduleMetrics) update(v *fsm.View) {
	old := m.latest
	all := slices.AppendSeq(make([]*fsm.Schedule, 0, len(old)), v.Schedules)
	if (len(old) > maxSchedulesWithZeros) != (len(all) > maxSchedulesWithZeros) { // other series are omitted now
		old = nil
	}
	m.latest = make([]scheduleSeries, len(all))
	for i, s := range all {
		for len(old) > 0 && old[0].Schedule != s && old[0].Name <= s.Name {
			old = old[1:]
		}
		if len(old) > 0 && old[0].isCurrent(v, s) {
			m.latest[i], old = old[0], old[1:]
		} else {
			m.latest[i] = m.newSeries(v, s, len(all))
		}
	}
}

// isCurrent reports whether these series are right for the schedule s.
func (old *scheduleSeries) isCurrent(v *fsm.View, s *fsm.Schedule) bool {
	return old.Schedule == s && (old.settled || old.failing == query.ScheduleFailing(v, s))
}

// newSeries builds the series of s, which is one of total schedules. They share their labels, because much of the time
// for encoding them goes to fetching them from memory.
func (m *scheduleMetrics) newSeries(v *fsm.View, s *fsm.Schedule, total int) scheduleSeries {
	out := scheduleSeries{
		Schedule: s, failing: query.ScheduleFailing(v, s), settled: len(s.Runs) == 0 || query.ScheduleSucceeded(v, s),
		byFamily: make([]*dto.Metric, len(m.families)),
	}
	labels := []*dto.LabelPair{
		{Name: &queueLabel, Value: new(cmp.Or(s.Driver.GetQueue(), launch.DefaultQueue))},
		{Name: &scheduleLabel, Value: new(strings.Clone(s.Name))},
	}
	for i, f := range m.families {
		switch value := f.value(&out); {
		case value == 0 && total > f.keepZerosUpTo:
		case f.kind == prometheus.CounterValue:
			out.byFamily[i] = &dto.Metric{Label: labels, Counter: &dto.Counter{Value: new(value)}}
		default:
			out.byFamily[i] = &dto.Metric{Label: labels, Gauge: &dto.Gauge{Value: new(value)}}
		}
	}
	return out
}

// builtMetric is a prometheus.Metric for a counter or a gauge that has been built already.
type builtMetric struct {
	desc   *prometheus.Desc
	series *dto.Metric
}

// Desc implements prometheus.Metric.
func (m builtMetric) Desc() *prometheus.Desc { return m.desc }

// Write implements prometheus.Metric.
func (m builtMetric) Write(out *dto.Metric) error {
	out.Label = m.series.Label
	out.Counter, out.Gauge = m.series.Counter, m.series.Gauge
	return nil
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
