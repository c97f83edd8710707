package node

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/nodeadmin"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

func TestOnlyANodeWithALeaderExportsTheHealthOfOthers(t *testing.T) {
	outage := raftstore.ErrOutage.Error() + ": Mesos is down" // which has an alert of its own
	nodes := []api.ClusterNode{
		{ID: "n1", Voter: true, Healthy: true, Warning: outage}, {ID: "n2", Voter: true, Problem: "disk full"},
		{ID: "n3", Voter: true, Healthy: true, Warning: nodeadmin.JoinWarnings(outage, "clock"), CannotLead: "secret"},
	}
	for want, c := range map[string]api.Cluster{
		"can_lose_nodes 0 has_leader 1 member_cannot_lead 0 0 1 member_healthy 1 0 1 member_warning 0 0 1 voters 3": {
			Nodes: nodes, Leader: "n3",
		},
		"can_lose_nodes 0 has_leader 0 member_cannot_lead 0 member_healthy 1 member_warning 0 voters 3": {Nodes: nodes},
		"can_lose_nodes 0 has_leader 0 member_cannot_lead 0 member_healthy 0 member_warning 0 voters 0": {
			Nodes: nodes, Leader: "n3", Problem: "removed",
		},
	} {
		reg := prometheus.NewPedanticRegistry()
		reg.MustRegister(healthMetrics{self: "n1", cluster: func(context.Context) (api.Cluster, error) { return c, nil }})
		families, err := reg.Gather()
		var words []string
		for _, f := range families {
			words = append(words, strings.TrimPrefix(f.GetName(), "ha_dispatcher_cluster_"))
			for _, m := range f.Metric {
				words = append(words, fmt.Sprint(m.GetGauge().GetValue()))
			}
		}
		if got := strings.Join(words, " "); got != want || err != nil {
			t.Errorf("got %q, error %v, want %q", got, err, want)
		}
	}
}

func TestCertificatesAreExportedInSeconds(t *testing.T) {
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(certificateMetrics(func() []*fsm.Certificate {
		return []*fsm.Certificate{{File: "node.pem", ExpiresMs: 9000, RenewMs: 7000}}
	}))
	families := assert.Must(reg.Gather()) // sorted by name
	assert.Equal(t, "the expiration", families[0].Metric[0].GetGauge().GetValue(), 9)
	assert.Equal(t, "the renewal", families[1].Metric[0].GetGauge().GetValue(), 7)
}
