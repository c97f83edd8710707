package backendtest_test

import (
	"context"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestTheNextLeaderUsesAnAdmittedAgentAndStillCheckpoints(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := mesostest.Start(t, mesostest.Options{VirtualTime: true})
		c := backendtest.Start(t, m, coarse, storetest.Options{})
		app := c.Leader().Inside()
		c.Try("the request", func(ctx context.Context) error { return app.RequestTotalExecutors(ctx, backend.Totals{Executors: 1}) })
		running := func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 1 }
		for i := range backend.MaxAgentFailures {
			c.Until("an executor", func() bool { return len(m.Tasks(mesos.TASK_FAILED)) == i && running() })
			m.EndTask(m.Tasks(mesos.TASK_RUNNING)[0], 1)
		}
		c.Until("the exclusion", func() bool { x := app.Status().Exclusions; return len(x) == 1 && x[0].Excluded })
		host := app.Status().Exclusions[0].Host
		c.Leader().Crash()
		m.RestartMaster()
		app = c.Leader().Inside()
		c.Until("a declined offer", func() bool { return len(app.Status().HeldBack) > 0 })
		if err := app.AdmitHost(c.Ctx(), host); err != nil {
			t.Fatal(err)
		}
		c.Until("an executor on the admitted agent", running)

		task := m.Tasks(mesos.TASK_RUNNING)[0]
		m.RestartAgent(task.AgentID)
		if got := m.Tasks(mesos.TASK_RUNNING); len(got) != 1 || got[0] != task {
			t.Errorf("running after the agent's restart: %v, want %v", got, task)
		}
	})
}
