package clustertest

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// Meters holds the metrics registry of each node, by node ID.
type Meters map[string]*prometheus.Registry

// Attach gives a node a registry, which it keeps across restarts. Call it from storetest.Options.Tune.
func (m Meters) Attach(cfg *raftstore.Config) {
	if m[cfg.NodeID] == nil {
		m[cfg.NodeID] = prometheus.NewRegistry()
	}
	cfg.Registerer = m[cfg.NodeID]
}

// Sum returns the sum of a counter or gauge over all nodes and labels. It fails the test if no node has that metric.
func (m Meters) Sum(t *testing.T, name string) (sum float64) {
	t.Helper()
	found := false
	for _, r := range m {
		families, err := r.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if f.GetName() != name {
				continue
			}
			found = true
			for _, v := range f.Metric {
				sum += v.GetCounter().GetValue() + v.GetGauge().GetValue()
			}
		}
	}
	if !found {
		t.Fatalf("no metric %s", name)
	}
	return sum
}
