package dispatcher_test

import (
	"errors"
	"fmt"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node/nodetest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A program submits a driver to its own node, repeats the submission, and kills the driver.
func Example() {
	var t storetest.Program // in a test, use its *testing.T
	defer t.End()
	ctx := t.Context()
	m := mesostest.Start(&t, mesostest.Options{Simulated: true})
	n := nodetest.Start(&t, m, node.Config{}, storetest.Options{Nodes: 1}).Leader().Inside() // in production, use node.Start

	service := n.Dispatcher()
	report := dispatcher.Submission{
		AppResource: "https://repo.example/report.jar", MainClass: "org.example.Report",
		Properties: map[string]string{"spark.app.name": "report"},
		User:       "alice", Key: "report-for-may",
	}
	receipt, err := service.Submit(ctx, report)
	if err != nil {
		panic(err)
	}
	again, err := service.Submit(ctx, report)
	fmt.Println("the same driver:", again.DriverID == receipt.DriverID, err)

	driver, err := service.Driver(ctx, receipt.DriverID)
	if err != nil {
		panic(err)
	}
	fmt.Println(driver.Name, "belongs to", driver.User)
	fmt.Println("kill:", service.Kill(ctx, driver.ID))

	_, err = service.Submit(ctx, dispatcher.Submission{})
	fmt.Println("invalid:", errors.Is(err, dispatcher.ErrInvalid))
	// Output:
	// the same driver: true <nil>
	// report belongs to alice
	// kill: <nil>
	// invalid: true
}
