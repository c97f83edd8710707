package mesostest_test

import (
	"fmt"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/backend"
	"github.com/ha-dispatcher/ha-dispatcher/backend/backendtest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A test makes a task fail, and sees that the framework replaces it.
func Example() {
	var t storetest.Program // in a test, use its *testing.T
	defer t.End()
	m := mesostest.Start(&t, mesostest.Options{Simulated: true})

	// The framework under test keeps one worker running. Any other would connect to m.Addr().
	c := backendtest.Start(&t, m, func(cfg backend.Config) (*backend.Coarse, error) {
		cfg.Context = backend.Context{AppName: "pool", Conf: map[string]string{"spark.executor.instances": "1"}}
		cfg.Worker = &backend.Worker{Args: []string{"/opt/worker"}}
		return backend.New(cfg)
	}, storetest.Options{Nodes: 1})
	c.Until("a worker to run", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 1 })

	m.EndTask(m.Tasks()[0], 1)
	c.Until("another worker to run", func() bool { return len(m.Tasks(mesos.TASK_FAILED, mesos.TASK_RUNNING)) == 2 })
	for _, task := range m.Tasks() {
		fmt.Println(task.ID, task.State)
	}
	// Output:
	// 0 TASK_FAILED
	// 1 TASK_RUNNING
}
