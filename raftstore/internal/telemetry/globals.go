package telemetry

import (
	"reflect"
	"sync/atomic"

	direct "github.com/hashicorp/go-metrics"
	gometrics "github.com/hashicorp/go-metrics/compat"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
)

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
