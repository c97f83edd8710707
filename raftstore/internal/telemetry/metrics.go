package telemetry

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"

	direct "github.com/hashicorp/go-metrics"
	gometrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
)

// hashicorp/raft reports its metrics to a global sink of go-metrics. This file installs a sink that keeps them as
// Prometheus metrics, with the prefix ha_dispatcher_.

// raftSink is both a go-metrics sink and a prometheus.Collector. go-metrics has a single destination per process, so
// all stores in a process share this sink, and it outlives them.
//
// go-metrics has a Prometheus sink of its own, but that builds names and labels anew for each of the dozens of values
// per log entry. It would take about 8 % of the CPU time of a node with one client.
type raftSink struct {
	mu      sync.RWMutex
	metrics map[string]prometheus.Metric // by name and labels
}

// raftMetrics returns the process's sink, which it installs on first use.
var raftMetrics = sync.OnceValues(installForThisRaft)

// RegisterRaftMetrics adds raft's metrics to a registry, unless another store has done so. The first call in a process
// installs the global sink.
func RegisterRaftMetrics(reg prometheus.Registerer) error {
	sink, err := raftMetrics()
	if err == nil {
		err = reg.Register(sink)
	}
	if _, registered := errors.AsType[prometheus.AlreadyRegisteredError](err); err == nil || registered {
		return nil
	}
	return fmt.Errorf("raftstore: raft's metrics: %w", err)
}

// findOrCreate returns the metric with this name and these labels, and calls create on its first use. It runs for every
// value that raft reports, so it builds the map's key in a local buffer, and takes only the read lock for an existing
// metric.
func (s *raftSink) findOrCreate(key []string, labels []gometrics.Label, create func(prometheus.Opts) prometheus.Metric) prometheus.Metric {
	var buf [128]byte
	id := buf[:0]
	for _, part := range key {
		id = append(append(id, '_'), part...)
	}
	for _, l := range labels {
		id = append(append(append(append(id, 0), l.Name...), 0), l.Value...)
	}
	s.mu.RLock()
	m := s.metrics[string(id)]
	s.mu.RUnlock()
	if m != nil {
		return m
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if m = s.metrics[string(id)]; m == nil {
		name := "ha_dispatcher_" + illegalInName.ReplaceAllString(strings.Join(key, "_"), "_")
		o := prometheus.Opts{Name: name, Help: name, ConstLabels: prometheus.Labels{}}
		for _, l := range labels {
			o.ConstLabels[l.Name] = l.Value
		}
		m = create(o)
		s.metrics[string(id)] = m
	}
	return m
}

// illegalInName matches a character that the name of a metric cannot contain.
var illegalInName = regexp.MustCompile(`\W`)

func newGauge(o prometheus.Opts) prometheus.Metric {
	return prometheus.NewGauge(prometheus.GaugeOpts(o))
}

func newCounter(o prometheus.Opts) prometheus.Metric {
	return prometheus.NewCounter(prometheus.CounterOpts(o))
}

func newSummary(o prometheus.Opts) prometheus.Metric {
	return prometheus.NewSummary(prometheus.SummaryOpts{Name: o.Name, Help: o.Help, ConstLabels: o.ConstLabels})
}

// The following methods implement go-metrics' MetricSink. Its samples become summaries without quantiles.

func (s *raftSink) SetGauge(key []string, v float32) { s.SetGaugeWithLabels(key, v, nil) }
func (s *raftSink) SetGaugeWithLabels(key []string, v float32, l []gometrics.Label) {
	s.findOrCreate(key, l, newGauge).(prometheus.Gauge).Set(float64(v))
}

func (s *raftSink) IncrCounter(key []string, v float32) { s.IncrCounterWithLabels(key, v, nil) }
func (s *raftSink) IncrCounterWithLabels(key []string, v float32, l []gometrics.Label) {
	s.findOrCreate(key, l, newCounter).(prometheus.Counter).Add(float64(v))
}

func (s *raftSink) AddSample(key []string, v float32) { s.AddSampleWithLabels(key, v, nil) }
func (s *raftSink) AddSampleWithLabels(key []string, v float32, l []gometrics.Label) {
	s.findOrCreate(key, l, newSummary).(prometheus.Summary).Observe(float64(v))
}

// EmitKey does nothing: Prometheus has no equivalent, and raft doesn't use it.
func (*raftSink) EmitKey([]string, float32) {}

// Describe implements prometheus.Collector. It sends a single description, which is enough to prevent double
// registration. The real metrics are known only once raft uses them.
func (*raftSink) Describe(descs chan<- *prometheus.Desc) {
	descs <- prometheus.NewDesc("ha_dispatcher_raft", "metrics of hashicorp/raft", nil, nil)
}

// Collect implements prometheus.Collector. It sends all metrics that raft has recorded.
func (s *raftSink) Collect(metrics chan<- prometheus.Metric) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, m := range s.metrics {
		metrics <- m
	}
}

// A process can have two global sinks: that of armon/go-metrics, and that of hashicorp/go-metrics. Package compat sends
// to the former, or with the build tag hashicorpmetrics to the latter. raft v1.7.3 uses compat, whereas v1.8.0 bypasses
// it and always uses the latter. A program may be built with either version.

// reachesSink holds a function that reports whether raft's metrics still go to the raftSink. It is nil until that sink
// is installed.
var reachesSink atomic.Pointer[func() bool]

// LostRaftMetrics returns a sentence that says which of raft's metrics don't reach Prometheus, and why. It returns ""
// if all do, or if RegisterRaftMetrics was never called. The result changes if the program installs a sink of its own
// later.
func LostRaftMetrics() string {
	if reaches := reachesSink.Load(); reaches == nil || (*reaches)() {
		return ""
	}
	return "most ha_dispatcher_raft_* metrics are missing or frozen, because raft sends them to this program's own global go-metrics sink"
}

// installForThisRaft installs the sink where the linked version of raft sends its metrics. It recognizes v1.8.0 by a
// field that this version has added to raft.Config, because tests and some builds have no list of modules.
func installForThisRaft() (*raftSink, error) {
	_, bypassed := reflect.TypeFor[raft.Config]().FieldByName("RestoreCommittedLogs")
	return installSink(bypassed)
}

// installSink creates a raftSink, and makes it the sink behind package compat. If raft has bypassed compat, it also
// becomes the sink of hashicorp/go-metrics, unless the program has already installed one there.
func installSink(bypassed bool) (*raftSink, error) {
	sink := &raftSink{metrics: make(map[string]prometheus.Metric)}
	cfg := gometrics.DefaultConfig("")
	cfg.EnableHostname, cfg.EnableRuntimeMetrics = false, false
	installed, err := gometrics.NewGlobal(cfg, sink)
	reaches := func() bool { return gometrics.Default() == installed }
	if err == nil && bypassed {
		installedDirect := any(installed) // with the build tag, both sinks are the same
		// go-metrics starts with a zero Config, which drops every metric.
		if reflect.ValueOf(direct.Default().Config).IsZero() {
			onlyRaft := &direct.Config{TimerGranularity: cfg.TimerGranularity, AllowedPrefixes: []string{"raft."}}
			installedDirect, err = direct.NewGlobal(onlyRaft, directSink{sink})
		}
		reaches = func() bool { return direct.Default() == installedDirect }
	}
	reachesSink.Store(&reaches)
	return sink, err
}

// directSink adapts a raftSink to hashicorp/go-metrics, whose Label may be another type than that of compat.
type directSink struct{ *raftSink }

func (d directSink) SetGaugeWithLabels(key []string, v float32, l []direct.Label) {
	d.raftSink.SetGaugeWithLabels(key, v, compatLabels(l))
}

func (d directSink) IncrCounterWithLabels(key []string, v float32, l []direct.Label) {
	d.raftSink.IncrCounterWithLabels(key, v, compatLabels(l))
}

func (d directSink) AddSampleWithLabels(key []string, v float32, l []direct.Label) {
	d.raftSink.AddSampleWithLabels(key, v, compatLabels(l))
}

// compatLabels converts labels of hashicorp/go-metrics to those of package compat.
func compatLabels(labels []direct.Label) []gometrics.Label {
	converted := make([]gometrics.Label, len(labels))
	for i, l := range labels {
		converted[i] = gometrics.Label{Name: l.Name, Value: l.Value}
	}
	return converted
}

// NodeOpts adds the prefix and the label that all metrics of a node share.
func NodeOpts(nodeID, name, help string) prometheus.Opts {
	return prometheus.Opts{Name: "ha_dispatcher_raftstore_" + name, Help: help, ConstLabels: prometheus.Labels{"node": nodeID}}
}

// HistogramOpts is NodeOpts for a histogram of durations from 0.1 ms to 3.3 s.
func HistogramOpts(nodeID, name, help string) prometheus.HistogramOpts {
	o := NodeOpts(nodeID, name, help)
	buckets := prometheus.ExponentialBuckets(0.0001, 2, 16)
	return prometheus.HistogramOpts{Name: o.Name, Help: help, ConstLabels: o.ConstLabels, Buckets: buckets}
}
