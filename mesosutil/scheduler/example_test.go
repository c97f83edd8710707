package scheduler_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	mesos "github.com/mesos/mesos-go/api/v1/lib"

	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/mesostest"
	"github.com/ha-dispatcher/ha-dispatcher/mesosutil/scheduler"
	"github.com/ha-dispatcher/ha-dispatcher/raftstore/storetest"
)

// A scheduler that runs one command on Mesos and then exits.
func ExampleClient() {
	var t storetest.Program // in a test, use its *testing.T
	defer t.End()
	cluster := mesostest.Start(&t, mesostest.Options{})

	framework, err := scheduler.Framework{Name: "example", FailoverTimeout: time.Hour}.Info()
	if err != nil {
		fmt.Println(err)
		return
	}
	driver, err := scheduler.New(scheduler.Config{
		Master:    "mesos://" + cluster.Addr(),
		Framework: framework,
		// Gate: check here that this node still leads.
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- driver.Run(ctx) }()

	launched := false
	for event := range driver.Events() {
		var err error
		switch event := event.(type) {
		case scheduler.EventSubscribed:
			fmt.Println("subscribed") // commit event.FrameworkID before using an offer
		case scheduler.EventOffers:
			if launched {
				err = driver.Decline(ctx, []string{event.Offers[0].ID.Value}, time.Minute)
				break
			}
			launched = true
			err = launchHello(ctx, driver, event.Offers[0]) // commit the intent first
		case scheduler.EventUpdate:
			status := event.Status
			fmt.Println(status.GetState()) // commit the status, then acknowledge it
			err = driver.Acknowledge(ctx, status.AgentID.GetValue(), status.TaskID.Value, status.UUID)
			if status.GetState() == mesos.TASK_FINISHED {
				err = errors.Join(err, driver.Teardown(ctx)) // ends Run, which closes Events
			}
		}
		if err != nil {
			fmt.Println(err)
			cancel()
		}
	}
	fmt.Println("Run returned", <-done)
	// Output:
	// subscribed
	// TASK_STARTING
	// TASK_RUNNING
	// TASK_FINISHED
	// Run returned <nil>
}

func launchHello(ctx context.Context, driver *scheduler.Client, offer mesos.Offer) error {
	scalar := mesos.SCALAR
	task := mesos.TaskInfo{
		Name: "hello", TaskID: mesos.TaskID{Value: "hello-1"}, AgentID: offer.AgentID,
		Command: &mesos.CommandInfo{Value: new("echo hello")},
		Resources: []mesos.Resource{
			{Name: "cpus", Type: &scalar, Scalar: &mesos.Value_Scalar{Value: 0.1}, AllocationInfo: offer.AllocationInfo},
			{Name: "mem", Type: &scalar, Scalar: &mesos.Value_Scalar{Value: 32}, AllocationInfo: offer.AllocationInfo},
		},
	}
	return driver.Accept(ctx, []string{offer.ID.Value}, []mesos.TaskInfo{task}, time.Minute)
}
