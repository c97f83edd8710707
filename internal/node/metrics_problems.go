package node

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/query"
)

// The collectors in this file report what may need an operator although all members are healthy: certificates and tokens
// that expire, deadlocks, and agents whose launches keep failing.

// certificateMetrics is a collector for the expiry and renewal times of the certificates that the function returns.
type certificateMetrics func() []*fsm.Certificate

var (
	certificateExpiration = prometheus.NewDesc("ha_dispatcher_certificate_expiration_timestamp_seconds",
		"When each of this node's certificates expires.", []string{"file"}, nil)
	certificateRenewal = prometheus.NewDesc("ha_dispatcher_certificate_renewal_timestamp_seconds",
		"When each of this node's certificates is due for renewal.", []string{"file"}, nil)
)

// Describe implements prometheus.Collector.
func (certificateMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- certificateExpiration
	out <- certificateRenewal
}

// Collect implements prometheus.Collector.
func (f certificateMetrics) Collect(out chan<- prometheus.Metric) {
	for _, c := range f() {
		out <- prometheus.MustNewConstMetric(certificateExpiration, prometheus.GaugeValue, float64(c.ExpiresMs)/1000, c.File)
		out <- prometheus.MustNewConstMetric(certificateRenewal, prometheus.GaugeValue, float64(c.RenewMs)/1000, c.File)
	}
}

// tokenMetrics returns a collector for the number of expiring tokens. It omits their names, which only operators may see.
func (n *Node) tokenMetrics() prometheus.Collector {
	opts := prometheus.GaugeOpts{Name: "ha_dispatcher_tokens_expiring", Help: "Tokens that are in use, and expire soon or have just expired."}
	return prometheus.NewGaugeFunc(opts, func() float64 { return float64(len(n.expiringTokens())) })
}

// deadlockMetrics is a collector for the number of drivers and applications that are deadlocked.
type deadlockMetrics struct{ deadlocks *deadlockCache }

var deadlockedDrivers = prometheus.NewDesc("ha_dispatcher_deadlocked_drivers",
	"Deadlocked drivers and client-mode applications. The certainty is either certain or probable.", []string{"certainty"}, nil)

// Describe implements prometheus.Collector.
func (deadlockMetrics) Describe(out chan<- *prometheus.Desc) { out <- deadlockedDrivers }

// Collect implements prometheus.Collector.
func (m deadlockMetrics) Collect(out chan<- prometheus.Metric) {
	count := make(map[bool]float64) // by whether it is only probable
	for _, deadlock := range m.deadlocks.all() {
		count[deadlock.Probable] += float64(len(deadlock.Drivers) + len(deadlock.Applications))
	}
	out <- prometheus.MustNewConstMetric(deadlockedDrivers, prometheus.GaugeValue, count[false], "certain")
	out <- prometheus.MustNewConstMetric(deadlockedDrivers, prometheus.GaugeValue, count[true], "probable")
}

// agentMetrics is a collector for the agents that are failing or paused. It masks the IDs and numbers in their errors,
// so that each launch does not begin a new series.
type agentMetrics struct{ agents *query.AgentList }

var (
	agentFailedLaunches = prometheus.NewDesc("ha_dispatcher_agent_failed_launches",
		"Launches that have failed in a row on an agent, with the last error. Only agents whose launches keep failing have a series.",
		[]string{"agent", "host", "error"}, nil)
	agentsOutOfService = prometheus.NewDesc("ha_dispatcher_agents_out_of_service",
		"Agents that get no new work, because they are excluded after failures, or paused by an operator. A paused host counts once.",
		[]string{"reason"}, nil)
)

// Describe implements prometheus.Collector.
func (agentMetrics) Describe(out chan<- *prometheus.Desc) {
	out <- agentFailedLaunches
	out <- agentsOutOfService
}

// Collect implements prometheus.Collector.
func (m agentMetrics) Collect(out chan<- prometheus.Metric) {
	excluded := 0.0
	for _, a := range m.agents.Failing() {
		cause := strings.ToValidUTF8(query.NormalizeCause(a.LastError), "")
		out <- prometheus.MustNewConstMetric(agentFailedLaunches, prometheus.GaugeValue, float64(a.Launches), a.ID, a.Host, cause)
		if a.ExcludedUntil != nil {
			excluded++
		}
	}
	out <- prometheus.MustNewConstMetric(agentsOutOfService, prometheus.GaugeValue, excluded, "excluded")
	out <- prometheus.MustNewConstMetric(agentsOutOfService, prometheus.GaugeValue, float64(len(m.agents.Paused())), "paused")
}
