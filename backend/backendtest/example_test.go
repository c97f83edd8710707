package backendtest_test

import (
	"fmt"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The leader crashes while a worker runs. The next one keeps that worker, and adds another.
func Example() {
	var t storetest.Program // in a test, use its *testing.T
	defer t.End()
	m := mesostest.Start(&t, mesostest.Options{Simulated: true})
	c := backendtest.Start(&t, m, func(cfg backend.Config) (*backend.Coarse, error) {
		cfg.Context, cfg.Worker = backend.Context{AppName: "pool"}, &backend.Worker{Args: []string{"/opt/worker"}}
		return backend.New(cfg)
	}, storetest.Options{})
	scaleTo := func(n int) {
		if err := c.Leader().Inside().RequestTotalExecutors(c.Ctx(), backend.Totals{Executors: n}); err != nil {
			t.Fatal(err)
		}
		c.Until("the workers to run", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == n })
	}

	scaleTo(1)
	c.Leader().Crash()
	scaleTo(2)
	fmt.Println("tasks launched:", len(m.Tasks()))
	// Output: tasks launched: 2
}
