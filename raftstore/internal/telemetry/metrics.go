package telemetry

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"

	direct "github.com/hashicorp/go-metrics"
	gometrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
)

// raftSink exposes hashicorp/raft's own metrics to Prometheus. go-metrics has a
// single destination per process, so all stores in a process share this sink, and
// it outlives them. go-metrics' own Prometheus sink builds names and labels anew
// for each of the dozens of values per log entry, which took 8 % of the CPU time
// of a node with one client.
type raftSink struct {
	mu      sync.RWMutex
	metrics map[string]prometheus.Metric // by name and labels
}

var raftMetrics = sync.OnceValues(installForThisRaft)

// RegisterRaftMetrics adds raft's metrics to a registry, unless another store has done so.
func RegisterRaftMetrics(reg prometheus.Registerer) error {
	k, err := raftMetrics()
	if err == nil {
		err = reg.Register(k)
	}
	if _, there := errors.AsType[prometheus.AlreadyRegisteredError](err); err == nil || there {
		return nil
	}
	return fmt.Errorf("raftstore: raft's metrics: %w", err)
}

// find returns the metric with this name and these labels, and creates it on first use.
func (k *raftSink) find(key []string, labels []gometrics.Label, create func(prometheus.Opts) prometheus.Metric) prometheus.Metric {
	var space [128]byte
	id := space[:0]
	for _, part := range key {
		id = append(append(id, '_'), part...)
	}
	for _, l := range labels {
		id = append(append(append(append(id, 0), l.Name...), 0), l.Value...)
	}
	k.mu.RLock()
	m := k.metrics[string(id)]
	k.mu.RUnlock()
	if m != nil {
		return m
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if m = k.metrics[string(id)]; m == nil {
		name := "ha_dispatcher_" + strings.Map(allowedInName, strings.Join(key, "_"))
		o := prometheus.Opts{Name: name, Help: name, ConstLabels: prometheus.Labels{}}
		for _, l := range labels {
			o.ConstLabels[l.Name] = l.Value
		}
		m = create(o)
		k.metrics[string(id)] = m
	}
	return m
}

func allowedInName(r rune) rune {
	if r == '_' || r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' {
		return r
	}
	return '_'
}

func newGauge(o prometheus.Opts) prometheus.Metric {
	return prometheus.NewGauge(prometheus.GaugeOpts(o))
}
func newCounter(o prometheus.Opts) prometheus.Metric {
	return prometheus.NewCounter(prometheus.CounterOpts(o))
}
func newSummary(o prometheus.Opts) prometheus.Metric {
	return prometheus.NewSummary(prometheus.SummaryOpts{Name: o.Name, Help: o.Help, ConstLabels: o.ConstLabels})
}

func (k *raftSink) SetGauge(key []string, v float32) { k.SetGaugeWithLabels(key, v, nil) }
func (k *raftSink) SetGaugeWithLabels(key []string, v float32, l []gometrics.Label) {
	k.find(key, l, newGauge).(prometheus.Gauge).Set(float64(v))
}

func (k *raftSink) IncrCounter(key []string, v float32) { k.IncrCounterWithLabels(key, v, nil) }
func (k *raftSink) IncrCounterWithLabels(key []string, v float32, l []gometrics.Label) {
	k.find(key, l, newCounter).(prometheus.Counter).Add(float64(v))
}

func (k *raftSink) AddSample(key []string, v float32) { k.AddSampleWithLabels(key, v, nil) }
func (k *raftSink) AddSampleWithLabels(key []string, v float32, l []gometrics.Label) {
	k.find(key, l, newSummary).(prometheus.Summary).Observe(float64(v))
}

// EmitKey does nothing: Prometheus has no equivalent, and raft doesn't use it.
func (*raftSink) EmitKey([]string, float32) {}

// Describe returns a single description, which is enough to prevent double
// registration. The other metrics are known only once raft uses them.
func (*raftSink) Describe(all chan<- *prometheus.Desc) {
	all <- prometheus.NewDesc("ha_dispatcher_raft", "metrics of hashicorp/raft", nil, nil)
}

// Collect sends all metrics that raft has recorded.
func (k *raftSink) Collect(all chan<- prometheus.Metric) {
	k.mu.RLock()
	defer k.mu.RUnlock()
	for _, m := range k.metrics {
		all <- m
	}
}

// A process can have two global sinks. Package compat sends to that of armon/go-metrics, or with the build tag
// hashicorpmetrics to that of hashicorp/go-metrics. raft v1.7.3 uses compat, and v1.8.0 always uses the latter sink.

// reachesSink reports whether raft sends its metrics to our sink. It is nil until that is installed.
var reachesSink atomic.Pointer[func() bool]

// LostRaftMetrics returns a sentence that says which of raft's metrics don't reach Prometheus, and why. It returns ""
// if all do, or if RegisterRaftMetrics was never called. The answer changes if the program installs a sink later.
func LostRaftMetrics() string {
	if reaches := reachesSink.Load(); reaches == nil || (*reaches)() {
		return ""
	}
	return "most ha_dispatcher_raft_* metrics are missing or frozen, because raft sends them to this program's own global go-metrics sink"
}

// installForThisRaft recognizes v1.8.0 by a setting that it has added, because tests and some builds have no list of modules.
func installForThisRaft() (*raftSink, error) {
	_, bypassed := reflect.TypeFor[raft.Config]().FieldByName("RestoreCommittedLogs")
	return installSink(bypassed)
}

// installSink replaces the sink behind compat. If raft bypasses that, it also takes the other, unless the program uses it.
func installSink(bypassed bool) (*raftSink, error) {
	k := &raftSink{metrics: make(map[string]prometheus.Metric)}
	cfg := gometrics.DefaultConfig("")
	cfg.EnableHostname, cfg.EnableRuntimeMetrics = false, false
	ours, err := gometrics.NewGlobal(cfg, k)
	reaches := func() bool { return gometrics.Default() == ours }
	if err == nil && bypassed {
		oursToo := any(ours) // with the build tag, both sinks are the same
		// go-metrics starts with a zero Config, which drops every metric.
		if reflect.ValueOf(direct.Default().Config).IsZero() {
			onlyRaft := &direct.Config{TimerGranularity: cfg.TimerGranularity, AllowedPrefixes: []string{"raft."}}
			oursToo, err = direct.NewGlobal(onlyRaft, directSink{k})
		}
		reaches = func() bool { return direct.Default() == oursToo }
	}
	reachesSink.Store(&reaches)
	return k, err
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

func compatLabels(labels []direct.Label) []gometrics.Label {
	converted := make([]gometrics.Label, len(labels))
	for i, l := range labels {
		converted[i] = gometrics.Label{Name: l.Name, Value: l.Value}
	}
	return converted
}
