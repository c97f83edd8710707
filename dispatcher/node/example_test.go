package node_test

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/fsm"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A program runs a cluster of one node, and a client runs a command through its REST API.
func Example() {
	var t storetest.Program // provides a Mesos and a directory for this example
	defer t.End()
	ctx := context.Background()

	n, err := node.Start(ctx, node.Config{
		Raft:     raftstore.Config{NodeID: "n1", DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)},
		Master:   mesostest.Start(&t, mesostest.Options{}).Addr(),
		RESTAddr: "127.0.0.1:0",
	})
	if err != nil {
		panic(err)
	}
	defer n.Close(ctx)
	if err := n.WaitReady(ctx); err != nil {
		panic(err)
	}

	c, err := client.New(client.Config{Servers: []string{n.URL()}})
	if err != nil {
		panic(err)
	}
	defer c.Close()
	reply, err := c.Submit(ctx, api.CreateRequest{SparkProperties: map[string]string{
		"spark.app.name": "greeting", "spark.mesos.dispatcher.command": "echo hello",
	}}, client.NewKey())
	if err != nil {
		panic(err)
	}
	for driver, err := range c.Poll(ctx, reply.SubmissionID) {
		if err != nil {
			panic(err)
		}
		if fsm.DriverState(driver.State).Terminal() {
			fmt.Println(driver.Name, driver.State)
			break
		}
	}
	// Output: greeting FINISHED
}
