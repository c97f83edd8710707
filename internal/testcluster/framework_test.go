package testcluster_test

import (
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/internal/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/internal/framework"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// frameworks checks that Mesos has exactly one active framework with each name.
func frameworks(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	seen := make(map[string]string)
	for _, f := range c.Mesos.Frameworks() {
		if f.Completed {
			continue
		}
		if before := seen[f.Name]; before != "" {
			t.Errorf("%s is in Mesos twice: as %s and as %s", f.Name, before, f.ID)
		}
		seen[f.Name] = f.ID
	}
}

// Mesos knows the framework, but the leader dies before this is committed.
func TestALeaderCrashDuringRegistrationLeavesOneFramework(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var fp *testcluster.Failpoint
		c := testcluster.New(t, testcluster.Options{BeforeNodesStart: func(c *testcluster.Cluster) {
			fp = c.Arm(dispatcher.FailSubscribed, testcluster.ActionCrash)
		}})
		c.WaitTriggered(fp)
		c.WaitReady()
		frameworks(t, c)
	})
}

// The same for the framework of an application.
func TestALeaderCrashWhileAnApplicationRegistersLeaksNoFramework(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		h.WaitReady()
		fp := h.Arm("app-"+framework.FailSubscribed, testcluster.ActionCrash)
		h.register(application("a"))
		h.WaitTriggered(fp).Start()
		h.scale("a", 1)
		h.running("a", 1)
		frameworks(t, h.Cluster)
		fp = h.Arm("app-"+framework.FailSubscribed, testcluster.ActionCrash)
		h.register(application("b"))
		h.WaitTriggered(fp)
		h.ok("DELETE", "/v1/apps/b", nil, nil)
		h.await("b", "end", func(st api.AppStatus) bool { return st.State == api.AppStopped })
		for _, f := range h.Mesos.Frameworks() {
			if f.Name == "b" && !f.Completed {
				t.Errorf("left behind: %+v", f)
			}
		}
	})
}
