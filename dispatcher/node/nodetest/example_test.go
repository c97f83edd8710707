package nodetest_test

import (
	"fmt"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node/nodetest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// The leader crashes while a driver runs. The next one sees the driver end, and doesn't start it again.
func Example() {
	var t storetest.Program // in a test, use its *testing.T
	defer t.End()
	m := mesostest.Start(&t, mesostest.Options{Simulated: true})
	c := nodetest.Start(&t, m, node.Config{}, storetest.Options{})
	cl, err := client.New(client.Config{Servers: nodetest.URLs(c)})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	reply, err := cl.Submit(c.Ctx(), api.CreateRequest{
		AppResource: "https://repo.example/report.jar", MainClass: "org.example.Report",
		SparkProperties: map[string]string{"spark.app.name": "report"},
	}, client.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	c.Until("the driver to run", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 1 })

	c.Leader().Crash()
	m.EndTask(m.Tasks()[0], 0)
	c.Until("the driver to finish", func() bool {
		driver, err := cl.Get(c.Ctx(), reply.SubmissionID)
		return err == nil && driver.State == "FINISHED"
	})
	fmt.Println("tasks launched:", len(m.Tasks()))
	// Output: tasks launched: 1
}
