package main

import (
	"context"
	"log/slog"
	"testing"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/client"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/node/nodetest"
	"github.com/ha-dispatcher/ha-dispatcher/dispatcher/rest/api"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// submit submits a shell command as a driver, and returns a function that tells its state.
func submit(t *testing.T, command string, urls ...string) (state func() string) {
	c, err := client.New(client.Config{Servers: urls})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	reply, err := c.Submit(t.Context(), api.CreateRequest{SparkProperties: map[string]string{
		"spark.app.name": "example", "spark.mesos.dispatcher.command": command,
	}}, client.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	return func() string {
		status, err := c.Status(t.Context(), reply.SubmissionID)
		if err != nil {
			t.Fatal(err)
		}
		return status.DriverState
	}
}

func TestTheNodeAcceptsDrivers(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	err := serve(ctx, node.Config{
		Raft:   raftstore.Config{NodeID: "n1", DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)},
		Master: mesostest.Start(t, mesostest.Options{}).Addr(), RESTAddr: "127.0.0.1:0",
	}, func(url string) {
		submit(t, "true", url)
		stop()
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestADriverRunsOnceWhenTheLeaderCrashes(t *testing.T) {
	m := mesostest.Start(t, mesostest.Options{})
	c := nodetest.Start(t, m, node.Config{}, storetest.Options{})
	state := submit(t, "sleep 1000", nodetest.URLs(c)...)
	c.Until("the driver to run", func() bool { return len(m.Tasks(mesos.TASK_RUNNING)) == 1 })

	c.Leader().Crash()
	m.EndTask(m.Tasks()[0], 0)

	c.Until("the driver to finish", func() bool { return state() == "FINISHED" })
	if tasks := m.Tasks(); len(tasks) != 1 {
		t.Errorf("Mesos has the tasks %v, want one", tasks)
	}
}
