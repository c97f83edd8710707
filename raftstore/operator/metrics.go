package operator

import (
	"errors"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	dto "github.com/prometheus/client_model/go"

	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// withNodeMetrics returns the program's metrics, together with those of nodeCollector, Go and the process. Nothing is added to
// the program's registry, and where both have a metric of the same name, the program's wins.
func withNodeMetrics(program prometheus.Gatherer, node *raftstore.Store) prometheus.Gatherer {
	own := prometheus.NewRegistry()
	own.MustRegister(nodeCollector{node}, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, programErr := program.Gather()
		more, err := own.Gather()
		more = slices.DeleteFunc(more, func(added *dto.MetricFamily) bool {
			return slices.ContainsFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == added.GetName() })
		})
		return slices.Concat(families, more), errors.Join(programErr, err)
	})
}

// These have the names of the dispatcher's metrics, so that the same alerts work.
var (
	memberHealthy = prometheus.NewDesc("ha_dispatcher_cluster_member_healthy",
		"1 if this node finds the member healthy. A node without a leader reports only on itself.", []string{"member"}, nil)
	certificateExpiration = prometheus.NewDesc("ha_dispatcher_certificate_expiration_timestamp_seconds",
		"When each of this node's certificates expires.", []string{"file"}, nil)
)

// nodeCollector reports the health of the members, and the expiry of the node's certificates.
type nodeCollector struct{ node *raftstore.Store }

// Describe implements prometheus.Collector.
func (nodeCollector) Describe(out chan<- *prometheus.Desc) {
	out <- memberHealthy
	out <- certificateExpiration
}

// Collect implements prometheus.Collector.
func (c nodeCollector) Collect(out chan<- prometheus.Metric) {
	st := c.node.Status()
	// A node that is outside the cluster may not be in its own list of members, and its view of the others is outdated.
	healthy := map[string]float64{st.NodeID: 0}
	for _, m := range st.Members {
		switch {
		case st.Waiting != "", st.LeaderID == "" && m.ID != st.NodeID:
		case m.Healthy:
			healthy[m.ID] = 1
		default:
			healthy[m.ID] = 0
		}
	}
	for id, value := range healthy {
		out <- prometheus.MustNewConstMetric(memberHealthy, prometheus.GaugeValue, value, id)
	}
	if pair := c.node.Sidecar().Certificate(); pair != nil {
		expiry := nodeadmin.FirstToExpire(pair).NotAfter
		out <- prometheus.MustNewConstMetric(certificateExpiration, prometheus.GaugeValue, float64(expiry.Unix()), "tls-cert")
	}
	if _, ca := c.node.Certificates(); ca != nil {
		out <- prometheus.MustNewConstMetric(certificateExpiration, prometheus.GaugeValue, float64(ca.NotAfter.Unix()), "tls-ca")
	}
}
