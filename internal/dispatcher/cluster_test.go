package dispatcher_test

import (
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/fsmpb"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/assert"
	"github.com/ha-dispatcher/ha-dispatcher/internal/test/fake"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
)

// troubledLog is a log with a given status.
type troubledLog struct {
	*fake.Log
	status raftstore.Status
}

func (l troubledLog) Status() raftstore.Status { return l.status }

func TestTheClusterReportsEachKindOfTrouble(t *testing.T) {
	onStage(t, nil, func(t *testing.T, s *stage, _ *fake.Mesos) {
		s.members("n1")
		report := func(st raftstore.Status) api.Cluster {
			c, err := serviceOn(troubledLog{s.log, st}, s.state).Cluster(t.Context())
			assert.NoError(t, err)
			return c
		}
		c := report(raftstore.Status{LeaderID: "n1", Waiting: "it was removed"})
		assert.Equal(t, "the leader for a node outside the cluster", c.Leader, "")
		assert.Equal(t, "the problem of a node outside the cluster", c.Problem, "it was removed")
		if c := report(raftstore.Status{}); c.Framework.State != string(fsm.FrameworkDisconnected) {
			t.Errorf("without a leader, the framework is %s", c.Framework.State)
		}
		members := []raftstore.Member{{ID: "n1", Healthy: true}, {ID: "n2", Differs: true}}
		c = report(raftstore.Status{Members: members})
		assert.Equal(t, "the healthy node is reported as healthy", c.Nodes[0].Healthy, true)
		assert.Equal(t, "the node with another state is reported to differ", c.Nodes[1].Differs, true)

		expired := []*fsmpb.Certificate{{File: "n1.pem", RenewMs: 1, ExpiresMs: 2}}
		assert.NoError(t, s.svc.Announce(t.Context(), &fsm.Node{Id: "n1", Certificates: expired}))
		c = report(raftstore.Status{Members: []raftstore.Member{{ID: "n1", Problem: "disk full", ClockAhead: -time.Minute}}})
		n := c.Nodes[0]
		assert.Equal(t, "the node with a full disk is healthy", n.Healthy, false)
		assert.Equal(t, "the non-voter is reported as a voter", n.Voter, false)
		assert.Equal(t, "the node's problem", n.Problem, "disk full")
		assert.Contains(t, n.Warning, "1m0s behind")
		assert.Equal(t, "the number of certificates", len(c.Certificates), 1)
		if c.Certificates[0].Warning == "" {
			t.Errorf("an expired certificate: got %+v, want a warning", c.Certificates[0])
		}

		s.apply(fsmpb.NumberSetRetired, &fsmpb.SetRetired{Retired: true, EvenIfSubscribed: true})
		fw := report(s.log.Status()).Framework
		assert.Equal(t, "the cluster is reported as retired", fw.Retired, true)
		assert.Equal(t, "the retired cluster refuses drivers", fw.RefusesDrivers, true)
		if fw.Problem == "" {
			t.Errorf("the framework of a retired cluster: got %+v, want a problem", fw)
		}
	})
}
