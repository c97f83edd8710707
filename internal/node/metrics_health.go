package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
)

// The collectors in this file and in metrics_problems.go export what 'ha-dispatcher cluster health' reports, so
// that alerts and the command agree.

// healthMetrics is a collector for the health of the cluster and its members, as one node sees it.
type healthMetrics struct {
	// self is the ID of the node.
	self string
	// cluster describes the cluster. It gets a canceled context, and must then respond with what the node already
	// knows.
	cluster func(context.Context) (api.Cluster, error)
}

var (
	clusterHasLeader = prometheus.NewDesc("ha_dispatcher_cluster_has_leader", "1 while this node leads or follows a leader.", nil, nil)
	clusterVoters    = prometheus.NewDesc("ha_dispatcher_cluster_voters", "Members that have a vote.", nil, nil)
	clusterCanLose   = prometheus.NewDesc("ha_dispatcher_cluster_can_lose_nodes",
		"How many more voters can fail before the cluster loses its majority, as this node sees it.", nil, nil)
	memberHealthy = prometheus.NewDesc("ha_dispatcher_cluster_member_healthy",
		"1 if this node finds the member healthy. A node without a leader reports only on itself.", []string{"member"}, nil)
	memberCannotLead = prometheus.NewDesc("ha_dispatcher_cluster_member_cannot_lead",
		"1 if the member is healthy, but could not take over as the leader. A node without a leader reports only on itself.",
		[]string{"member"}, nil)
	memberWarning = prometheus.NewDesc("ha_dispatcher_cluster_member_warning",
		"1 if this node has a warning about the member. A node without a leader reports only on itself.", []string{"member"}, nil)
)

// Describe implements prometheus.Collector.
func (healthMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{clusterHasLeader, clusterVoters, clusterCanLose, memberHealthy, memberCannotLead, memberWarning} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (h healthMetrics) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // a scrape must not wait for a leader
	c, err := h.cluster(ctx)
	if err != nil {
		out <- prometheus.NewInvalidMetric(clusterHasLeader, err)
		return
	}
	// A node with a problem of its own is not part of the cluster, so what it knows about the members is outdated.
	if c.Problem != "" {
		c.Leader, c.Nodes = "", []api.ClusterNode{{ID: h.self}}
	}
	gauge := func(d *prometheus.Desc, value int, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), labels...)
	}
	health := ViewOf(&c).Health()
	gauge(clusterHasLeader, oneIf(c.Leader != ""))
	gauge(clusterVoters, health.Voters)
	gauge(clusterCanLose, health.CanLose)
	for _, m := range c.Nodes {
		if c.Leader != "" || m.ID == h.self { // a node that is cut off would blame all the others
			gauge(memberHealthy, oneIf(m.Healthy), m.ID)
			gauge(memberCannotLead, oneIf(m.CannotLead != ""), m.ID)
			healthyWithProblem := m.Healthy && m.Problem != "" && !m.Differs
			gauge(memberWarning, oneIf(nodeadmin.WarnsOfMember(m.Warning) || healthyWithProblem), m.ID)
		}
	}
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}
