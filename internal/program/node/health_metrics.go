package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/program/nodeadmin"
)

// healthMetrics exports what this node would tell 'cluster health'.
type healthMetrics struct {
	cluster func(context.Context) (api.Cluster, error)
	self    string
}

var (
	clusterHasLeader = prometheus.NewDesc("ha_dispatcher_cluster_has_leader", "1 while this node leads or follows a leader.", nil, nil)
	clusterVoters    = prometheus.NewDesc("ha_dispatcher_cluster_voters", "Members that have a vote.", nil, nil)
	clusterCanLose   = prometheus.NewDesc("ha_dispatcher_cluster_can_lose_nodes",
		"How many more voters can fail before the cluster loses its majority, as this node sees it.", nil, nil)
	memberHealthy = prometheus.NewDesc("ha_dispatcher_cluster_member_healthy",
		"1 if this node finds the member healthy. A node without a leader reports only on itself.", []string{"member"}, nil)
	memberCannotLead = prometheus.NewDesc("ha_dispatcher_cluster_member_cannot_lead",
		"1 if the member is healthy, but could not take over. A node without a leader reports only on itself.", []string{"member"}, nil)
	memberWarning = prometheus.NewDesc("ha_dispatcher_cluster_member_warning",
		"1 if this node has a warning about the member. A node without a leader reports only on itself.", []string{"member"}, nil)
)

// Describe sends the descriptions of the metrics.
func (healthMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{clusterHasLeader, clusterVoters, clusterCanLose, memberHealthy, memberCannotLead, memberWarning} {
		out <- d
	}
}

// Collect sends the metrics.
func (h healthMetrics) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // a scrape must not wait for a leader
	c, err := h.cluster(ctx)
	if err != nil {
		out <- prometheus.NewInvalidMetric(clusterHasLeader, err)
		return
	}
	if c.Problem != "" { // it is not part of the cluster, so what it knows about the others is outdated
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
			gauge(memberWarning, oneIf(nodeadmin.WarnsOfMember(m.Warning) || (m.Healthy && m.Problem != "" && !m.Differs)), m.ID)
		}
	}
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}
