// Package failover shows how to test a backend: three nodes and a Mesos, all in one process.
package failover

import (
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

func TestExecutorsSurviveTheLeader(t *testing.T) {
	m := mesostest.Start(t, mesostest.Options{Agents: 2, Simulated: true}) // executors need no Spark
	c := backendtest.Start(t, m, func(cfg backend.Config) (*backend.Coarse, error) {
		cfg.Context = backend.Context{AppName: "pi", SparkHome: "/opt/spark", Conf: map[string]string{
			"spark.driver.host": "127.0.0.1", "spark.driver.port": "7078",
			"spark.executor.cores": "1", "spark.dynamicAllocation.enabled": "true",
		}}
		return backend.New(cfg)
	}, storetest.Options{})
	scaleTo := func(n int) {
		app := c.Leader().Inside()
		if err := app.RequestTotalExecutors(c.Ctx(), backend.Totals{Executors: n}); err != nil {
			t.Fatal(err)
		}
		c.Until("the executors to run", func() bool { return app.Status().Running == n })
	}

	scaleTo(2)
	c.Leader().Crash()
	scaleTo(3)

	// The next leader has kept both executors, and launched only the third.
	if all := m.Tasks(); len(all) != 3 || len(m.Tasks(mesos.TASK_RUNNING)) != 3 {
		t.Errorf("Mesos has the tasks %v, want three that run", all)
	}
}
