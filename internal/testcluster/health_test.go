package testcluster_test

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// ready returns the result of a node's /readyz.
func ready(t *testing.T, n *testcluster.Node) bool {
	ok, _ := n.Inside().Ready(t.Context())
	return ok
}

// The next leader cannot reach Mesos, and no node still reports that it is
// ready.
func TestNoNodeIsReadyWithoutASubscription(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		others := c.Others(leader)
		for _, n := range others {
			c.Until("n to be ready", func() bool { return ready(t, n) })
			n.CutMesos()
		}
		leader.Crash()
		for _, n := range others {
			n.WaitState("the subscription to be over", func(s *fsm.State) bool { return s.Framework().State == fsm.FrameworkDisconnected })
			if ready(t, n) {
				t.Errorf("%s is ready", n.ID)
			}
		}
		for _, n := range others {
			n.HealMesos()
		}
		c.WaitReady()
		for _, n := range others {
			c.Until("n to be ready again", func() bool { return ready(t, n) })
		}
	})
}

// A follower that is cut off may know a leader and a subscription, but it is
// not ready, because it does not know what has happened since.
func TestANodeThatIsCutOffIsNotReady(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		follower := c.Others(c.WaitReady())[0]
		c.Until("the follower to be ready", func() bool { return ready(t, follower) })
		follower.Isolate()
		if ready(t, follower) {
			t.Error("it is ready")
		}
		time.Sleep(5 * time.Second)
		if _, checks := follower.Inside().Ready(t.Context()); checks[0].OK {
			t.Errorf("it still reports a leader: %+v", checks)
		}
		c.Heal()
		c.Until("it to be ready again", func() bool { return ready(t, follower) })
	})
}

// While a node catches up after its start, it does not report what it knew long ago.
func TestARestartedNodeReportsAHealthyCluster(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		c := testcluster.New(t, testcluster.Options{})
		leader := c.WaitReady()
		follower := c.Others(leader)[0]
		for range 3 {
			follower.Crash()
			follower.Start()
			_, body, err := follower.Get(c.Ctx(), "/v1/cluster", false)
			var cl api.Cluster
			if err := errors.Join(err, json.Unmarshal([]byte(body), &cl)); err != nil {
				t.Fatal(err)
			}
			if cl.Problem != "" || cl.Leader != leader.ID {
				t.Errorf("the restarted node reports leader %q and problem %q, want %s and no problem", cl.Leader, cl.Problem, leader.ID)
			}
			if cl.Framework.RefusesDrivers || cl.Framework.State != string(fsm.FrameworkSubscribed) {
				t.Errorf("framework = %+v, want it subscribed and accepting drivers", cl.Framework)
			}
		}
	})
}
