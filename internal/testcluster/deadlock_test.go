package testcluster_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/internal/testcluster"
)

// Two drivers take an agent each, and leave too little for an executor. Every node says so, also under the next
// leader, and the remedy works.
func TestADeadlockIsReportedUntilItIsResolved(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		h := newHosting(t, testcluster.Options{})
		leader := h.WaitReady()
		var ids []string
		var frameworks []string
		for _, key := range []string{"first", "second"} {
			id := h.Submit(leader, testcluster.Submission{Key: key, Conf: map[string]string{"spark.driver.cores": "255"}})
			ids, frameworks = append(ids, id), append(frameworks, h.WaitDriverState(id, fsm.DriverRunning).Current().FrameworkID)
		}
		for i, app := range []string{"first", "second"} {
			h.register(application(app, "spark.mesos.driver.frameworkId", frameworks[i], "spark.executor.cores", "2"))
			h.scale(app, 1)
		}
		shows := func(n *testcluster.Node, path string, web bool, text string) {
			t.Helper()
			h.Until(n.ID+path+" to show "+text, func() bool {
				status, body, err := n.Get(h.Ctx(), path, web)
				return err == nil && status == 200 && strings.Contains(body, text)
			})
		}
		reported := func() {
			t.Helper()
			for _, n := range h.Running() {
				h.Until(n.ID+" to name both drivers", func() bool {
					var c api.Cluster
					h.ask(n.Inside().RESTURL(), "GET", "/v1/cluster", nil, &c)
					return len(c.Deadlocks) == 1 && slices.Equal(c.Deadlocks[0].Drivers, ids)
				})
				remedy := "kill " + ids[1] + " first, or add agents"
				shows(n, "/v1/drivers/"+ids[0], false, remedy)
				shows(n, "/", true, remedy)
				shows(n, "/metrics", true, `ha_dispatcher_deadlocked_drivers{certainty="certain"} 2`)
				shows(n, "/readyz", true, "")
			}
		}
		reported()
		leader.Crash()
		next := h.WaitReady()
		reported()

		h.Kill(next, ids[1])
		h.running("first", 1)
		for _, n := range h.Running() {
			shows(n, "/metrics", true, `ha_dispatcher_deadlocked_drivers{certainty="certain"} 0`)
		}
	})
}
