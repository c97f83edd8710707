package dispatcher_test

import (
	"strings"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/fsm/fsmpb"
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
		if c := report(raftstore.Status{LeaderID: "n1", Waiting: "it was removed"}); c.Leader != "" || c.Problem != "it was removed" {
			t.Errorf("a node outside the cluster reports %+v", c)
		}
		if c := report(raftstore.Status{}); c.Framework.State != string(fsm.FrameworkDisconnected) {
			t.Errorf("without a leader, the framework is %s", c.Framework.State)
		}
		members := []raftstore.Member{{ID: "n1", Healthy: true}, {ID: "n2", Differs: true}}
		if c := report(raftstore.Status{Members: members}); !c.Nodes[0].Healthy || !c.Nodes[1].Differs {
			t.Errorf("a healthy node and one with another state are reported as %+v", c.Nodes)
		}

		expired := []*fsmpb.Certificate{{File: "n1.pem", RenewMs: 1, ExpiresMs: 2}}
		assert.NoError(t, s.svc.Announce(t.Context(), &fsm.Node{Id: "n1", Certificates: expired}))
		c := report(raftstore.Status{Members: []raftstore.Member{{ID: "n1", Problem: "disk full", ClockAhead: -time.Minute}}})
		if n := c.Nodes[0]; n.Healthy || n.Voter || n.Problem != "disk full" || !strings.Contains(n.Warning, "1m0s behind") {
			t.Errorf("a non-voter with a full disk and a wrong clock is reported as %+v", n)
		}
		if len(c.Certificates) != 1 || c.Certificates[0].Warning == "" {
			t.Errorf("an expired certificate is reported as %+v", c.Certificates)
		}

		s.apply(fsm.NumberSetRetired, &fsmpb.SetRetired{Retired: true, EvenIfSubscribed: true})
		if fw := report(s.log.Status()).Framework; !fw.Retired || !fw.RefusesDrivers || fw.Problem == "" {
			t.Errorf("a retired cluster reports %+v", fw)
		}
	})
}
